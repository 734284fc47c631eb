package engine

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// invocation is of a method without traits.
type invocation struct{ wire.Invocation }

func (invocation) Traits() wire.Traits { return wire.Traits{} }

func (invocation) AppendArgs(b []byte) []byte { return b }

func (invocation) Method() wire.Handler {
	return &wire.Method[struct{}, struct{}]{Number: 1, Name: "Pay"}
}

// A call whose outcome is unknown was perhaps executed. That its repetition was not changes nothing of that: whoever took it for
// "not executed" would pay twice.
func TestARepetitionThatWasNotMade(t *testing.T) {
	t.Parallel()

	to := wire.NewID("bank.Account", "ann")
	id := wire.BlockID{Client: 3, Seq: 7}
	for cause, unknown := range map[error]bool{
		wire.ErrNotExecuted: true, wire.ErrNoLease: true, wire.ErrOverloaded: true, wire.ErrUnknown: false,
		wire.ErrAborted: false, wire.ErrReplyLost: false,
	} {
		e := &Engine{Blocks: txnhost.New(txnhost.Config{}), Route: func(context.Context, wire.ID, wire.Invocation, wire.BlockID, bool) error {
			return &wire.CallError{To: to, Method: "Pay", Cause: cause, Detail: "the silo is gone"}
		}}
		first := &wire.CallError{To: to, Cause: wire.ErrUnknown, Call: id}
		require.Same(t, first, e.retries.Settle(t.Context(), e, e.Blocks, calling.None, to, invocation{}, id, first))

		err := e.Call(txn.Retry(t.Context(), id), to, invocation{})
		require.ErrorContains(t, err, "the silo is gone")
		if !unknown {
			require.ErrorIs(t, err, cause)
			continue
		}

		require.ErrorIs(t, err, grains.ErrUnknown)
		require.NotErrorIs(t, err, grains.ErrNotExecuted)
		again, ok := txn.IDOf(err)
		require.True(t, ok)
		require.Equal(t, id, again)
	}
}

// idempotent is of a method with that directive.
type idempotent struct{ invocation }

func (idempotent) Traits() wire.Traits { return wire.Traits{Idempotent: true} }

// Only its id keeps the transaction of a repeated call from committing twice.
func TestAnIdempotentCallWithoutAnIDIsNotRepeated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		coordinator := txnhost.New(txnhost.Config{Leader: &link.Leader{
			Peers: link.Peers{Views: &view.Holder{}}, Self: "silo", Hint: func() (link.LeaderAt, bool) { return link.LeaderAt{ID: "silo"}, true },
			Local: func(context.Context, *link.LeaderRequest) *link.LeaderReply {
				return &link.LeaderReply{Status: link.LeaderElsewhere}
			},
		}})
		defer coordinator.Stop()

		to := wire.NewID("bank.Account", "ann")
		var repeats []bool
		e := &Engine{Blocks: coordinator, Route: func(ctx context.Context, _ wire.ID, c wire.Invocation, _ wire.BlockID, _ bool) error {
			repeats = append(repeats, link.Repeats(ctx, c))
			require.True(t, link.Repeats(context.WithValue(ctx, wire.TurnKey{}, to), c), "a call that the method makes")
			return nil
		}}
		require.NoError(t, e.Call(t.Context(), to, idempotent{}))
		require.NoError(t, e.Call(txn.Retry(t.Context(), wire.BlockID{Client: 3, Seq: 7}), to, idempotent{}))
		require.Equal(t, []bool{false, true}, repeats)
	})
}
