package cluster_test

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
)

// A silo without file descriptors takes no new connection. A client connects all the same, even if that silo leads.
func TestConnectWhileOneSiloTakesNoConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const all = "a:1,b:1,c:1"
		f := newFleet(t)
		silos := []string{"a:1", "b:1", "c:1"}
		f.start(within(t, time.Minute), all, silos...)

		for _, full := range silos {
			f.network.Messages.Cut("client-"+full, full)
			c, err := cluster.Connect(within(t, 20*time.Second), cluster.Config{
				Silos:   all,
				Listen:  "client-" + full,
				Network: f.network.Messages,
				Logger:  slog.New(slog.DiscardHandler),
			})
			require.NoError(t, err, full)
			require.NoError(t, c.Close())
		}
	})
}
