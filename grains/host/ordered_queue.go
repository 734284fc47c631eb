package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the queues of ordered calls. A queue exists only while it has calls. It belongs to the grain and not to an
// activation, so it outlives a deactivation. ordered_move.go covers what happens when the grain moves.

// orderedCall is a call in a queue.
type orderedCall struct {
	method uint32
	args   []byte
	values *wire.Values
}

func (c orderedCall) size() int { return len(c.args) + c.values.Size() }

// queueState determines whether the calls of a queue may run at this silo.
type queueState uint8

const (
	queueOpen     queueState = iota // this silo holds the grain
	queueLeaving                    // the slot is sealed for a move and has no activations; the calls are copied to its next holder
	queueArriving                   // the queue is such a copy, at the next holder
	queueRemoved
)

// orderedQueue has the ordered calls of one grain. The lock of orderedQueues guards it.
type orderedQueue struct {
	id    wire.ID
	slot  int
	token uint64 // the slot's fencing token; the calls of an open queue begin only under this token
	state queueState

	calls      []orderedCall // the calls that have not begun
	bytes      int           // the total size of calls
	running    bool          // a call has begun, and has not returned
	endedCount uint64        // how many calls have returned or were dropped

	runningBytes int // the size of the call that has begun

	waitingOrdered  []*queueWaiter // ordered calls that wait for capacity, oldest first
	waitingOrdinary []*queueWaiter // ordinary calls that wait for earlier ordered calls, oldest first

	hasGoroutine bool       // a goroutine is executing orderedQueues.run
	seal         sealID     // set if the queue is leaving or arriving
	copiedTo     []view.Run // the silos that have confirmed a complete copy
}

// pending returns how many calls wait or run.
func (q *orderedQueue) pending() int {
	if q.running {
		return len(q.calls) + 1
	}

	return len(q.calls)
}

// endedAfterPending returns the value that q.endedCount will have when the calls that are pending now have ended.
func (q *orderedQueue) endedAfterPending() uint64 { return q.endedCount + uint64(q.pending()) }

// interrupt wakes all waiters, and makes them start over.
func (q *orderedQueue) interrupt() {
	for _, w := range slices.Concat(q.waitingOrdered, q.waitingOrdinary) {
		close(w.done)
	}

	q.waitingOrdered = nil
	q.waitingOrdinary = nil
}

// queueWaiter is an ordered call that waits for capacity in a queue, or an ordinary call that waits for the queued calls.
type queueWaiter struct {
	queue       *orderedQueue
	call        orderedCall // set for an ordered call
	endedTarget uint64      // an ordinary call proceeds when the queue's endedCount has reached this value
	mayProceed  bool
	done        chan struct{} // closed when the waiter may proceed, or is interrupted
}

func (w *queueWaiter) release() {
	w.mayProceed = true
	close(w.done)
}

// orderedQueues has the queues of a silo. Its lock is taken before the locks of schedulers.
type orderedQueues struct {
	host *Host
	// hasUndeclaredCalls reports whether calls have ever arrived for a kind that has no ordered methods in this build.
	hasUndeclaredCalls atomic.Bool

	mu           sync.Mutex
	byGrain      map[wire.ID]*orderedQueue
	calls, bytes int                   // the totals of all queues, including the running calls
	membership   *view.Table           // the newest that applyMembershipLocked has seen
	handedOver   map[view.Place]uint64 // the sealed slots whose queues have stopped, with their tokens
	closed       bool                  // the host has stopped
	counts       wire.OneWayCounts
}

// has reports whether a grain has a queue.
func (s *orderedQueues) has(id wire.ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.byGrain[id] != nil
}

// add queues a call for a grain, or returns a waiter that is released when the call has been queued. grainWaits is true if a turn
// of the grain waits for the call. The error is a *view.Refusal, a *view.StaleToken or a *wire.CallError.
func (s *orderedQueues) add(ctx context.Context, target wire.ID, slot int, r *request, call orderedCall, grainWaits bool) (*queueWaiter, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed {
		return nil, &wire.CallError{To: target, Method: r.name, Cause: wire.ErrNotExecuted, Detail: "this silo is stopping"}
	}

	// The caller has given up, and its next call may be in the queue already. A cancellation arrives before that call, so under
	// the lock this call is either queued first or refused.
	if ctx.Err() != nil {
		return nil, wire.Ended(ctx, target, r.name)
	}

	q, refusal := s.open(target, slot)
	if q == nil {
		return nil, refusal
	}
	if err := s.host.ownership.checkCallerToken(r.callerGrant); err != nil {
		return nil, err
	}

	// A turn may keep this very slot from moving, so its calls are queued in a sealed slot too. They cannot wait for capacity
	// there.
	if refusal != nil {
		if len(r.waitingTurns()) == 0 || !s.hasCapacity(q, call, 2) {
			return nil, refusal
		}

		s.accept(q, call)
		return nil, nil
	}

	if s.hasCapacity(q, call, 1) && (grainWaits || len(q.waitingOrdered) == 0) {
		s.accept(q, call)
		return nil, nil
	}

	if reason := s.reasonNotToWait(q, grainWaits); reason != "" {
		s.counts.Refused++
		return nil, overloadError(target, r, reason)
	}

	w := &queueWaiter{queue: q, call: call, done: make(chan struct{})}
	q.waitingOrdered = append(q.waitingOrdered, w)

	return w, nil
}

// open returns the queue of a grain, or a new one that is not in byGrain yet. If the silo does not serve the grain, the error is
// a *view.Refusal. It then returns a queue only if the slot is sealed, and has not been handed over.
//
// The lease state (view.Standing) lists the slots that this silo may serve, and is read under the lock. So a seal finds each call
// that was queued without a refusal.
func (s *orderedQueues) open(id wire.ID, slot int) (*orderedQueue, error) {
	leaseState := s.host.Standing()
	now := s.host.ownership.clock()
	grant, refusal := leaseState.ActivateIn(now, id.Kind(), slot)
	if refusal != nil && (!isMoving(refusal) || leaseState.Resume(now, grant) != nil) { // Resume accepts a sealed slot
		return nil, refusal
	}

	s.applyMembershipLocked(s.host.ownership.newestMembership())
	row, _ := s.membership.OfSlot(id.Kind(), slot)
	q := s.byGrain[id]

	if row.Holder.ID != s.host.Self || row.Token != grant.Token || s.handedOver[row.Place] == row.Token || q != nil && q.state != queueOpen {
		return nil, &view.Refusal{Reason: view.Moving, Silo: view.Run{ID: s.host.Self}, Kind: id.Kind(), Slot: slot, View: leaseState.Table().Number}
	}

	if q == nil {
		q = &orderedQueue{id: id, slot: slot, token: row.Token}
	}

	return q, refusal
}

// accept queues a call that has not waited for capacity.
func (s *orderedQueues) accept(q *orderedQueue, call orderedCall) {
	s.byGrain[q.id] = q
	s.push(q, call)
	s.startGoroutine(q)
}

// hasCapacity reports whether a queue may take one more call, if the limits are multiplied by factor. A queue that already has as
// many calls or bytes as the silo has left gets no more, so that slow grains leave capacity for others.
func (s *orderedQueues) hasCapacity(q *orderedQueue, call orderedCall, factor int) bool {
	freeCalls := factor*s.host.Calls - s.calls
	freeBytes := factor*s.host.CallBytes - s.bytes

	return len(q.calls) < min(factor*s.host.Queue, freeCalls) && q.bytes < freeBytes && (call.size() <= freeBytes || s.bytes == 0)
}

// reasonNotToWait returns why an ordered call that has found no capacity must be refused immediately, or "" if it may wait.
func (s *orderedQueues) reasonNotToWait(q *orderedQueue, grainWaits bool) string {
	switch {
	case q.pending() == 0:
		return fmt.Sprintf("the silo has queued %d ordered calls with %d bytes, and has no capacity for more (Config.Calls, Config.CallBytes)",
			s.calls, s.bytes)
	case grainWaits:
		return fmt.Sprintf("the grain has %d ordered calls in its queue (Config.Queue), and cannot free capacity while it waits for this one", len(q.calls))
	case len(q.waitingOrdered) >= s.host.Queue:
		return fmt.Sprintf("%d callers wait for capacity in the grain's queue of ordered calls, which is the limit (Config.Queue)", len(q.waitingOrdered))
	}

	return ""
}

func (s *orderedQueues) push(q *orderedQueue, call orderedCall) {
	q.calls = append(q.calls, call)
	q.bytes += call.size()
	s.calls++
	s.bytes += call.size()
}

func (s *orderedQueues) pop(q *orderedQueue) {
	size := q.calls[0].size()
	q.calls[0] = orderedCall{}
	q.calls = q.calls[1:]
	q.bytes -= size
	s.calls--
	s.bytes -= size
}

func (s *orderedQueues) startGoroutine(q *orderedQueue) {
	if !q.hasGoroutine {
		q.hasGoroutine = true
		go s.run(q)
	}
}

// addOrdinaryWaiter returns a waiter that is released when the calls that are now in the queue of a's grain have ended. It
// returns a nil waiter if there are no such calls, or together with one of the errors of activation.run.
func (s *orderedQueues) addOrdinaryWaiter(a *activation, r *request) (*queueWaiter, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.applyMembershipLocked(s.host.ownership.newestMembership())
	q := s.byGrain[a.id()]
	if q == nil {
		return nil, nil
	}

	if _, err := a.mayBegin(s.host.Standing(), r.callerGrant, false); err != nil {
		return nil, err
	}
	if q.state != queueOpen {
		return nil, errEnded
	}
	if len(q.waitingOrdinary) >= s.host.Queue {
		return nil, s.host.limits.refuseAtGrain(q.id, r)
	}

	w := &queueWaiter{queue: q, endedTarget: q.endedAfterPending(), done: make(chan struct{})}
	q.waitingOrdinary = append(q.waitingOrdinary, w)

	return w, nil
}

// leave ends the wait of w, and reports whether it may proceed.
func (s *orderedQueues) leave(w *queueWaiter) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !w.mayProceed {
		isLeaving := func(other *queueWaiter) bool { return other == w }
		w.queue.waitingOrdered = slices.DeleteFunc(w.queue.waitingOrdered, isLeaving)
		w.queue.waitingOrdinary = slices.DeleteFunc(w.queue.waitingOrdinary, isLeaving)
	}

	return w.mayProceed
}

// first returns the next call for the goroutine that runs a queue. If it returns false, that goroutine must end.
func (s *orderedQueues) first(q *orderedQueue) (orderedCall, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if q.state != queueOpen {
		q.hasGoroutine = false
		return orderedCall{}, false
	}

	return q.calls[0], true
}

// begin removes the first call from a queue, once that call has its turn under token. If begin returns false, the call must not
// run.
func (s *orderedQueues) begin(q *orderedQueue, token uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if q.token != token {
		s.applyMembershipLocked(s.host.ownership.newestMembership())
	}
	if q.state != queueOpen || q.token != token {
		return false
	}

	q.running = true
	q.runningBytes = q.calls[0].size()
	s.pop(q)

	// The call keeps its share of the silo's capacity, since nothing else limits the running ordered calls.
	s.calls++
	s.bytes += q.runningBytes
	s.advance(q)

	return true
}

// finish counts the outcome of the call that has begun, and returns false if none has.
func (s *orderedQueues) finish(q *orderedQueue, err error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.finishLocked(q, err)
}

// finishAndPeek is finish for a call that has succeeded. It returns the next call, or false if none may begin.
func (s *orderedQueues) finishAndPeek(q *orderedQueue) (orderedCall, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.finishLocked(q, nil)
	if q.state != queueOpen {
		return orderedCall{}, false
	}

	return q.calls[0], true
}

func (s *orderedQueues) finishLocked(q *orderedQueue, err error) bool {
	if !q.running {
		return false
	}

	call, _ := err.(*wire.CallError)
	switch {
	case err == nil:
		s.counts.Delivered++
	case call != nil && errors.Is(call.Cause, wire.ErrUnknown):
		s.counts.Unknown++
	default:
		s.counts.Failed++
	}

	s.calls--
	s.bytes -= q.runningBytes
	q.running = false
	q.endedCount++
	s.advance(q)

	return true
}

// dropFirst discards the first call of a queue, which has not begun.
func (s *orderedQueues) dropFirst(q *orderedQueue, reason error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if q.state != queueOpen {
		return
	}

	s.reportLoss(q.id, 1, reason.Error())
	s.pop(q)
	q.endedCount++
	s.advance(q)
}

// advance releases the waiters of a queue that can proceed, and removes the queue if it is empty.
func (s *orderedQueues) advance(q *orderedQueue) {
	if q.state != queueOpen {
		return
	}

	for len(q.waitingOrdered) > 0 && s.hasCapacity(q, q.waitingOrdered[0].call, 1) {
		s.push(q, q.waitingOrdered[0].call)
		q.waitingOrdered[0].release()
		q.waitingOrdered = slices.Delete(q.waitingOrdered, 0, 1)
	}

	for len(q.waitingOrdinary) > 0 && q.waitingOrdinary[0].endedTarget <= q.endedCount {
		q.waitingOrdinary[0].release()
		q.waitingOrdinary = slices.Delete(q.waitingOrdinary, 0, 1)
	}

	if q.pending() == 0 {
		s.remove(q)
	}
}

// remove forgets a queue and its calls.
func (s *orderedQueues) remove(q *orderedQueue) {
	delete(s.byGrain, q.id)
	s.calls -= len(q.calls)
	s.bytes -= q.bytes

	q.state = queueRemoved
	q.calls = nil
	q.bytes = 0
	q.interrupt()
}

// discard removes the queue of a grain, if it has one, because the grain is erased.
func (s *orderedQueues) discard(id wire.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if q := s.byGrain[id]; q != nil {
		s.counts.Undelivered += uint64(len(q.calls))
		s.remove(q)
	}
}

// reportLoss counts and logs calls that were queued, and will never run.
func (s *orderedQueues) reportLoss(id wire.ID, calls int, reason string) {
	if calls > 0 {
		s.counts.Undelivered += uint64(calls)
		s.host.Logger.Warn("ordered calls were dropped", "grain", id.String(), "calls", calls, "reason", reason)
	}
}

func (s *orderedQueues) countRefusal() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.counts.Refused++
}

// addCounts returns counts with the counts of ordered calls added.
func (s *orderedQueues) addCounts(counts wire.OneWayCounts) wire.OneWayCounts {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, q := range s.byGrain {
		if q.state == queueOpen {
			counts.Pending += q.pending()
		}
	}

	counts.Delivered += s.counts.Delivered
	counts.Failed += s.counts.Failed
	counts.Undelivered += s.counts.Undelivered
	counts.Unknown += s.counts.Unknown
	counts.Refused += s.counts.Refused

	return counts
}
