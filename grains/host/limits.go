package host

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file protects the silo from overload. activation.run calls admit before a call waits for its turn, and release when the
// call returns. Each waiting or running call takes one unit of capacity. All counters are atomic, and nothing here blocks: a call
// over a limit is refused with wire.ErrOverloaded. The scheduler counts the queue of a single grain.

// limits bounds the calls that wait or run at a silo, in number (Config.Calls) and in bytes of arguments (Config.CallBytes). So
// that calls do not all write to one counter, each shard of the table reserves capacity in batches.
type limits struct {
	calls atomic.Int64 // the waiting and running calls, plus the capacity that shards have reserved
	bytes atomic.Int64
	// startups counts the activations that are in progress although their first call has given up.
	startups atomic.Int64
	// The numbers of refused calls, by the limit that they hit.
	refusedAtGrain, refusedAtSilo, refusedForBytes atomic.Uint64
	_                                              [64]byte // keeps the counters above off the cache line of the read-only fields below

	config *Config
	faults *faults
}

// limitFactor returns the factor by which the silo's limits are multiplied for a call. It is 2 for calls that grains make, so
// that a running turn does not fail because of calls that have not begun.
func (r *request) limitFactor() int64 {
	if r.callerTurn != nil || len(r.chain) > 0 || r.callerGrant.Kind != "" {
		return 2
	}
	return 1
}

// ignoresCallLimit reports whether a call is exempt from Config.Calls. The first call of an ordered queue is already counted in
// that queue. It must run even if the callers that wait for it have used up all other capacity.
func (r *request) ignoresCallLimit() bool { return r.internal || r.queue != nil }

// checkCapacity refuses a call that admit would refuse, before an activation is created for it.
func (l *limits) checkCapacity(t *table, target wire.ID, r *request) error {
	// Background work has limits of its own (background.go).
	calls := l.calls.Load()
	if calls < int64(l.config.Calls) || calls < r.limitFactor()*int64(l.config.Calls) ||
		r.ignoresCallLimit() || r.background != nil || l.faults.unbounded.On() {
		return nil
	}
	if s, _ := t.locate(target); s.reservedCalls.Load() > 0 {
		return nil
	}

	return l.refuseAtSilo(target, r)
}

// admit counts a call of a grain in shard s until release, or refuses it. Background work has limits of its own.
func (l *limits) admit(s *shard, target wire.ID, r *request) error {
	if r.background != nil {
		return nil
	}
	if !l.takeCapacity(s, r) {
		return l.refuseAtSilo(target, r)
	}

	if r.size > 0 && l.bytes.Add(int64(r.size)) > r.limitFactor()*int64(l.config.CallBytes) && !l.faults.unbounded.On() {
		l.bytes.Add(-int64(r.size))
		l.returnCapacity(s)
		l.refusedForBytes.Add(1)
		return overloadError(target, r, fmt.Sprintf("the arguments of calls that wait or run at the silo would take more than %d bytes (Config.CallBytes)",
			r.limitFactor()*int64(l.config.CallBytes)))
	}

	return nil
}

// release undoes admit.
func (l *limits) release(s *shard, r *request) {
	if r.background != nil {
		return
	}

	l.returnCapacity(s)
	if r.size > 0 {
		l.bytes.Add(-int64(r.size))
	}
}

// detachStartup lets a startup (the activation of a grain, see startup.go) continue after its first call has given up, or cancels
// it if Config.Calls startups are already detached. Otherwise they would pile up without bound while a provider hangs. They use
// none of the capacity for calls, so that active grains keep serving.
func (l *limits) detachStartup(s *startup) {
	if l.startups.Add(1) > int64(l.config.Calls) {
		l.startups.Add(-1)
		s.cancel(errEnded)
		return
	}

	go func() {
		<-s.done
		l.startups.Add(-1)
	}()
}

// takeCapacity takes capacity for one call: from the shard's reserve, or else from the silo's total. It returns false if there is
// none left.
func (l *limits) takeCapacity(s *shard, r *request) bool {
	for n := s.reservedCalls.Load(); n > 0; n = s.reservedCalls.Load() {
		if s.reservedCalls.CompareAndSwap(n, n-1) {
			return true
		}
	}

	limit := r.limitFactor() * int64(l.config.Calls)
	if batch := l.batchSize(); batch > 1 {
		if l.calls.Add(batch) <= limit {
			s.reservedCalls.Add(batch - 1)
			return true
		}
		l.calls.Add(-batch)
	}

	if l.calls.Add(1) > limit && !r.ignoresCallLimit() && !l.faults.unbounded.On() {
		l.calls.Add(-1)
		return false
	}

	return true
}

// returnCapacity returns one call's capacity to the shard, and a batch to the silo if the shard has more than it needs.
func (l *limits) returnCapacity(s *shard) {
	batch := l.batchSize()
	if batch <= 1 {
		l.calls.Add(-1)
	} else if n := s.reservedCalls.Add(1); n >= 2*batch && s.reservedCalls.CompareAndSwap(n, n-batch) {
		l.calls.Add(-batch)
	}
}

// batchSize returns how much capacity a shard reserves at a time. At most a quarter of Config.Calls is reserved and not in use.
func (l *limits) batchSize() int64 { return int64(l.config.Calls) / (8 * shards) }

// refuseAtSilo refuses a call because of Config.Calls.
func (l *limits) refuseAtSilo(target wire.ID, r *request) error {
	l.refusedAtSilo.Add(1)
	return overloadError(target, r, fmt.Sprintf("%d calls wait or run at the silo, which is the limit (Config.Calls)", r.limitFactor()*int64(l.config.Calls)))
}

// refuseAtGrain refuses a call because of Config.Queue.
func (l *limits) refuseAtGrain(target wire.ID, r *request) error {
	l.refusedAtGrain.Add(1)
	return overloadError(target, r, fmt.Sprintf("%d calls wait for their turn at the grain, which is the limit (Config.Queue)", l.config.Queue))
}

func overloadError(target wire.ID, r *request, detail string) error {
	return &wire.CallError{To: target, Method: r.name, Cause: wire.ErrOverloaded, Detail: detail}
}

// errTooLong ends the wait of a call whose context has no deadline.
var errTooLong = fmt.Errorf("%v have passed, which is the limit for a context without a deadline", link.DefaultTimeout)

// maxWait is how long a call whose context has no deadline waits for its turn.
const maxWait = link.DefaultTimeout

// waitingSince is when a call began to wait for its grain's next activation.
type waitingSince struct{ time.Time }

// tooLong reports whether more than maxWait has passed since tooLong was first called.
func (s *waitingSince) tooLong() bool {
	if s.IsZero() {
		s.Time = time.Now()
	}
	return time.Since(s.Time) > maxWait
}
