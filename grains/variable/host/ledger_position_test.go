package host

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAShortDeadlineDoesNotHideTheCallersOwnCommit(t *testing.T) {
	t.Parallel()
	served := func(r request) func(context.Context, *Host) error {
		return func(ctx context.Context, h *Host) error {
			_, err := h.serveApplication(ctx, target{h.placement.Load(), h.cfg.Kinds[theBag.Kind()].Variable(), theBag}, r)
			return err
		}
	}

	for name, call := range map[string]func(context.Context, *Host) error{
		"local read":   func(ctx context.Context, h *Host) error { return h.Read(ctx, theBag, func(wire.Object) {}) },
		"local write":  func(ctx context.Context, h *Host) error { return h.Mutate(ctx, theBag, remove("1")) },
		"remote read":  served(request{op: opRead, applied: 1}),
		"remote write": served(request{op: opMutate, applied: 1, body: remove("1")}),
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(t *testing.T, w *world) {
				h := w.host(0)
				h.Committed(theBag, 1)
				ctx, cancel := context.WithTimeout(t.Context(), lagTimeout/10)
				defer cancel()

				err := call(ctx, h)
				require.ErrorIs(t, err, context.DeadlineExceeded)
				require.ErrorIs(t, err, wire.ErrNotExecuted)
				require.NoError(t, call(t.Context(), h), "a silo that is cut off from the ledger still serves")
			})
		})
	}
}

func TestAFollowersCopyDoesNotHideTheCallersOwnCommit(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		id := wire.NewID(bags.Name, "k")
		replicas := w.views.Current().Replicas(id, 2)
		follower := w.host(3 - w.index(replicas[0].ID) - w.index(replicas[1].ID))
		require.NoError(t, follower.Follow(bags.Name))
		require.NoError(t, follower.Mutate(t.Context(), id, add("x")))
		w.synced()
		require.NotNil(t, follower.table.get(id))

		follower.Committed(id, 1)
		ctx, cancel := context.WithTimeout(asProcess(t), lagTimeout/10)
		defer cancel()
		require.Error(t, follower.Read(ctx, id, func(wire.Object) {}))
	})
}
