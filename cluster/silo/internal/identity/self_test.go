package identity

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
)

// A request is cut off. That fails the stop only if the caller's time is over and the silo has not left.
func TestARequestThatIsCutOffByTheStop(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		left   bool
		within time.Duration
		want   error
	}{{false, time.Second, context.DeadlineExceeded}, {true, time.Second, nil}, {false, time.Minute, nil}} {
		synctest.Test(t, func(t *testing.T) {
			network := &actor.Network{}
			start := func(addr string) *actor.Node {
				node, err := actor.Start(actor.Config{Addr: addr, Network: network, Logger: slog.New(slog.DiscardHandler)})
				require.NoError(t, err)
				return node
			}

			var logged strings.Builder
			s := &Self{Node: start("silo:1"), Config: Config{Log: slog.New(slog.NewTextHandler(&logged, nil))}}
			s.Node.Handle(link.ServicePropose, func(ctx context.Context, _ actor.Peer, _ []byte) ([]byte, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			})

			client := start("client:1")
			defer func() { require.NoError(t, client.Stop(t.Context())) }()

			go func() { _, _ = client.Request(t.Context(), "silo:1", link.ServicePropose, nil) }()
			time.Sleep(100 * time.Millisecond)
			ctx, cancel := context.WithTimeout(t.Context(), c.within)
			defer cancel()

			require.ErrorIs(t, s.Stop(ctx, c.left), c.want, "%+v", c)
			require.Equal(t, c.want == nil, strings.Contains(logged.String(), "level=WARN"), "%+v", c)
		})
	}
}
