package host

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file protects the silo from overload. activation.run calls admit before a call waits for its turn, and release when
// it returns. Room means the right to have one call wait or run. All counters are atomic, and nothing here waits: a call
// over a limit is refused with wire.ErrOverloaded. The gate counts the queue of a single grain.

// limits bounds the calls that wait or run at a silo, in number (Config.Calls) and in bytes of arguments (Config.CallBytes).
// So that calls do not all write to one counter, each shard of the table reserves room in batches.
type limits struct {
	calls atomic.Int64 // that wait or run, and the room that shards have reserved
	bytes atomic.Int64
	// startups counts the activations that are under way although their first call has given up.
	startups atomic.Int64
	// How many calls were refused, by the limit that they met.
	atGrain, atHost, tooBig atomic.Uint64
	_                       [64]byte // keeps the counters above off the cache line of the read-only fields below

	config *Config
	faults *faults
}

// limitFactor is what the silo's limits are multiplied by for a call. It is 2 for calls that grains make, so that a running
// turn does not fail because of calls that have not begun.
func (r *request) limitFactor() int64 {
	if r.from != nil || len(r.chain) > 0 || r.by.Kind != "" {
		return 2
	}
	return 1
}

// ignoresCallLimit reports whether a call is never refused for Config.Calls. The first call of an ordered queue has its room there. It
// must run even if the callers that wait for it have taken all other room.
func (r *request) ignoresCallLimit() bool { return r.internal || r.queue != nil }

// checkRoom refuses a call that admit would refuse, before an activation is made for it.
func (l *limits) checkRoom(t *table, to wire.ID, r *request) error {
	// Background work has limits of its own (background.go).
	calls := l.calls.Load()
	if calls < int64(l.config.Calls) || calls < r.limitFactor()*int64(l.config.Calls) ||
		r.ignoresCallLimit() || r.background != nil || l.faults.unbounded.On() {
		return nil
	}
	if s, _ := t.locate(to); s.room.Load() > 0 {
		return nil
	}

	return l.refuseAtSilo(to, r)
}

// admit counts a call of a grain in shard s until release, or refuses it. Background work has room of its own.
func (l *limits) admit(s *shard, to wire.ID, r *request) error {
	if r.background != nil {
		return nil
	}
	if !l.takeRoom(s, r) {
		return l.refuseAtSilo(to, r)
	}

	if r.size > 0 && l.bytes.Add(int64(r.size)) > r.limitFactor()*int64(l.config.CallBytes) && !l.faults.unbounded.On() {
		l.bytes.Add(-int64(r.size))
		l.returnRoom(s)
		l.tooBig.Add(1)
		return overloaded(to, r, fmt.Sprintf("the arguments of calls that wait or run at the silo would measure more than %d bytes (Config.CallBytes)",
			r.limitFactor()*int64(l.config.CallBytes)))
	}

	return nil
}

// release ends what admit began.
func (l *limits) release(s *shard, r *request) {
	if r.background != nil {
		return
	}

	l.returnRoom(s)
	if r.size > 0 {
		l.bytes.Add(-int64(r.size))
	}
}

// detachStartup lets a startup continue without its first call, or cancels it if Config.Calls others already do. Otherwise they
// would pile up without bound while a provider hangs. They take no room from calls, so that active grains keep serving.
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

// takeRoom takes room for one call: from what the shard has reserved, or else from the silo's. It returns false if
// there is none.
func (l *limits) takeRoom(s *shard, r *request) bool {
	for n := s.room.Load(); n > 0; n = s.room.Load() {
		if s.room.CompareAndSwap(n, n-1) {
			return true
		}
	}

	most := r.limitFactor() * int64(l.config.Calls)
	if batch := l.batch(); batch > 1 {
		if l.calls.Add(batch) <= most {
			s.room.Add(batch - 1)
			return true
		}
		l.calls.Add(-batch)
	}

	if l.calls.Add(1) > most && !r.ignoresCallLimit() && !l.faults.unbounded.On() {
		l.calls.Add(-1)
		return false
	}

	return true
}

// returnRoom gives room back to the shard, and a batch to the silo if the shard has more than it needs.
func (l *limits) returnRoom(s *shard) {
	batch := l.batch()
	if batch <= 1 {
		l.calls.Add(-1)
	} else if n := s.room.Add(1); n >= 2*batch && s.room.CompareAndSwap(n, n-batch) {
		l.calls.Add(-batch)
	}
}

// batch is how much room a shard reserves at a time. At most a quarter of Config.Calls is reserved and not in use.
func (l *limits) batch() int64 { return int64(l.config.Calls) / (8 * shards) }

// refuseAtSilo refuses a call because of Config.Calls.
func (l *limits) refuseAtSilo(to wire.ID, r *request) error {
	l.atHost.Add(1)
	return overloaded(to, r, fmt.Sprintf("%d calls wait or run at the silo, the most that may (Config.Calls)", r.limitFactor()*int64(l.config.Calls)))
}

// refuseAtGrain refuses a call because of Config.Queue.
func (l *limits) refuseAtGrain(to wire.ID, r *request) error {
	l.atGrain.Add(1)
	return overloaded(to, r, fmt.Sprintf("%d calls wait for their turn at the grain, the most that may (Config.Queue)", l.config.Queue))
}

func overloaded(to wire.ID, r *request, detail string) error {
	return &wire.CallError{To: to, Method: r.name, Cause: wire.ErrOverloaded, Detail: detail}
}

// errTooLong ends the wait of a call whose context has no deadline.
var errTooLong = fmt.Errorf("%v have passed, which is the limit for a context without a deadline", link.DefaultTimeout)

// maxWait is how long a call whose context has no deadline waits for its turn.
const maxWait = link.DefaultTimeout

// waitingSince is when a call began to wait for its grain's next activation.
type waitingSince struct{ time.Time }

// tooLong says whether more than maxWait has passed since it was first asked.
func (s *waitingSince) tooLong() bool {
	if s.IsZero() {
		s.Time = time.Now()
	}
	return time.Since(s.Time) > maxWait
}
