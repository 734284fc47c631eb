package host

import (
	"context"
	"strings"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A method that is listed in wire.KindOptions.OneTransaction consists of a single transaction. It yields its turn like a method
// with //grain:pipelined (turn_single_transaction.go), but only temporarily. This file has the two differences: the method takes
// the turn back before its transaction returns, and it releases the turn only if no other turn would have to wait for that.

// mayReleaseTurn reports whether the method of a call may release its turn temporarily, provided that the other conditions of
// runsSingleTxn hold.
//
// The method keeps the turn if another turn waits for the call. A method that took the turn meanwhile could call that waiting
// grain, and then neither could continue. No chain of calls would show that cycle.
func mayReleaseTurn(kind *wire.GrainKind, r *request) bool {
	if r.callerTurn != nil || len(r.chain) > 0 || r.callerGrant.Kind != "" { // A grain's call has no chain unless it uses its turn's context.
		return false
	}
	if r.internal || r.traits.Stream || wire.IsAboutReminders(r.method) || !tuning.Get().LendTurn { // LendTurn enables this optimization
		return false
	}

	method := r.method.Info().Name
	for name := range strings.SplitSeq(kind.OneTransaction, " ") {
		if name == method {
			return true
		}
	}

	return false
}

// isPipelined reports whether the turn's method has the directive //grain:pipelined.
func (t *turn) isPipelined() bool { return t.activation.kind.IsPipelined(t.method.Info().Number) }

// runTransaction runs a transaction that t opens. If t releases its turn meanwhile, it takes the turn back before the transaction
// returns or panics.
func (t *turn) runTransaction(ctx context.Context, c wire.Closure) error {
	defer t.reclaim()

	return t.activation.host.Blocks.Atomic(ctx, c, t)
}

// reclaim reacquires a turn that was released temporarily. The method needs it only to return, so it waits for the running turn,
// but not for the queue.
func (t *turn) reclaim() {
	// mutations.TakeBack is a fault that tests inject.
	if !t.flags.has(isSingleTxn) || !t.flags.has(yieldedEarly) || t.isPipelined() || mutations.Is(mutations.TakeBack) {
		return
	}

	t.flags.set(reclaimsTurn)
	t.activation.scheduler.reacquireYielded(t)
}
