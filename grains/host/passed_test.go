package host_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A method may begin no transaction itself, and call grains that do. A caller that asks for the outcome of the call, or retries
// it, is told about their transactions, because they are parts of the call.
func TestTheOutcomeOfACallThatIsPassedOn(t *testing.T) {
	t.Parallel()
	for name, place := range map[string]int{"to a grain elsewhere": 2, "to a grain here": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			w := start(t, 3)
			w.format = 3
			ctx := within(t, 20*time.Second)
			a := w.key(1, 0)
			b := w.key(place, 1)
			c := w.key(0, 0)
			w.loses = func(_ *node, request []byte) bool {
				req, err := link.DecodeCallRequest(request)
				return err == nil && req.To.Key() == a
			}

			passes := func(ctx context.Context, g *grain) error {
				return g.call(ctx, c, func(ctx context.Context, g *grain) error { return g.call(ctx, b, adds(5)) })
			}
			err := w.call(ctx, w.silos[0], a, passes)
			require.ErrorIs(t, err, grains.ErrUnknown)

			id, ok := txn.IDOf(err)
			require.True(t, ok)
			outcome, err := txn.Outcome(ctx, w.silos[0], id)
			require.NoError(t, err)
			require.Equal(t, txn.Committed, outcome)

			w.loses = nil
			require.ErrorIs(t, w.call(txn.Retry(ctx, id), w.silos[0], a, passes), txn.ErrReplyLost)
			require.EqualValues(t, 5, w.value(b))

			// Another silo does not know the call's method.
			require.NoError(t, w.callAs(txn.Retry(ctx, id), w.silos[2], a, &twice, passes), "to run it again does no harm")
			require.EqualValues(t, 10, w.value(b))

			// Once a call was called aborted, no part of it commits.
			asked := txn.ID{}
			w.before = func(cmd commit.Command) {
				d, ok := cmd.(commit.Decision)
				if ok && asked.IsZero() && !d.Call.IsZero() {
					asked = txn.ID(d.Call.ID)
					outcome, err := txn.Outcome(ctx, w.silos[2], asked)
					require.NoError(t, err)
					require.Equal(t, txn.Aborted, outcome)
				}
			}

			require.ErrorIs(t, w.call(ctx, w.silos[0], a, passes), txn.ErrAborted)
			require.False(t, asked.IsZero())
			require.EqualValues(t, 10, w.value(b))

			// A call that has called other grains can still begin a transaction of its own, whose reply is stored.
			require.NoError(t, w.call(ctx, w.silos[0], a, func(ctx context.Context, g *grain) error {
				if err := passes(ctx, g); err != nil {
					return err
				}
				return adds(1)(ctx, g)
			}))

			require.EqualValues(t, 15, w.value(b))
			require.EqualValues(t, 1, w.value(a))
		})
	}
}
