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

// A stateless worker (wire.KindOptions.Workers) has no slot. Each silo runs it for its own callers, without a grant or
// a lease, and has several activations for each key. A call gets a free activation, or waits for the first that becomes
// free.

// workerPool has the activations of one worker on this silo. The lock of its shard guards it.
type workerPool struct {
	busy  []*activation // run a call each, or are about to
	idle  []*activation // a stack, so that those that are not needed stay idle, and leave memory
	queue []*workerWait
}

// workerWait is a call that waits for an activation.
type workerWait struct {
	ready chan struct{} // closed when at is set
	at    *activation
	// failure is set instead of at if an activation has failed, and the worker has no other.
	failure *activationFailure
}

// isWorker says whether the activation is that of a stateless worker.
func (a *activation) isWorker() bool { return a.kind.Workers > 0 }

// isWorker says whether a grain is a stateless worker.
func (h *Host) isWorker(id wire.ID) bool {
	k := h.Kinds[id.Kind()].Grain()
	return k != nil && k.Workers > 0
}

// tryWorker is try for a worker. It never returns errEnded.
func (h *Host) tryWorker(ctx context.Context, to wire.ID, kind *wire.GrainKind, r *request) (a *activation, v verdict, err error) {
	if crowded := h.limits.checkRoom(&h.table, to, r); crowded != nil {
		return nil, notRun, crowded
	}

	for {
		if over, v, err := h.prepareCall(ctx, to, kind, r); over {
			return nil, v, err
		}

		a, err = h.acquireWorker(ctx, to, kind, r)
		if failure, ok := err.(*activationFailure); ok {
			return nil, ran, failure.result(r)
		}
		if err != nil {
			return nil, notRun, err
		}

		func() {
			defer func() { h.releaseWorkerAfter(a, err) }()
			v, err = notRun, h.refuseIfStopping(to, r)
			if err == nil { // it may have waited
				v, err = a.run(ctx, r)
			}
		}()

		if v != notRun || err != errEnded {
			return a, v, err
		}
		if ctx.Err() != nil {
			return a, notRun, wire.Ended(ctx, to, r.name)
		}
	}
}

// acquireWorker returns an activation that no other call uses until releaseWorker.
func (h *Host) acquireWorker(ctx context.Context, to wire.ID, kind *wire.GrainKind, r *request) (*activation, error) {
	s, _ := h.table.locate(to)
	s.mu.Lock()
	c := s.pool(to)

	// isAwaitedBy locks gates, which must not happen under the shard's lock. The pool may be another one afterwards.
	if len(c.busy) >= kind.Workers && r.comesBack(to) {
		busy := slices.Clone(c.busy)
		s.mu.Unlock()
		if r.isAwaitedBy(busy) { // they could all wait for such calls
			return nil, &wire.CallError{To: to, Method: r.name, Cause: wire.ErrCycle,
				Detail: fmt.Sprintf("its %d activations on this silo are in use, and one of them waits for this call", kind.Workers)}
		}

		s.mu.Lock()
		c = s.pool(to)
	}

	if len(c.busy) < kind.Workers {
		defer s.mu.Unlock()
		return h.assignWorker(s, c, to, kind), nil
	}

	if len(c.queue) >= h.Queue && !h.faults.unbounded.On() {
		s.mu.Unlock()
		return nil, h.limits.refuseAtGrain(to, r)
	}

	e := &workerWait{ready: make(chan struct{})}
	c.queue = append(c.queue, e)
	s.mu.Unlock()

	err := h.limits.admit(s, to, r) // a call that waits counts like one that runs
	if err == nil {
		err = h.awaitWorker(ctx, to, r, e)
		h.limits.release(s, r)
	}

	if err == nil && e.failure != nil {
		return nil, e.failure
	}
	if err == nil {
		return e.at, nil
	}

	s.mu.Lock()
	i := slices.Index(c.queue, e)
	if i >= 0 {
		c.queue = slices.Delete(c.queue, i, i+1)
	}
	s.mu.Unlock()

	if i < 0 && e.at != nil { // it has got one meanwhile
		h.releaseWorker(e.at)
	}

	return nil, err
}

// awaitWorker waits until there is an activation for e. If ctx has no deadline, it waits for maxWait.
func (h *Host) awaitWorker(ctx context.Context, to wire.ID, r *request, e *workerWait) error {
	h.counts.waiting.Add(1)
	defer h.counts.waiting.Add(-1)

	if r.admitted != nil {
		r.admitted()
		r.admitted = nil
	}

	var late <-chan time.Time
	if _, bounded := ctx.Deadline(); !bounded {
		t := time.NewTimer(maxWait)
		defer t.Stop()
		late = t.C
	}

	why := errTooLong
	select {
	case <-e.ready:
		return nil
	case <-ctx.Done():
		why = ctx.Err()
	case <-late:
	}

	h.counts.expired.Add(1)
	return &wire.CallError{To: to, Method: r.name, Cause: wire.ErrNotExecuted, Detail: wire.NoTurn + why.Error(), Ended: wire.EndOf(ctx)}
}

// pool returns the pool of a worker, which it makes if there is none. mu is held.
func (s *shard) pool(of wire.ID) *workerPool {
	c := s.pools[of]
	if c == nil {
		if s.pools == nil {
			s.pools = map[wire.ID]*workerPool{}
		}
		c = &workerPool{}
		s.pools[of] = c
	}

	return c
}

// assignWorker takes an idle activation, or makes one. s.mu is held.
func (h *Host) assignWorker(s *shard, c *workerPool, of wire.ID, kind *wire.GrainKind) *activation {
	var a *activation
	if n := len(c.idle); n > 0 {
		a = c.idle[n-1]
		c.idle[n-1] = nil
		c.idle = c.idle[:n-1]
	} else {
		_, hash := h.table.locate(of)
		a = newActivation(h, shardOf(hash), of, kind, view.Grant{})
		s.put(h.table.workerHash(a), a)
	}

	c.busy = append(c.busy, a)
	return a
}

// releaseWorkerAfter is releaseWorker after a call that has ended with err. If the call has given up on a startup, the activation stays
// busy until that has ended, so that other calls do not wait behind it.
func (h *Host) releaseWorkerAfter(a *activation, err error) {
	var started <-chan struct{}
	if err != nil {
		started = a.gate.startupDone()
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
	id := failure.at.id()
	s, _ := h.table.locate(id)

	var all []*activation
	s.mu.Lock()
	if c := s.pools[id]; c != nil {
		all = slices.Concat(c.busy, c.idle)
	}
	s.mu.Unlock()

	if slices.ContainsFunc(all, func(a *activation) bool { return a.gate.isActivated() }) {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.pools[id]; c != nil {
		for _, e := range c.queue {
			e.failure = failure
			close(e.ready)
		}
		c.queue = nil
	}
}

// releaseWorker gives an activation back. The call that has waited the longest gets it.
func (h *Host) releaseWorker(a *activation) {
	s, _ := h.table.locate(a.id())
	s.mu.Lock()
	defer s.mu.Unlock()

	c := s.pool(a.id())
	c.busy = without(c.busy, a)
	if int(a.index) < len(s.list) && s.list[a.index] == a { // it was not removed meanwhile
		c.idle = append(c.idle, a)
	}

	if len(c.queue) > 0 {
		e := c.queue[0]
		c.queue[0] = nil
		c.queue = c.queue[1:]
		e.at = h.assignWorker(s, c, a.id(), a.kind)
		close(e.ready)
	}

	s.dropIfEmpty(a.id(), c)
}

// dropIfEmpty forgets a pool without activations and calls. mu is held.
func (s *shard) dropIfEmpty(of wire.ID, c *workerPool) {
	if len(c.busy)+len(c.idle)+len(c.queue) == 0 {
		delete(s.pools, of)
	}
}

// comesBack says whether a turn of a grain of that name, here or elsewhere, waits for the call.
func (r *request) comesBack(to wire.ID) bool {
	for range r.awaiting(to) {
		return true
	}
	return false
}

// isAwaitedBy says whether one of the activations waits for the call.
func (r *request) isAwaitedBy(all []*activation) bool {
	for call := range r.awaiting(all[0].id()) {
		for _, a := range all {
			if a.gate.hasTurn(call) {
				return true
			}
		}
	}

	return false
}

// awaiting yields the turns of grains with that id that wait for the call.
func (r *request) awaiting(of wire.ID) func(yield func(commit.CallID) bool) {
	return func(yield func(commit.CallID) bool) {
		if r.from == nil && len(r.chain) == 0 {
			return
		}

		t := turn{from: r.from, chain: r.chain, in: r.in}
		for l := range t.waiters(r.in) {
			if l.Grain == of && !yield(l.Call) {
				return
			}
		}
	}
}

// participant names the activation in a block's record. Each activation of a worker has a name of its own, so that what
// a block did at one does not replace what it did at another.
func (a *activation) participant(number uint64) wire.ID {
	if !a.isWorker() {
		return a.id()
	}
	return wire.NewID(a.id().Kind(), fmt.Sprintf("%s (worker %d)", a.id().Key(), number))
}
