package upgrade

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	v1 "github.com/martinelli-go/martinelli/integration/release/upgrade/v1"
	v2 "github.com/martinelli-go/martinelli/integration/release/upgrade/v2"
)

// Nobody may tip. While one silo is of the old build, which does not know that method, a client calls it there: what
// that silo sends on to the new one does not run either.
func TestAuthorizeInARollingUpgrade(t *testing.T) {
	t.Parallel()

	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()

	network := silo.NewNetwork()
	for i, kinds := range [][]grains.Kind{v1.Grains(), v2.Grains()} {
		s, err := silo.Start(ctx, silo.Config{
			Grains: kinds, Network: network, Advertise: fmt.Sprint("silo:", 1+i), Join: "silo:1", Logger: slog.New(slog.DiscardHandler),
			Authorize: func(_ context.Context, c grains.Call) error {
				if c.Method == "Tip" {
					return errors.New("nobody may tip")
				}
				return nil
			},
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Stop(context.WithoutCancel(ctx))) }()
	}

	client, err := actor.Start(actor.Config{Network: network.Messages, Addr: "client:1", Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Stop(ctx)) }()

	tab := v2.Grains()[0].Grain()
	tip := link.CallRequest{Args: wire.IntCodec[int64]().Append(nil, 1), Of: *tab.Of}
	for n := uint32(1); tip.Method == 0; n++ {
		if m := tab.Method(n); m != nil && m.Info().Name == "Tip" {
			tip.Method = n
		}
	}

	denied := 0
	for n := 0; denied < 10; n++ {
		tip.To = wire.NewID("tab.Tab", fmt.Sprint(n))
		b, err := client.Request(ctx, "silo:1", link.ServiceCalls, tip.Append(nil))
		require.NoError(t, err)
		reply, err := link.DecodeCallReply(b)
		require.NoError(t, err)

		switch reply.Status {
		case link.StatusDenied:
			require.Contains(t, reply.Detail, "nobody may tip")
			denied++ // by the new silo: the old one does not know what is called
		case link.StatusOK, link.StatusError, link.StatusUnknown:
			require.Fail(t, "it ran", "%+v", reply)
		}
	}
}
