package host

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file handles a call that comes back to a grain which waits for it. Each call carries the chain of turns that wait for
// it: turn.from in this process, and turn.chain from other processes. activation.run calls findReentry before the call
// waits. That looks for turns of the same grain in the chain, and decides whether the call is nested, waits, or would
// deadlock.

// reentry says how a call may run that comes back to a grain whose own turns wait for it, as in A → B → A. It is zero for
// any other call.
type reentry struct {
	// within is the turn that the call is nested in, or 0.
	within commit.CallID
	// of is a turn that waits for the call, and has given up the grain's turn. The call is a part of that turn, but waits
	// like any other.
	of commit.CallID
}

// isPart says whether the turn that a call came back to is still under way. Then the call may run where no new turn
// starts any more. The gate is locked.
func (g *gate) isPart(b reentry) bool {
	return b.within != 0 && g.turnstile.Has(b.within) || b.of != 0 && g.turnOf(b.of) != nil
}

// findReentry finds the turns of this grain that wait for a call. If the call is in their block, it is nested in the
// last of them. Otherwise each must have given its turn up, or only read, as the call does. If not, the call would wait
// for ever, and the error is a wire.ErrCycle.
func (a *activation) findReentry(t *turn, r *request) (b reentry, err error) {
	if t.from == nil && len(t.chain) == 0 || a.host.faults.waitInCycles.On() || a.isWorker() {
		return b, nil // a worker has another activation for the call: see acquireWorker
	}

	blocked := false
	for l := range t.waiters(r.in) {
		if l.Grain != a.id() {
			continue
		}

		// InBlock says that the waiting turn belongs to the call's block, or that the block began in it. That decides,
		// unless a nearer turn of this grain already has.
		if l.InBlock && b == (reentry{}) && !blocked {
			return reentry{within: l.Call}, nil
		}

		switch a.gate.howWaits(l.Call, r) {
		case waitsWithoutTurn:
			b.of = l.Call
		case waitsReading:
			if b.within == 0 {
				b.within = l.Call
			}
		case waitsWithTurn:
			blocked = true
		}
	}

	if !blocked {
		return b, nil
	}

	var path []string
	for _, l := range append(t.from.links(t.in), t.chain...) {
		path = append(path, l.Grain.String())
	}

	path = slices.Compact(path) // an activation follows the first call of its grain
	return b, &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrCycle,
		Detail: strings.Join(append(path, a.id().String()), " → ")}
}

// isInFailedAttempt reports whether the transaction of t can no longer commit, as after a call that was not answered.
func (t *turn) isInFailedAttempt() bool {
	in := t.opened.Load()
	if in == nil {
		in = t.in
	}

	return in != nil && in.Err() != nil
}

// awaitNesting waits until a call of a transaction may be nested in the turn within. Calls that the transaction makes in parallel
// may all come back to that turn, and must run one at a time. The error is errOver if the method of the turn may have continued, or
// else says that the wait has expired. The gate is locked before and after, not in between.
func (g *gate) awaitNesting(ctx context.Context, within commit.CallID) error {
	if g.hasNested(within) {
		limit := maxWait
		if deadline, ok := ctx.Deadline(); ok {
			limit = time.Until(deadline)
		}

		isFree := g.waitWhile(ctx, limit, func() bool { return g.hasNested(within) })
		if !isFree {
			return errNestedTooLong
		}
	}

	outer := g.turnOf(within)
	if outer != nil && outer.isInFailedAttempt() {
		return errOver
	}

	return nil
}

var errNestedTooLong = errors.New("another call of the same transaction has come back to the grain, and has not returned in time")

// waitKind is how a turn waits for a call that has come back to its grain.
type waitKind uint8

const (
	notWaiting       waitKind = iota // the turn is over
	waitsWithoutTurn                 // it has given up the grain's turn
	waitsReading                     // it has the turn, and both only read
	waitsWithTurn                    // it has the turn, so the call cannot run
)

// howWaits says how the turn of a call waits for r.
func (g *gate) howWaits(call commit.CallID, r *request) waitKind {
	g.lock()
	defer g.unlock()

	switch t := g.turnOf(call); {
	case t == nil:
		return notWaiting
	case t.state&givenUp != 0:
		return waitsWithoutTurn
	case t.traits&readOnly != 0 && t.in == nil && r.shares():
		return waitsReading
	}

	return waitsWithTurn
}

// waiters yields the turns that wait for the call of t, the innermost first. That call is made in the block in.
func (t *turn) waiters(in *link.Branch) func(yield func(link.Link) bool) {
	return func(yield func(link.Link) bool) {
		// The outermost turn in this process has the chain from other processes. The InBlock of those links refers to the
		// block of that turn. foreign says that the call is not in that block.
		chain := t.chain
		foreign := false
		for f := t.from; f != nil; f = f.from {
			if !yield(f.link(in)) || !f.isAwaited(in) {
				return
			}
			chain, foreign = f.chain, !f.isOf(in)
		}

		for i := len(chain) - 1; i >= 0; i-- {
			l := chain[i]
			l.InBlock = l.InBlock && !foreign
			if !yield(l) {
				return
			}
		}
	}
}

// Within says whether ctx is that of a turn here, or of one that a turn here waits for, and names the grain.
func (h *Host) Within(ctx context.Context) (grain wire.ID, ok bool) {
	for _, l := range turnOf(ctx).links(nil) {
		s, hash := h.table.locate(l.Grain)
		s.mu.Lock()
		at := []*activation{s.find(hash, l.Grain)}
		if c := s.pools[l.Grain]; c != nil {
			at = slices.Clone(c.busy)
		}
		s.mu.Unlock()

		for _, a := range at {
			if a != nil && a.gate.hasTurn(l.Call) {
				return l.Grain, true
			}
		}
	}

	return wire.ID{}, false
}
