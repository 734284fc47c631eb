package host

import (
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file covers how a [scheduler] shuts down. activation.stop calls the grain's hooks between the steps. Two things must happen,
// in either order: the last turn ends (checkDrained), and one goroutine claims the deactivation (claim). Only that goroutine
// deactivates the grain. The phases (scheduler_phase.go) are:
//
//	serving        calls are admitted
//	refusing       new and waiting calls are refused; running turns continue
//	empty          no turn is left, and no goroutine has claimed the deactivation
//	stopping       the deactivation is claimed, and turns are left
//	deactivating   the deactivation is claimed, and no turn is left
//	terminated     another activation may replace this one
//
// Fencing is independent of these phases: it keeps the turns from having effects, but does not wait for them to end.

// endSignals lets goroutines wait for the steps of a deactivation.
type endSignals struct {
	refusing   chan struct{} // closed when it refuses calls
	drained    chan struct{} // closed when it refuses calls and no turn is left
	terminated chan struct{} // closed when another activation may replace it

	// These two fields are for a slot that is about to move (winddown.go).
	waits            map[chan struct{}]*turn // see leaveSignal
	refusesIterators bool
}

// endSignals returns the signals, which are created on first use. mu is held.
func (sched *scheduler) endSignals() *endSignals {
	if sched.signals == nil {
		sched.signals = &endSignals{refusing: make(chan struct{}), drained: make(chan struct{}), terminated: make(chan struct{})}
		if sched.phase != serving {
			close(sched.signals.refusing)
		}
		if !sched.phase.hasTurns() {
			close(sched.signals.drained)
		}
		if sched.phase == terminated {
			close(sched.signals.terminated)
		}
	}

	return sched.signals
}

// terminated returns a channel that is closed when another activation may replace this one.
func (sched *scheduler) terminated() <-chan struct{} {
	sched.mu.Lock()
	defer sched.mu.Unlock()
	return sched.endSignals().terminated
}

// refuseCalls refuses the waiting calls, and all future calls. Turns that are running or yielded continue. It returns the attempts
// to wound (abort) after unlocking. The scheduler is locked.
func (sched *scheduler) refuseCalls() (wounds []commit.Attempt) {
	sched.moving = false
	if sched.phase == serving {
		sched.phase.advanceTo(refusing)
		if sched.signals != nil {
			close(sched.signals.refusing)
			sched.signals.notify(nil)
		}
	}

	if !sched.shared.faults.keepWaiters.On() {
		for call, w := range sched.waiting {
			if !w.survivesEnd {
				delete(sched.waiting, call)
				// This grants nothing: new calls are refused, and turns that were yielded wait for the running turns.
				wounds = append(wounds, sched.signal(sched.turnstile.Cancel(call))...)
				close(w.done)
			}
		}
	}

	sched.checkDrained()
	return wounds
}

// checkDrained advances the phase if the scheduler refuses calls and its last turn has ended. The scheduler is locked.
func (sched *scheduler) checkDrained() {
	if sched.phase == serving || !sched.phase.hasTurns() || sched.yielded > 0 || sched.turnstile.Running() {
		return
	}

	if sched.phase.isClaimed() {
		sched.phase.advanceTo(deactivating)
	} else {
		sched.phase.advanceTo(empty)
	}

	if sched.signals != nil {
		close(sched.signals.drained)
	}
}

// close is refuseCalls for a scheduler that is not locked. It returns false if the scheduler was already refusing calls.
func (sched *scheduler) close() (wasServing bool) {
	sched.lock()
	wasServing = sched.phase == serving
	sched.unlockAndWound(sched.refuseCalls())
	return wasServing
}

// kill is refuseCalls for a grain whose OnDeactivate must not be called. The scheduler is locked.
func (sched *scheduler) kill() (wounds []commit.Attempt) {
	sched.killed = true
	return sched.refuseCalls()
}

// beginStop refuses calls, and reports whether the caller is the first to stop the activation. The first caller deactivates the
// grain when ready is closed. For later callers, ready is closed when the activation has terminated. ready is nil if there is
// nothing to wait for. moves is true if the grain is leaving this silo.
func (sched *scheduler) beginStop(moves bool) (first bool, ready <-chan struct{}) {
	sched.lock()

	// The scheduler counts as moving only if nothing else has begun to end it. refuseCalls clears the flag.
	moving := moves && (sched.phase == serving || sched.moving)
	wounds := sched.refuseCalls()
	sched.moving = moving

	if moves {
		sched.cancelStartupSoon()
	}

	first = sched.claim()
	streams := sched.streams
	if !first {
		ready = sched.endSignals().terminated
	} else if sched.phase.hasTurns() { // millions of idle activations may end, and need no channel
		ready = sched.endSignals().drained
	}

	sched.unlockAndWound(wounds)
	if streams != nil {
		streams.Leave() // ends the iterators that are waiting, or that no call is waiting for
	}

	return first, ready
}

// claim reports whether the caller is responsible for completing the deactivation. The scheduler must be refusing calls. mu is held.
func (sched *scheduler) claim() bool {
	if sched.phase.isClaimed() {
		return false
	}

	if sched.phase.hasTurns() {
		sched.phase.advanceTo(stopping)
	} else {
		sched.phase.advanceTo(deactivating)
	}

	return true
}

// markTerminated notes that another activation may take the place of this one.
func (sched *scheduler) markTerminated() {
	sched.mu.Lock()
	defer sched.mu.Unlock()

	sched.phase.advanceTo(terminated)
	if sched.signals != nil {
		close(sched.signals.terminated)
	}
}

// endIfIdle starts to refuse calls if no turn has ended after since, nothing is running, waiting or locked, and the grain has not
// asked to stay. It reports whether it did so.
func (sched *scheduler) endIfIdle(since, now time.Duration) bool {
	sched.lock()
	defer sched.unlock()

	if sched.phase != serving || sched.yielded > 0 || sched.lastUsed > since || sched.keepUntil > now || !sched.turnstile.Idle() || sched.hasOpenIterators() {
		return false
	}

	_ = sched.refuseCalls() // no call is waiting
	return true
}

// endIfUnused starts to refuse calls if the grain was never activated and nothing is running or waiting. It reports whether it
// did so.
func (sched *scheduler) endIfUnused() bool {
	sched.lock()
	defer sched.unlock()

	if sched.phase != serving || sched.impl != nil || len(sched.turns) > 0 || !sched.turnstile.Idle() {
		return false
	}

	_ = sched.refuseCalls() // no call is waiting
	return true
}

// keepAlive keeps an idle grain in memory for d from now. A d of zero cancels an earlier request.
func (sched *scheduler) keepAlive(now, d time.Duration) {
	sched.mu.Lock()
	defer sched.mu.Unlock()

	sched.keepUntil = 0
	if d > 0 {
		sched.keepUntil = now + min(d, math.MaxInt64-now)
	}
}

// idleFor returns how long the activation has been idle. It is negative if the activation is busy, is ending, or has asked to
// stay.
func (sched *scheduler) idleFor(now time.Duration) time.Duration {
	sched.mu.Lock()
	defer sched.mu.Unlock()

	if sched.phase != serving || sched.keepUntil > now || sched.busyState != nil && (sched.yielded > 0 || !sched.turnstile.Idle() || sched.hasOpenIterators()) {
		return -1
	}

	return now - sched.lastUsed
}

// unusedFor is idleFor, except that timer ticks do not count as busy. Nor does a call, until it has the turn.
func (sched *scheduler) unusedFor(now time.Duration) time.Duration {
	sched.mu.Lock()
	defer sched.mu.Unlock()

	if sched.phase != serving || sched.keepUntil > now ||
		sched.busyState != nil && (sched.hasOpenIterators() || slices.ContainsFunc(sched.turns, (*turn).resetsIdleTime)) {
		return -1
	}

	return now - sched.lastUsed
}

// resetsIdleTime reports whether the turn resets the grain's idle time.
func (t *turn) resetsIdleTime() bool { return t.traits&housekeeping == 0 }

// isQuiescent reports whether no turn is in progress, no call waits, and no iterator is open.
func (sched *scheduler) isQuiescent() bool {
	sched.lock()
	defer sched.unlock()
	return len(sched.turns) == 0 && sched.turnstile.Queued() == 0 && !sched.hasOpenIterators()
}

// fence makes sure that nothing that the activation does from now on has an effect.
func (sched *scheduler) fence(reason error) {
	sched.markKilled()
	sched.fenceTurns(reason)
}

// markKilled fences all work that runs without a turn, and lets the activation end without its hooks.
func (sched *scheduler) markKilled() {
	sched.mu.Lock()
	defer sched.mu.Unlock()
	sched.killed = true
}

// fenceTurns calls [turn.fence] for all turns, including those of the secondary activation.
func (sched *scheduler) fenceTurns(reason error) {
	sched.lock()
	turns := slices.Clone(sched.turns)
	secondaryAct := sched.secondary
	sched.unlock()

	if secondaryAct != nil {
		secondaryAct.scheduler.fenceTurns(reason)
	}

	for _, t := range turns {
		_ = t.fence(reason)
	}
}

// isFenced reports whether the silo has lost the grain, or a fenced turn is still in progress. A turn may learn of the loss
// before the activation does.
func (sched *scheduler) isFenced() bool {
	sched.lock()
	defer sched.unlock()
	return sched.killed || slices.ContainsFunc(sched.turns, func(t *turn) bool { return t.fenceError() != nil })
}

// isActivated reports whether the grain has an instance.
func (sched *scheduler) isActivated() bool {
	sched.mu.Lock()
	defer sched.mu.Unlock()
	return sched.impl != nil
}

// hasOnDeactivate reports whether the grain's OnDeactivate is to be called.
func (sched *scheduler) hasOnDeactivate() bool {
	sched.mu.Lock()
	defer sched.mu.Unlock()
	_, hasHook := sched.impl.(onDeactivator)
	return hasHook && !sched.killed
}

func (sched *scheduler) isKilled() bool {
	sched.mu.Lock()
	defer sched.mu.Unlock()
	return sched.killed
}

// isStopping reports whether a goroutine has already claimed the deactivation.
func (sched *scheduler) isStopping() bool {
	sched.lock()
	defer sched.unlock()
	return sched.phase.isClaimed()
}

// isPresent reports whether the activation has not terminated yet.
func (sched *scheduler) isPresent() bool {
	sched.mu.Lock()
	defer sched.mu.Unlock()
	return sched.phase != terminated
}
