package link

import (
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A call of an observer cannot be undone. So a call that is made inside a transaction is held on the silo that makes it, until
// the coordinator's notice reports how the attempt has ended. After a commit the call is sent, and after an abort it is
// discarded. If the outcome is unknown, the call is dropped, counted and logged.
//
// Later calls of the same observer wait behind a held call, even outside of transactions. That keeps the order in which the silo
// has made them, although notices may overtake each other.

// maxHeldCalls and maxHeldBytes bound what is held for one observer. They equal the bounds of its queue.
const maxHeldCalls, maxHeldBytes = 1024, 4 << 20

// heldCalls are the calls of one observer that wait for the end of a transaction, oldest first. The first awaits an attempt.
type heldCalls struct {
	calls []heldCall
	bytes int
}

type heldCall struct {
	wire.Told
	awaits commit.Attempt // zero if the call waits only for those before it
}

var errTransactionOver = fmt.Errorf("the transaction of this context has ended: %w", wire.ErrNotExecuted)

// hold keeps a call until its attempt and those of all earlier calls have ended. branch is nil outside of transactions. mu is
// held.
func (o *Observers) hold(to wire.ObserverRef, t wire.Told, branch *Branch) error {
	queue := o.held[to]
	if queue == nil {
		queue = new(heldCalls)
	}
	if len(queue.calls) >= maxHeldCalls || len(queue.calls) > 0 && queue.bytes+t.Size() > maxHeldBytes {
		o.counts.Dropped++
		return wire.ErrOverloaded
	}

	call := heldCall{Told: t}
	if branch != nil {
		// If the attempt ends after this check, Settle must not skip the lock.
		o.hasHeldCalls.Store(true)
		if branch.IsOver() {
			o.counts.Dropped++
			return errTransactionOver
		}

		call.awaits = branch.Holder.Attempt
		o.heldFor[call.awaits] = append(o.heldFor[call.awaits], to)
	}

	queue.calls = append(queue.calls, call)
	queue.bytes += t.Size()
	o.held[to] = queue

	return nil
}

// Settle handles a notice about an attempt. If the attempt has ended, Settle sends or discards the calls that were held for it.
func (o *Observers) Settle(n Notice) {
	hasEnded := n.Kind == NoticeCommitted || n.Kind == NoticeAborted || n.Kind == NoticeLost
	if !hasEnded || !o.hasHeldCalls.Load() {
		return
	}

	o.mu.Lock()
	observers := o.heldFor[n.Attempt]
	delete(o.heldFor, n.Attempt)
	o.hasHeldCalls.Store(len(o.heldFor) > 0)

	for _, to := range observers {
		o.resolveHeld(to, n)
	}
	if n.Kind == NoticeLost {
		o.counts.Dropped += uint64(len(observers))
	}
	o.mu.Unlock()

	if n.Kind == NoticeLost && len(observers) > 0 && o.Logger != nil {
		o.Logger.Warn("calls of observers were dropped, because the outcome of their transaction is unknown", "calls", len(observers))
	}
}

// resolveHeld applies the end of an attempt to the first call that is held for it, and sends the calls that no longer wait. mu is held.
func (o *Observers) resolveHeld(to wire.ObserverRef, n Notice) {
	queue := o.held[to]
	i := slices.IndexFunc(queue.calls, func(c heldCall) bool { return c.awaits == n.Attempt })

	if n.Kind == NoticeCommitted {
		queue.calls[i].awaits = commit.Attempt{}
	} else {
		queue.bytes -= queue.calls[i].Size()
		queue.calls = slices.Delete(queue.calls, i, i+1)
	}

	for len(queue.calls) > 0 && queue.calls[0].awaits.IsZero() {
		next := queue.calls[0].Told
		queue.calls[0] = heldCall{}
		queue.calls = queue.calls[1:]
		queue.bytes -= next.Size()

		if o.closed || o.isGone(to) {
			o.counts.Dropped++
			continue
		}
		_ = o.enqueue(to, next) // enqueue counts a call that does not fit as dropped
	}

	if len(queue.calls) == 0 {
		delete(o.held, to)
	}
}
