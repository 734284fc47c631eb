package host

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A stateless worker (wire.KindOptions.Workers) has no slot. Each silo runs it for its own callers, without a fencing token or a
// lease, and has several activations for each key. A call gets a free activation, or waits for the first that becomes free.

// workerPool has the activations of one worker on this silo. The lock of its shard guards it.
type workerPool struct {
	busy  []*activation // each runs a call, or is about to
	idle  []*activation // a stack, so that surplus activations stay idle and are deactivated
	queue []*workerWait
}

// workerWait is a call that waits for an activation.
type workerWait struct {
	ready      chan struct{} // closed when activation or failure is set
	activation *activation
	// failure is set instead of activation if an activation has failed, and the worker has no other.
	failure *activationFailure
}

// isWorker reports whether the activation is that of a stateless worker.
func (a *activation) isWorker() bool { return a.kind.Workers > 0 }

// isWorker reports whether a grain is a stateless worker.
func (h *Host) isWorker(id wire.ID) bool {
	k := h.Kinds[id.Kind()].Grain()
	return k != nil && k.Workers > 0
}

// tryWorker is tryCall for a worker. It never returns errEnded.
func (h *Host) tryWorker(ctx context.Context, target wire.ID, kind *wire.GrainKind, r *request) (a *activation, v callOutcome, err error) {
	if overload := h.limits.checkCapacity(&h.table, target, r); overload != nil {
		return nil, notRun, overload
	}

	for {
		if skip, v, err := h.prepareCall(ctx, target, kind, r); skip {
			return nil, v, err
		}

		a, err = h.acquireWorker(ctx, target, kind, r)
		if failure, ok := err.(*activationFailure); ok {
			return nil, ran, failure.result(r)
		}
		if err != nil {
			return nil, notRun, err
		}

		func() {
			defer func() { h.releaseWorkerAfter(a, err) }()
			v, err = notRun, h.refuseIfStopping(target, r)
			if err == nil { // checked again, because the call may have waited for the activation
				v, err = a.run(ctx, r)
			}
		}()

		if v != notRun || err != errEnded {
			return a, v, err
		}
		if ctx.Err() != nil {
			return a, notRun, wire.Ended(ctx, target, r.name)
		}
	}
}

// acquireWorker returns an activation that no other call uses until releaseWorker.
func (h *Host) acquireWorker(ctx context.Context, target wire.ID, kind *wire.GrainKind, r *request) (*activation, error) {
	s, _ := h.table.locate(target)
	s.mu.Lock()
	pool := s.pool(target)

	// isAwaitedBy locks schedulers, which must not happen under the shard's lock. The pool may have been replaced afterwards.
	if len(pool.busy) >= kind.Workers && r.isReentering(target) {
		busy := slices.Clone(pool.busy)
		s.mu.Unlock()
		if r.isAwaitedBy(busy) { // all activations could be waiting for such calls, and deadlock
			return nil, &wire.CallError{To: target, Method: r.name, Cause: wire.ErrCycle,
				Detail: fmt.Sprintf("its %d activations on this silo are in use, and one of them waits for this call", kind.Workers)}
		}

		s.mu.Lock()
		pool = s.pool(target)
	}

	if len(pool.busy) < kind.Workers {
		defer s.mu.Unlock()
		return h.assignWorker(s, pool, target, kind), nil
	}

	if len(pool.queue) >= h.Queue && !h.faults.unbounded.On() {
		s.mu.Unlock()
		return nil, h.limits.refuseAtGrain(target, r)
	}

	waiter := &workerWait{ready: make(chan struct{})}
	pool.queue = append(pool.queue, waiter)
	s.mu.Unlock()

	err := h.limits.admit(s, target, r) // a call that waits counts like one that runs
	if err == nil {
		err = h.awaitWorker(ctx, target, r, waiter)
		h.limits.release(s, r)
	}

	if err == nil && waiter.failure != nil {
		return nil, waiter.failure
	}
	if err == nil {
		return waiter.activation, nil
	}

	s.mu.Lock()
	i := slices.Index(pool.queue, waiter)
	if i >= 0 {
		pool.queue = slices.Delete(pool.queue, i, i+1)
	}
	s.mu.Unlock()

	if i < 0 && waiter.activation != nil { // the call has been given an activation meanwhile
		h.releaseWorker(waiter.activation)
	}

	return nil, err
}

// awaitWorker waits until there is an activation for the waiter. If ctx has no deadline, it waits for maxWait.
func (h *Host) awaitWorker(ctx context.Context, target wire.ID, r *request, waiter *workerWait) error {
	h.counts.waiting.Add(1)
	defer h.counts.waiting.Add(-1)

	if r.onAdmitted != nil {
		r.onAdmitted()
		r.onAdmitted = nil
	}

	var timeout <-chan time.Time
	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		t := time.NewTimer(maxWait)
		defer t.Stop()
		timeout = t.C
	}

	reason := errTooLong
	select {
	case <-waiter.ready:
		return nil
	case <-ctx.Done():
		reason = ctx.Err()
	case <-timeout:
	}

	h.counts.expired.Add(1)
	return &wire.CallError{To: target, Method: r.name, Cause: wire.ErrNotExecuted, Detail: wire.NoTurn + reason.Error(), Ended: wire.EndOf(ctx)}
}

// pool returns the pool of a worker, and creates it if there is none. mu is held.
func (s *shard) pool(id wire.ID) *workerPool {
	c := s.pools[id]
	if c == nil {
		if s.pools == nil {
			s.pools = map[wire.ID]*workerPool{}
		}
		c = &workerPool{}
		s.pools[id] = c
	}

	return c
}

// assignWorker takes an idle activation, or creates one. s.mu is held.
func (h *Host) assignWorker(s *shard, pool *workerPool, id wire.ID, kind *wire.GrainKind) *activation {
	var a *activation
	if n := len(pool.idle); n > 0 {
		a = pool.idle[n-1]
		pool.idle[n-1] = nil
		pool.idle = pool.idle[:n-1]
	} else {
		_, hash := h.table.locate(id)
		a = newActivation(h, shardOf(hash), id, kind, view.Grant{})
		s.put(h.table.workerHash(a), a)
	}

	pool.busy = append(pool.busy, a)
	return a
}

// releaseWorkerAfter is releaseWorker after a call that has ended with err. If the call has stopped waiting for the activation to
// start (startup.go), the activation stays busy until the startup has ended, so that other calls do not wait behind it.
func (h *Host) releaseWorkerAfter(a *activation, err error) {
	var started <-chan struct{}
	if err != nil {
		started = a.scheduler.startupDone()
	}
	if started == nil {
		h.releaseWorker(a)
		return
	}

	go func() {
		<-started
		h.releaseWorker(a)
	}()
}

// failWorkerQueue fails the calls that wait for a worker, unless it has another activation that can serve them.
func (h *Host) failWorkerQueue(failure *activationFailure) {
	id := failure.activation.id()
	s, _ := h.table.locate(id)

	var activations []*activation
	s.mu.Lock()
	if pool := s.pools[id]; pool != nil {
		activations = slices.Concat(pool.busy, pool.idle)
	}
	s.mu.Unlock()

	if slices.ContainsFunc(activations, func(a *activation) bool { return a.scheduler.isActivated() }) {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if pool := s.pools[id]; pool != nil {
		for _, waiter := range pool.queue {
			waiter.failure = failure
			close(waiter.ready)
		}
		pool.queue = nil
	}
}

// releaseWorker gives an activation back. The call that has waited the longest gets it.
func (h *Host) releaseWorker(a *activation) {
	s, _ := h.table.locate(a.id())
	s.mu.Lock()
	defer s.mu.Unlock()

	pool := s.pool(a.id())
	pool.busy = without(pool.busy, a)
	if int(a.index) < len(s.list) && s.list[a.index] == a { // it was not removed meanwhile
		pool.idle = append(pool.idle, a)
	}

	if len(pool.queue) > 0 {
		waiter := pool.queue[0]
		pool.queue[0] = nil
		pool.queue = pool.queue[1:]
		waiter.activation = h.assignWorker(s, pool, a.id(), a.kind)
		close(waiter.ready)
	}

	s.dropIfEmpty(a.id(), pool)
}

// dropIfEmpty forgets a pool without activations and calls. mu is held.
func (s *shard) dropIfEmpty(id wire.ID, pool *workerPool) {
	if len(pool.busy)+len(pool.idle)+len(pool.queue) == 0 {
		delete(s.pools, id)
	}
}

// isReentering reports whether a turn of a grain with that id, here or on another silo, waits for the call.
func (r *request) isReentering(target wire.ID) bool {
	for range r.waitingCalls(target) {
		return true
	}
	return false
}

// isAwaitedBy reports whether one of the activations waits for the call.
func (r *request) isAwaitedBy(activations []*activation) bool {
	for call := range r.waitingCalls(activations[0].id()) {
		for _, a := range activations {
			if a.scheduler.hasTurn(call) {
				return true
			}
		}
	}

	return false
}

// waitingCalls yields the turns of grains with that id that wait for the call.
func (r *request) waitingCalls(id wire.ID) func(yield func(commit.CallID) bool) {
	return func(yield func(commit.CallID) bool) {
		if r.callerTurn == nil && len(r.chain) == 0 {
			return
		}

		t := turn{callerTurn: r.callerTurn, chain: r.chain, branch: r.branch}
		for l := range t.waiters(r.branch) {
			if l.Grain == id && !yield(l.Call) {
				return
			}
		}
	}
}

// participant returns the id of the activation in a transaction's record. Each activation of a worker has an id of its own, so
// that the record of a transaction at one activation does not replace its record at another.
func (a *activation) participant(number uint64) wire.ID {
	if !a.isWorker() {
		return a.id()
	}
	return wire.NewID(a.id().Kind(), fmt.Sprintf("%s (worker %d)", a.id().Key(), number))
}
