package host

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// scheduler is the turn scheduler of one activation: it decides which calls may run. It owns the turns, the calls that wait for a
// turn, and the phase of deactivation. [commit.Turnstile] is the state machine with the rules. The scheduler adds the mutex and
// the waiting goroutines.
//
// This file covers locking and waiting. scheduler_turns.go covers how a call acquires and releases its turn, scheduler_yield.go how
// a turn is yielded temporarily, and scheduler_end.go how the activation ends.
type scheduler struct {
	mu         sync.Mutex // guards all other fields, and the activation's txnStates
	*busyState            // nil while the activation is idle; lock sets it
	shared     *schedulerShared

	impl      any           // the grain's instance; nil before the first turn
	signals   *endSignals   // nil until a goroutine waits for the activation to end
	lastUsed  time.Duration // when the last turn ended, by Host.now
	keepUntil time.Duration // until when the grain has asked to stay in memory, by Host.now

	phase        phase
	moving       bool // calls are refused only because the grain is leaving this silo
	woundedAtEnd bool // it is ending for another reason, and an older transaction waits for the younger ones here
	killed       bool // the silo has lost the grain, so OnDeactivate is not called
}

// schedulerShared holds what all schedulers of a host need from that host.
type schedulerShared struct {
	// wound asks the coordinator of an attempt to abort it, because an older transaction needs something that it holds (wound-wait).
	wound  func(commit.Attempt)
	faults *faults
}

// busyState is the part of a scheduler that an idle activation does not need. A silo may hold a million idle activations, so
// [scheduler.lock] takes it from a pool, and [scheduler.unlock] puts it back when nothing is left in it.
type busyState struct {
	turnstile   commit.Turnstile
	waiting     map[commit.CallID]*waiter
	turnHolders []commit.CallID  // the calls that have the turn; a nested call follows the one that waits for it
	turns       []*turn          // all turns that have begun and not ended, including those that are yielded
	changed     chan struct{}    // see scheduler.changeSignal; nil while no goroutine waits for it
	yielded     int              // turns and calls that do not have the turn now, but keep the activation from ending
	streams     *wire.Streams    // the open iterators; nil while there are none
	startup     *startup         // nil unless the grain is being activated
	secondary   *secondary       // nil unless a secondary activation (secondary.go) may have newer reminders
	backlog     []commit.CallID  // the durable calls and events that wait for the turn, the oldest first
	primaryOnly []commit.ID      // the most recent transactions that must not use the secondary activation
	youngest    commit.Timestamp // the timestamp of the youngest transaction that a turn has opened or planned here
}

// busyStatePool has empty busyStates that no scheduler uses.
var busyStatePool = sync.Pool{New: func() any { return new(busyState) }}

// waiter is a call that waits for the turn, or for the lock of the grain's transactional state.
type waiter struct {
	granted     bool
	done        chan struct{}      // closed when the call is granted or refused
	survivesEnd bool               // it is a turn that was yielded, or a part of one, so deactivation does not refuse it
	branch      *link.Branch       // the transaction of a new call, or nil
	failure     *activationFailure // set if the call is refused because the grain could not be activated
}

// lock locks mu, and makes sure that the scheduler has a busyState. Methods that only look at an idle scheduler lock mu directly.
func (sched *scheduler) lock() {
	sched.mu.Lock()
	if sched.busyState == nil {
		sched.busyState = busyStatePool.Get().(*busyState)
	}
}

// unlock unlocks mu. It first returns the busyState to the pool, if nothing runs, waits or is locked, and the turnstile
// remembers no attempt (Blank). So the caller must not use the fields of busyState afterwards.
func (sched *scheduler) unlock() {
	if w := sched.busyState; len(w.turns) == 0 && w.turnstile.Blank() && len(w.waiting) == 0 &&
		w.changed == nil && w.yielded == 0 && w.secondary == nil && (w.streams == nil || w.streams.Empty()) {
		sched.busyState = nil
		w.streams = nil
		w.backlog = nil
		w.primaryOnly = nil
		w.youngest = commit.Timestamp{}
		_ = w.turnstile.Warm() // clears the "not activated yet" mark, because the next scheduler to take it may have an activated grain
		busyStatePool.Put(w)
	} else if len(w.waiting) == 0 && w.turnstile.Shrink() { // a grain that transactions have used keeps its busyState
		w.waiting = nil
	}
	sched.mu.Unlock()
}

// unlockAndWound unlocks the scheduler, and then wounds the attempts that [scheduler.signal] has returned.
func (sched *scheduler) unlockAndWound(wounds []commit.Attempt) {
	sched.unlock()
	sched.wound(wounds)
}

// wound tells coordinators that older transactions need what their attempts hold. The scheduler is not locked.
func (sched *scheduler) wound(wounds []commit.Attempt) {
	for _, attempt := range wounds {
		sched.shared.wound(attempt)
	}
}

// signal wakes the calls that the turnstile has granted or refused. It returns the attempts to wound after unlocking.
// The scheduler is locked.
func (sched *scheduler) signal(signals []commit.Signal) (wounds []commit.Attempt) {
	for _, s := range signals {
		switch s.Kind {
		case commit.Wound:
			wounds = append(wounds, s.Attempt)
		case commit.Grant, commit.Refuse:
			if w := sched.waiting[s.Call]; w != nil {
				delete(sched.waiting, s.Call)
				w.granted = s.Kind == commit.Grant
				close(w.done)
			}
		}
	}

	return wounds
}

// addWaiter notes that a call waits. The scheduler is locked.
func (sched *scheduler) addWaiter(call commit.CallID) *waiter {
	w := &waiter{done: make(chan struct{})}
	if sched.waiting == nil {
		sched.waiting = map[commit.CallID]*waiter{}
	}

	sched.waiting[call] = w
	return w
}

// await waits until a call is granted the turn or the lock. If ctx has no deadline and limit is not 0, it waits no longer than
// limit. It returns errRefused, errTooLong or ctx's error if the call has stopped waiting without getting what it waited for.
func (sched *scheduler) await(ctx context.Context, call commit.CallID, w *waiter, limit time.Duration) error {
	var timeout <-chan time.Time
	if _, hasDeadline := ctx.Deadline(); !hasDeadline && limit > 0 {
		t := time.NewTimer(limit)
		defer t.Stop()
		timeout = t.C
	}

	var err error
	select {
	case <-w.done:
	case <-ctx.Done():
		err = ctx.Err()
	case <-timeout:
		err = errTooLong
	}

	if err != nil {
		sched.lock()
		if sched.waiting[call] == w {
			delete(sched.waiting, call)
			wounds := sched.signal(sched.turnstile.Cancel(call))
			sched.unlockAndWound(wounds)
			return err
		}

		sched.unlock() // the call was granted or refused meanwhile
	}

	if !w.granted {
		return errRefused
	}

	return nil
}

// errRefused means that the turnstile has refused a waiting call.
var errRefused = errors.New("refused")

// changeSignal returns a channel that is closed when the holder of the turn changes, when a turn begins to wait for something
// else, or when an attempt's outcome becomes known. The scheduler is locked.
func (sched *scheduler) changeSignal() <-chan struct{} {
	if sched.changed == nil {
		sched.changed = make(chan struct{})
	}
	return sched.changed
}

// notifyChange closes the channel that changeSignal has returned. The scheduler is locked.
func (sched *scheduler) notifyChange() {
	if sched.changed != nil {
		close(sched.changed)
		sched.changed = nil
	}
}

// awaitChange waits for the next change. The scheduler is locked before and after, not in between.
func (sched *scheduler) awaitChange() {
	changed := sched.changeSignal()
	sched.unlock()
	<-changed
	sched.lock()
}

// waitWhile waits while cond is true, and evaluates it again after each change. It returns false if limit passes or ctx ends
// first. The scheduler is locked before and after, not in between.
func (sched *scheduler) waitWhile(ctx context.Context, limit time.Duration, cond func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	for cond() {
		// The attempt is about to wait, so the next transaction that is queued behind it for serial execution may begin.
		link.BranchOf(wire.BlockOf(ctx)).Waits()
		if ctx.Err() != nil {
			return false
		}

		changed := sched.changeSignal()
		sched.unlock()

		select {
		case <-changed:
		case <-ctx.Done():
		}

		sched.lock()
	}

	return true
}
