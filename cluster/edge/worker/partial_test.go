//go:build !js

package worker

import (
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/samples/wine"
)

// totals follows a local view as a host does, and keeps each different answer as "ROWS" or "ROWS partial".
type totals struct {
	mu   sync.Mutex
	seen []string
}

func followTotals(t *testing.T, s *service, target string) *totals {
	all := new(totals)
	go func() {
		_, _ = s.serve(t.Context(), []byte(`{"op":"follow",`+target+`}`), func(answer []byte) {
			if answer == nil {
				answer, _ = s.serve(t.Context(), []byte(`{"op":"read",`+target+`}`), nil)
			}

			var view struct {
				Partial bool
				Value   json.RawMessage
			}

			var page struct{ Items []any }
			_ = json.Unmarshal(answer, &view)
			if json.Unmarshal(view.Value, &page) != nil {
				_ = json.Unmarshal(view.Value, &page.Items)
			}

			text := fmt.Sprint(page.Items)
			if view.Partial {
				text += " partial"
			}

			all.mu.Lock()
			defer all.mu.Unlock()

			if len(all.seen) == 0 || all.seen[len(all.seen)-1] != text {
				all.seen = append(all.seen, text)
			}
		})
	}()

	return all
}

func (all *totals) take() []string {
	all.mu.Lock()
	defer all.mu.Unlock()
	seen := all.seen
	all.seen = nil
	return seen
}

func TestALocalViewSaysThatItIsPartial(t *testing.T) {
	const (
		view     = `"name":"likes","group":"7","local":true`
		ann, bob = `{"name":"favorites","key":"ann"}`, `{"name":"favorites","key":"bob"}`
		nobody   = `{"name":"favorites","key":"nobody"}`
		everyone = `{"name":"offline:keys:favorites","key":""}`
		other    = `{"name":"dismissed","key":"ann"}`
	)
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 1, Grains: wine.Shared()})
		like := func(user wine.UserID) { require.NoError(t, wine.Favorites.At(c, user).Add(t.Context(), "7")) }
		like("ann")
		like("bob")
		like("cem")
		d := c.DeviceWith("ann", edge.Config{})
		s := newService(Config{Schemas: []*Schema{wine.GrainSchema()}, Types: []Type{Set()}}, d.Node, new(receipts), "ann")
		watchers := []*totals{followTotals(t, s, view), followTotals(t, s, view+`,"method":"query","body":{}`)}
		// shows checks the last answer. All before it must be partial.
		shows := func(want, message string) {
			t.Helper()
			time.Sleep(time.Minute)
			for _, w := range watchers {
				seen := w.take()
				require.NotEmpty(t, seen, message)
				require.Equal(t, want, seen[len(seen)-1], message)
				for _, earlier := range seen[:len(seen)-1] {
					require.Contains(t, earlier, "partial", message)
				}
			}
		}
		holdOffline := func(targets string) {
			d.Disconnect()
			_, err := s.serve(t.Context(), []byte(`{"op":"hold","body":[`+targets+`]}`), nil)
			require.ErrorIs(t, err, edge.ErrNotHeld)
		}

		holdOffline(other)
		shows("[]", "that variable is no input")
		holdOffline(ann + "," + bob)
		shows("[] partial", "both copies are missing")
		d.Connect()
		shows("[2]", "both have arrived")

		holdOffline(nobody)
		shows("[2] partial", "the rows stay the same")
		ask(t, s, `{"op":"release","body":[%s]}`, nobody)
		shows("[2]", "it is no longer wanted")
		holdOffline(nobody)
		shows("[2] partial", "it is wanted again")
		d.Connect()
		shows("[2]", "it has arrived empty")

		d.Disconnect()
		second := `{"name":"dismissed","key":"bob"}`
		go func() { _, _ = s.serve(t.Context(), []byte(`{"op":"hold","body":[`+second+","+everyone+`]}`), nil) }()
		synctest.Wait()
		require.True(t, s.engine.Partial("likes"), "Hold asks for a range before it waits for an earlier variable")
		shows("[2] partial", "the range is not listed")
		d.Connect()
		shows("[3]", "all its keys have arrived")

		like("dora")
		time.Sleep(time.Minute)
		for _, w := range watchers {
			require.Equal(t, []string{"[4]"}, w.take(), "a new key is a change like any other")
		}
	})
}
