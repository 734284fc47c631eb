package host

import (
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file covers how a [gate] shuts down. activation.stop calls the grain's hooks between the steps. Two things must happen, in
// either order: the last turn ends (checkDrained), and one goroutine claims the deactivation (claim). Only that goroutine
// deactivates the grain. The phases (gate_phase.go) are:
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

	// These two fields are for a draining slot (winddown.go).
	waits            map[chan struct{}]*turn // see leaveSignal
	refusesIterators bool
}

// endSignals returns the signals, which are created on first use. mu is held.
func (g *gate) endSignals() *endSignals {
	if g.signals == nil {
		g.signals = &endSignals{refusing: make(chan struct{}), drained: make(chan struct{}), terminated: make(chan struct{})}
		if g.phase != serving {
			close(g.signals.refusing)
		}
		if !g.phase.hasTurns() {
			close(g.signals.drained)
		}
		if g.phase == terminated {
			close(g.signals.terminated)
		}
	}

	return g.signals
}

// terminated returns a channel that is closed when another activation may replace this one.
func (g *gate) terminated() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.endSignals().terminated
}

// refuseCalls refuses the waiting calls, and all future calls. Turns that are running or yielded continue. The gate is locked.
func (g *gate) refuseCalls() (wounds []commit.Attempt) {
	g.moving = false
	if g.phase == serving {
		g.phase.advanceTo(refusing)
		if g.signals != nil {
			close(g.signals.refusing)
			g.signals.notify(nil)
		}
	}

	if !g.shared.faults.keepWaiters.On() {
		for call, w := range g.waiting {
			if !w.survivesEnd {
				delete(g.waiting, call)
				// This grants nothing: new calls are refused, and turns that were yielded wait for the running turns.
				wounds = append(wounds, g.signal(g.turnstile.Cancel(call))...)
				close(w.done)
			}
		}
	}

	g.checkDrained()
	return wounds
}

// checkDrained advances the phase if the gate refuses calls and its last turn has ended. The gate is locked.
func (g *gate) checkDrained() {
	if g.phase == serving || !g.phase.hasTurns() || g.yielded > 0 || g.turnstile.Running() {
		return
	}

	if g.phase.isClaimed() {
		g.phase.advanceTo(deactivating)
	} else {
		g.phase.advanceTo(empty)
	}

	if g.signals != nil {
		close(g.signals.drained)
	}
}

// close is refuseCalls for a gate that is not locked. It returns false if the gate was already refusing calls.
func (g *gate) close() (wasServing bool) {
	g.lock()
	wasServing = g.phase == serving
	g.unlockAndWound(g.refuseCalls())
	return wasServing
}

// kill is refuseCalls for a grain whose OnDeactivate must not be called. The gate is locked.
func (g *gate) kill() (wounds []commit.Attempt) {
	g.killed = true
	return g.refuseCalls()
}

// beginStop refuses calls, and reports whether the caller is the first to stop the activation. The first caller deactivates the
// grain when ready is closed. For later callers, ready is closed when the activation has terminated. ready is nil if there is
// nothing to wait for. moves is true if the grain is leaving this silo.
func (g *gate) beginStop(moves bool) (first bool, ready <-chan struct{}) {
	g.lock()

	// The gate counts as moving only if nothing else has begun to end it. refuseCalls clears the flag.
	moving := moves && (g.phase == serving || g.moving)
	wounds := g.refuseCalls()
	g.moving = moving

	if moves {
		g.cancelStartupSoon()
	}

	first = g.claim()
	streams := g.streams
	if !first {
		ready = g.endSignals().terminated
	} else if g.phase.hasTurns() { // millions of idle activations may end, and need no channel
		ready = g.endSignals().drained
	}

	g.unlockAndWound(wounds)
	if streams != nil {
		streams.Leave()
	}

	return first, ready
}

// claim reports whether the caller is responsible for completing the deactivation. The gate must be refusing calls. mu is held.
func (g *gate) claim() bool {
	if g.phase.isClaimed() {
		return false
	}

	if g.phase.hasTurns() {
		g.phase.advanceTo(stopping)
	} else {
		g.phase.advanceTo(deactivating)
	}

	return true
}

// markTerminated notes that another activation may take the place of this one.
func (g *gate) markTerminated() {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.phase.advanceTo(terminated)
	if g.signals != nil {
		close(g.signals.terminated)
	}
}

// endIfIdle starts to refuse calls if no turn has ended after since, nothing is running, waiting or locked, and the grain has not
// asked to stay. It reports whether it did so.
func (g *gate) endIfIdle(since, now time.Duration) bool {
	g.lock()
	defer g.unlock()

	if g.phase != serving || g.yielded > 0 || g.lastUsed > since || g.keepUntil > now || !g.turnstile.Idle() || g.hasOpenIterators() {
		return false
	}

	_ = g.refuseCalls() // no call is waiting
	return true
}

// endIfUnused starts to refuse calls if the grain was never activated and nothing is running or waiting. It reports whether it
// did so.
func (g *gate) endIfUnused() bool {
	g.lock()
	defer g.unlock()

	if g.phase != serving || g.impl != nil || len(g.turns) > 0 || !g.turnstile.Idle() {
		return false
	}

	_ = g.refuseCalls() // no call is waiting
	return true
}

// keepAlive keeps an idle grain in memory for d from now. A d of zero cancels an earlier request.
func (g *gate) keepAlive(now, d time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.keepUntil = 0
	if d > 0 {
		g.keepUntil = now + min(d, math.MaxInt64-now)
	}
}

// idleFor returns how long the activation has been idle. It is negative if the activation is busy, is ending, or has asked to
// stay.
func (g *gate) idleFor(now time.Duration) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.phase != serving || g.keepUntil > now || g.busyState != nil && (g.yielded > 0 || !g.turnstile.Idle() || g.hasOpenIterators()) {
		return -1
	}

	return now - g.lastUsed
}

// unusedFor is idleFor, except that timer ticks do not count as busy. Nor does a call, until it has the turn.
func (g *gate) unusedFor(now time.Duration) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.phase != serving || g.keepUntil > now || g.busyState != nil && (g.hasOpenIterators() || slices.ContainsFunc(g.turns, (*turn).resetsIdleTime)) {
		return -1
	}

	return now - g.lastUsed
}

// resetsIdleTime reports whether the turn resets the grain's idle time.
func (t *turn) resetsIdleTime() bool { return t.traits&housekeeping == 0 }

// isQuiescent reports whether no turn is in progress, no call waits, and no iterator is open.
func (g *gate) isQuiescent() bool {
	g.lock()
	defer g.unlock()
	return len(g.turns) == 0 && g.turnstile.Queued() == 0 && !g.hasOpenIterators()
}

// fence makes sure that nothing that the activation does from now on has an effect.
func (g *gate) fence(reason error) {
	g.markKilled()
	g.fenceTurns(reason)
}

// markKilled fences all work that runs without a turn, and lets the activation end without its hooks.
func (g *gate) markKilled() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.killed = true
}

// fenceTurns calls [turn.fence] for all turns, including those of the secondary activation.
func (g *gate) fenceTurns(reason error) {
	g.lock()
	turns := slices.Clone(g.turns)
	secondaryAct := g.secondary
	g.unlock()

	if secondaryAct != nil {
		secondaryAct.gate.fenceTurns(reason)
	}

	for _, t := range turns {
		_ = t.fence(reason)
	}
}

// isFenced reports whether the silo has lost the grain, or a fenced turn is still in progress. A turn may learn of the loss
// before the activation does.
func (g *gate) isFenced() bool {
	g.lock()
	defer g.unlock()
	return g.killed || slices.ContainsFunc(g.turns, func(t *turn) bool { return t.fenceError() != nil })
}

// isActivated reports whether the grain has an instance.
func (g *gate) isActivated() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.impl != nil
}

// hasOnDeactivate reports whether the grain's OnDeactivate is to be called.
func (g *gate) hasOnDeactivate() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, hasHook := g.impl.(onDeactivator)
	return hasHook && !g.killed
}

func (g *gate) isKilled() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.killed
}

// isStopping reports whether a goroutine has already claimed the deactivation.
func (g *gate) isStopping() bool {
	g.lock()
	defer g.unlock()
	return g.phase.isClaimed()
}

// isPresent reports whether the activation has not terminated yet.
func (g *gate) isPresent() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.phase != terminated
}
