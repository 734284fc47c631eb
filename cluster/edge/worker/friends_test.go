//go:build !js

package worker

import (
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/samples/board"
)

// The test of samples/board has friends connect in a browser.

const description = `"name":"descriptions","key":"home/picnic"`

type pen struct{ Seed, Writer string }

// page is a worker that shares a text, and the pens that an editor gets from it.
type page struct {
	*service
	device *graintest.Device
	pen
	Shared pen
}

func openPage(t *testing.T, c *graintest.Cluster, user string) *page {
	app := Config{Schemas: []*Schema{board.GrainSchema()}, Types: []Type{Text()}, Friends: friends.Enable(friends.Config{})}
	p := &page{device: c.DeviceWith(user, edge.Config{Friends: app.Friends})}
	p.service = newService(app, p.device.Node, new(receipts), user)
	ask(t, p.service, `{"op":"share","body":[{%s}]}`, description)
	require.NoError(t, json.Unmarshal([]byte(ask(t, p.service, `{"op":"read","method":"deltas",%s}`, description)), p))
	return p
}

// insertion returns the first write of a pen.
func (p pen) insertion(text, parent string) string {
	delta := fmt.Sprintf(`{"places":[["%s.1",%d,%q,false]],"contents":[["%[1]s.1",%[4]q]]}`, p.Writer, len(text), parent, text)
	return fmt.Sprintf(`{"op":"write","id":1,"body":[{%s,"body":{"seed":%q,"delta":%s}}]}`, description, p.Seed, delta)
}

func TestEditorsOfFriends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: board.Shared(), Friends: &silo.Friends{}})
		ann, bob := openPage(t, c, "ann"), openPage(t, c, "bob")

		shows := func(p *page, text string) {
			t.Helper()
			time.Sleep(10 * time.Second)
			require.Equal(t, `"`+text+`"`, ask(t, p.service, `{"op":"read",%s}`, description))
		}

		ann.device.Disconnect()
		bob.device.Disconnect()
		part, err := ann.node.Pipe(bob.node)
		require.NoError(t, err)
		defer part()

		ask(t, ann.service, "%s", ann.Shared.insertion("red", "0.0"))
		shows(bob, "red")
		require.Equal(t, `["ann"]`, ask(t, bob.service, `{"op":"read","name":%q}`, friendsName))

		ask(t, bob.service, "%s", bob.Shared.insertion(" wine", ann.Shared.Writer+".3"))
		shows(ann, "red wine")

		// A silo takes the other pen from anybody who knows its seed, so no friend may see that.
		require.NotContains(t, ann.Shared.Seed, ann.Seed)
		ask(t, ann.service, "%s", ann.insertion("s", bob.Shared.Writer+".5"))
		bob.device.Connect()
		shows(bob, "red wine")
		cy := openPage(t, c, "cy")
		shows(cy, "red wine")
		ann.device.Connect()
		shows(cy, "red wines")

		for request, code := range map[string]string{
			pen{ann.Shared.Seed, "7"}.insertion("x", "0.0"):           "BadRequest",
			`{"op":"met","key":"of the last worker"}`:                 "BadInvitation",
			`{"op":"share","body":[{"name":"offline:keys:titles"}]}`:  "Denied",
			`{"op":"share","body":[{"name":"offline:keys:nothing"}]}`: "NotShared",
		} {
			_, err := ann.serve(t.Context(), []byte(request), nil)
			require.Contains(t, string(errorJSON(err)), `"name":"`+code+`"`, request)
		}
	})
}
