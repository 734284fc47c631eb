package host_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// leaderless is a coordinator that cannot ask the ledger.
type leaderless struct{ grainhost.Coordinator }

func (leaderless) Resume(context.Context, wire.BlockID, bool) ([]byte, uint32, bool, error) {
	return nil, 0, false, fmt.Errorf("no leader answers: %w", wire.ErrNotExecuted)
}

// Where nobody can say what became of a call that is made again, its fate is unknown, and the error says how to go on.
// That the question was not executed says nothing of the call.
func TestACallThatCannotBeResumedIsUnknown(t *testing.T) {
	t.Parallel()
	eachPlace(t, func(t *testing.T, w *world, key string) {
		for _, n := range w.silos {
			n.host.Blocks = leaderless{n.host.Blocks}
		}

		ctx := wire.WithRetry(within(t, 20*time.Second), wire.BlockID{Client: 3, Seq: 4})
		err := w.call(ctx, w.silos[0], key, nothing)
		require.ErrorIs(t, err, wire.ErrUnknown)
		require.NotErrorIs(t, err, wire.ErrNotExecuted)
		require.NotContains(t, err.Error(), "not executed")
		require.ErrorContains(t, err, "no leader answers")
		require.ErrorContains(t, err, "txn.Outcome")
		require.ErrorContains(t, err, "txn.Retry")
	})
}

// A faulty client sends a call again under its id, and does not say that it is a retry. The ledger ignores the second
// transaction. The grain must not keep what the second transaction has written under the version of the first.
func TestAnIDThatIsUsedAgainChangesNothing(t *testing.T) {
	t.Parallel()
	eachPlaceInABubble(t, func(t *testing.T, w *world, key string) {
		ctx := within(t, 20*time.Second)
		n := w.silos[0]
		results, err := commit.DecodeResults(w.apply(commit.EncodeEntry(commit.Register{})))
		require.NoError(t, err)
		faulty := wire.NewCaller(plain{call: func(ctx context.Context, to wire.ID, c wire.Invocation, _ wire.BlockID, _ bool) error {
			return n.host.Call(ctx, to, c, wire.BlockID{Client: results[0].Client, Seq: 1}, false)
		}})
		require.NoError(t, w.call(ctx, faulty, key, adds(1)))
		require.NoError(t, w.call(ctx, n, key, func(_ context.Context, g *grain) error {
			grains.Deactivate(g)
			return nil
		}))

		time.Sleep(time.Second)               // simulated
		_ = w.call(ctx, faulty, key, adds(1)) // its reply may be lost
		require.NoError(t, w.call(ctx, n, key, adds(10)))
		require.EqualValues(t, 11, w.value(key))
	})
}
