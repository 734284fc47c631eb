package worker

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// counting counts the reads that bring a whole state.
type counting struct {
	wire.Engine
	states atomic.Int64
}

func (c *counting) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	return c.Engine.Read(ctx, id, func(o wire.Object) {
		c.states.Add(1)
		use(o)
	})
}

// Otherwise a client that empties a map takes quadratic time. A node is the cheapest engine for this test of package front.
func TestADeletionFromAWatchedMapDoesNotReadItAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const target = `"name":"verdicts","key":"ann"`
		s := start(t, t.TempDir())
		ask(t, s, `{"op":"create","body":[{%s}]}`, target)
		ask(t, s, `{"op":"write","id":1,"body":[{%s,"body":{"put":[{"key":"7","value":{}}]}}]}`, target)
		engine := &counting{Engine: s.engine}
		sent := new(strings.Builder)
		s.data.Engine = engine
		conn := front.NewConn(t.Context(), front.ConnConfig{Data: &s.data, Send: func(message []byte) error {
			_, err := sent.Write(message)
			return err
		}})
		defer conn.Close()

		conn.Receive([]byte(`{"id":1,"op":"watch",` + target + `}`))
		conn.Receive([]byte(`{"id":2,"op":"write",` + target + `,"body":{"delete":["7"]}}`))
		synctest.Wait()
		require.Regexp(t, `"removed":\[{"key".*"ack":2`, sent.String())
		require.EqualValues(t, 1, engine.states.Load())
	})
}
