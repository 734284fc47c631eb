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

// This file handles a call that reenters a grain which waits for it. Each call carries the chain of turns that wait for it:
// turn.callerTurn in this process, and turn.chain from other processes. activation.run calls findReentry before the call waits.
// findReentry looks for turns of the same grain in the chain, and decides whether the call is nested, waits, or would deadlock.

// reentry describes how a call may run if it reenters a grain whose own turns wait for it, as in A → B → A. It is zero for any
// other call.
type reentry struct {
	// nestedIn is the turn that the call is nested in, or 0.
	nestedIn commit.CallID
	// partOf is a turn that waits for the call, and has yielded the grain's turn. The call is a part of that turn, but waits
	// like any other.
	partOf commit.CallID
}

// isPartOfRunningTurn reports whether the turn that a call has reentered is still in progress. If so, the call may run even where
// no new turn may start. The scheduler is locked.
func (sched *scheduler) isPartOfRunningTurn(reentered reentry) bool {
	return reentered.nestedIn != 0 && sched.turnstile.Has(reentered.nestedIn) || reentered.partOf != 0 && sched.turnOf(reentered.partOf) != nil
}

// findReentry finds the turns of this grain that wait for a call. If the call is in their transaction, it is nested in the last
// of them. Otherwise each of them must have yielded its turn, or be read-only like the call. If not, the call would wait
// forever, and the error is a wire.ErrCycle.
func (a *activation) findReentry(t *turn, r *request) (reentered reentry, err error) {
	if t.callerTurn == nil && len(t.chain) == 0 || a.host.faults.waitInCycles.On() || a.isWorker() {
		return reentered, nil // a stateless worker has another activation for the call: see acquireWorker
	}

	wouldDeadlock := false
	for l := range t.waiters(r.branch) {
		if l.Grain != a.id() {
			continue
		}

		// InBlock is true if the waiting turn belongs to the call's transaction, or the transaction began in that turn. The call
		// is then nested in that turn, unless a nearer turn of this grain has already determined how the call may run.
		if l.InBlock && reentered == (reentry{}) && !wouldDeadlock {
			return reentry{nestedIn: l.Call}, nil
		}

		switch a.scheduler.waitKindOf(l.Call, r) {
		case waitsWithoutTurn:
			reentered.partOf = l.Call
		case waitsReading:
			if reentered.nestedIn == 0 {
				reentered.nestedIn = l.Call
			}
		case waitsWithTurn:
			wouldDeadlock = true
		}
	}

	if !wouldDeadlock {
		return reentered, nil
	}

	var path []string
	for _, l := range append(t.callerTurn.links(t.branch), t.chain...) {
		path = append(path, l.Grain.String())
	}

	path = slices.Compact(path) // the turn that activates a grain follows the grain's first call in the chain
	return reentered, &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrCycle,
		Detail: strings.Join(append(path, a.id().String()), " → ")}
}

// isInFailedAttempt reports whether the transaction of t can no longer commit, as after a call that was not answered.
func (t *turn) isInFailedAttempt() bool {
	branch := t.openBranch.Load()
	if branch == nil {
		branch = t.branch
	}

	return branch != nil && branch.Err() != nil
}

// awaitNesting waits until a call of a transaction may be nested in the turn nestedIn. Calls that the transaction makes in
// parallel may all reenter that turn, and must run one at a time. The error is errAttemptOver if the method of the turn may have
// continued. Any other error means that the wait has timed out. The scheduler is locked before and after, not in between.
func (sched *scheduler) awaitNesting(ctx context.Context, nestedIn commit.CallID) error {
	if sched.hasNested(nestedIn) {
		limit := maxWait
		if deadline, ok := ctx.Deadline(); ok {
			limit = time.Until(deadline)
		}

		isFree := sched.waitWhile(ctx, limit, func() bool { return sched.hasNested(nestedIn) })
		if !isFree {
			return errNestedTooLong
		}
	}

	outer := sched.turnOf(nestedIn)
	if outer != nil && outer.isInFailedAttempt() {
		return errAttemptOver
	}

	return nil
}

var errNestedTooLong = errors.New("another call of the same transaction has come back to the grain, and has not returned in time")

// waitKind is how a turn waits for a call that has reentered its grain.
type waitKind uint8

const (
	notWaiting       waitKind = iota // the turn is over
	waitsWithoutTurn                 // it has yielded the grain's turn
	waitsReading                     // it has the turn, and both only read
	waitsWithTurn                    // it has the turn, so the call cannot run
)

// waitKindOf returns how the turn of a call waits for r.
func (sched *scheduler) waitKindOf(call commit.CallID, r *request) waitKind {
	sched.lock()
	defer sched.unlock()

	switch t := sched.turnOf(call); {
	case t == nil:
		return notWaiting
	case t.state&yieldedForCall != 0:
		return waitsWithoutTurn
	case t.traits&readOnly != 0 && t.branch == nil && r.canShareTurn():
		return waitsReading
	}

	return waitsWithTurn
}

// waiters yields the turns that wait for the call of t, the innermost first. branch is the transaction in which that call is
// made.
func (t *turn) waiters(branch *link.Branch) func(yield func(link.Link) bool) {
	return func(yield func(link.Link) bool) {
		// The outermost turn in this process has the chain from other processes. The InBlock fields of those links refer to the
		// transaction of that turn. inOtherTxn is true if the call is not in that transaction.
		chain := t.chain
		inOtherTxn := false
		for f := t.callerTurn; f != nil; f = f.callerTurn {
			if !yield(f.link(branch)) || !f.isAwaited(branch) {
				return
			}
			chain, inOtherTxn = f.chain, !f.isCalledIn(branch)
		}

		for i := len(chain) - 1; i >= 0; i-- {
			l := chain[i]
			l.InBlock = l.InBlock && !inOtherTxn
			if !yield(l) {
				return
			}
		}
	}
}

// Within reports whether ctx belongs to a turn on this host, or to a turn that a turn on this host waits for. It also returns the
// grain of the turn on this host.
func (h *Host) Within(ctx context.Context) (grain wire.ID, ok bool) {
	for _, l := range turnOf(ctx).links(nil) {
		s, hash := h.table.locate(l.Grain)
		s.mu.Lock()
		candidates := []*activation{s.find(hash, l.Grain)}
		if c := s.pools[l.Grain]; c != nil {
			candidates = slices.Clone(c.busy)
		}
		s.mu.Unlock()

		for _, a := range candidates {
			if a != nil && a.scheduler.hasTurn(l.Call) {
				return l.Grain, true
			}
		}
	}

	return wire.ID{}, false
}
