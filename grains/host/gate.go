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

// gate decides which calls may run at one activation. It owns the turns, the calls that wait for a turn, and the phase of
// deactivation. [commit.Turnstile] has the rules. The gate adds the mutex and the waiting goroutines.
//
// This file covers locking and waiting. gate_turns.go covers how a call acquires and releases its turn, gate_yield.go how a turn
// is yielded temporarily, and gate_end.go how the activation ends.
type gate struct {
	mu         sync.Mutex // guards all other fields, and the activation's txnStates
	*busyState            // nil while the activation is idle; lock sets it
	shared     *gateShared

	impl      any           // the grain's instance; nil before the first turn
	signals   *endSignals   // nil until a goroutine waits for the activation to end
	lastUsed  time.Duration // when the last turn ended, by Host.now
	keepUntil time.Duration // until when the grain has asked to stay in memory, by Host.now

	phase        phase
	moving       bool // calls are refused only because the grain is leaving this silo
	woundedAtEnd bool // it is ending for another reason, and an older transaction waits for the younger ones here
	killed       bool // the silo has lost the grain, so OnDeactivate is not called
}

// gateShared holds what all gates of a host need from that host.
type gateShared struct {
	// wound tells the coordinator of an attempt that an older transaction needs something that the attempt holds.
	wound  func(commit.Attempt)
	faults *faults
}

// busyState is the part of a gate that an idle activation does not need. A silo may hold a million idle activations, so
// [gate.lock] takes it from a pool, and [gate.unlock] puts it back when nothing is left in it.
type busyState struct {
	turnstile   commit.Turnstile
	waiting     map[commit.CallID]*waiter
	turnHolders []commit.CallID  // the calls that have the turn; a nested call follows the one that waits for it
	turns       []*turn          // all turns that have begun and not ended, including those that are yielded
	changed     chan struct{}    // see gate.changeSignal; nil while no goroutine waits for it
	yielded     int              // turns and calls that do not have the turn now, but keep the activation from ending
	streams     *wire.Streams    // the open iterators; nil while there are none
	startup     *startup         // nil unless the grain is being activated
	secondary   *secondary       // nil unless a secondary activation may have newer reminders
	backlog     []commit.CallID  // the durable calls and events that wait for the turn, the oldest first
	primaryOnly []commit.ID      // the most recent transactions that must not use the secondary activation
	youngest    commit.Timestamp // the timestamp of the youngest transaction that a turn has opened or planned here
}

// busyStatePool has empty busyStates that no gate uses.
var busyStatePool = sync.Pool{New: func() any { return new(busyState) }}

// waiter is a call that waits for the turn, or for the lock of the grain's transactional state.
type waiter struct {
	granted     bool
	done        chan struct{}      // closed when the call is granted or refused
	survivesEnd bool               // it is a turn that was yielded, or a part of one, so deactivation does not refuse it
	branch      *link.Branch       // the transaction of a new call, or nil
	failure     *activationFailure // set if the call is refused because the grain could not be activated
}

// lock locks mu, and makes sure that the gate has a busyState. Methods that only look at an idle gate lock mu directly.
func (g *gate) lock() {
	g.mu.Lock()
	if g.busyState == nil {
		g.busyState = busyStatePool.Get().(*busyState)
	}
}

// unlock unlocks mu. It first returns the busyState to the pool, if nothing runs, waits or is locked, and the turnstile
// remembers no attempt (Blank). So the caller must not use the fields of busyState afterwards.
func (g *gate) unlock() {
	if w := g.busyState; len(w.turns) == 0 && w.turnstile.Blank() && len(w.waiting) == 0 &&
		w.changed == nil && w.yielded == 0 && w.secondary == nil && (w.streams == nil || w.streams.Empty()) {
		g.busyState = nil
		w.streams = nil
		w.backlog = nil
		w.primaryOnly = nil
		w.youngest = commit.Timestamp{}
		_ = w.turnstile.Warm() // undoes Cold, because the next gate that takes it from the pool may have an activated grain
		busyStatePool.Put(w)
	} else if len(w.waiting) == 0 && w.turnstile.Shrink() { // a grain that transactions have used keeps its busyState
		w.waiting = nil
	}
	g.mu.Unlock()
}

// unlockAndWound unlocks the gate, and then wounds the attempts that [gate.signal] has returned.
func (g *gate) unlockAndWound(wounds []commit.Attempt) {
	g.unlock()
	g.wound(wounds)
}

// wound tells coordinators that older transactions need what their attempts hold. The gate is not locked.
func (g *gate) wound(wounds []commit.Attempt) {
	for _, attempt := range wounds {
		g.shared.wound(attempt)
	}
}

// signal wakes the calls that the turnstile has granted or refused. It returns the attempts to wound after unlocking.
// The gate is locked.
func (g *gate) signal(signals []commit.Signal) (wounds []commit.Attempt) {
	for _, s := range signals {
		switch s.Kind {
		case commit.Wound:
			wounds = append(wounds, s.Attempt)
		case commit.Grant, commit.Refuse:
			if w := g.waiting[s.Call]; w != nil {
				delete(g.waiting, s.Call)
				w.granted = s.Kind == commit.Grant
				close(w.done)
			}
		}
	}

	return wounds
}

// addWaiter notes that a call waits. The gate is locked.
func (g *gate) addWaiter(call commit.CallID) *waiter {
	w := &waiter{done: make(chan struct{})}
	if g.waiting == nil {
		g.waiting = map[commit.CallID]*waiter{}
	}

	g.waiting[call] = w
	return w
}

// await waits until a call is granted the turn or the lock. If ctx has no deadline and limit is not 0, it waits no longer than
// limit. It returns errRefused, errTooLong or ctx's error if the call has stopped waiting without getting what it waited for.
func (g *gate) await(ctx context.Context, call commit.CallID, w *waiter, limit time.Duration) error {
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
		g.lock()
		if g.waiting[call] == w {
			delete(g.waiting, call)
			wounds := g.signal(g.turnstile.Cancel(call))
			g.unlockAndWound(wounds)
			return err
		}

		g.unlock() // the call was granted or refused meanwhile
	}

	if !w.granted {
		return errRefused
	}

	return nil
}

// errRefused means that the turnstile has refused a waiting call.
var errRefused = errors.New("refused")

// changeSignal returns a channel that is closed when the holder of the turn changes, when a turn begins to wait for something
// else, or when an attempt's outcome becomes known. The gate is locked.
func (g *gate) changeSignal() <-chan struct{} {
	if g.changed == nil {
		g.changed = make(chan struct{})
	}
	return g.changed
}

// notifyChange closes the channel that changeSignal has returned. The gate is locked.
func (g *gate) notifyChange() {
	if g.changed != nil {
		close(g.changed)
		g.changed = nil
	}
}

// awaitChange waits for the next change. The gate is locked before and after, not in between.
func (g *gate) awaitChange() {
	changed := g.changeSignal()
	g.unlock()
	<-changed
	g.lock()
}

// waitWhile waits while cond is true, and evaluates it again after each change. It returns false if limit passes or ctx ends
// first. The gate is locked before and after, not in between.
func (g *gate) waitWhile(ctx context.Context, limit time.Duration, cond func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	for cond() {
		// The attempt is about to wait, so the next transaction that is queued behind it for serial execution may begin.
		link.BranchOf(wire.BlockOf(ctx)).Waits()
		if ctx.Err() != nil {
			return false
		}

		changed := g.changeSignal()
		g.unlock()

		select {
		case <-changed:
		case <-ctx.Done():
		}

		g.lock()
	}

	return true
}
