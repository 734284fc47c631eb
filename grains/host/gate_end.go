package host

import (
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has how a [gate] ends. activation.stop calls the grain's hooks between the steps. Two things must happen, in
// either order: the last turn leaves (checkDrained), and one goroutine claims the end (claim). Only that goroutine
// deactivates the grain. The phases (phase.go) are:
//
//	serving        calls are let in
//	refusing       new and waiting calls are refused; turns go on
//	empty          no turn is left, and nobody has claimed the end
//	stopping       the end is claimed, and turns are left
//	deactivating   the end is claimed, and no turn is left
//	gone           another activation may take the place of this one
//
// To fence is independent of these phases: it takes the effects from the turns, but does not wait for them to leave.

// endSignals lets goroutines wait for the steps of an activation's end.
type endSignals struct {
	refusing chan struct{} // closed when it refuses calls
	drained  chan struct{} // closed when it refuses calls and no turn is left
	gone     chan struct{} // closed when another activation may take its place

	// These two are for a slot that winds down (winddown.go).
	waits            map[chan struct{}]*turn // see leaveSignal
	refusesIterators bool
}

// endSignals returns the signals, which are made on first use. mu is held.
func (g *gate) endSignals() *endSignals {
	if g.signals == nil {
		g.signals = &endSignals{refusing: make(chan struct{}), drained: make(chan struct{}), gone: make(chan struct{})}
		if g.phase != serving {
			close(g.signals.refusing)
		}
		if !g.phase.hasTurns() {
			close(g.signals.drained)
		}
		if g.phase == gone {
			close(g.signals.gone)
		}
	}

	return g.signals
}

// gone is closed when another activation may take the place of this one.
func (g *gate) gone() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.endSignals().gone
}

// refuseCalls refuses the calls that wait, and all that come. Turns that run or are given up go on. The gate is locked.
func (g *gate) refuseCalls() (wounds []commit.Attempt) {
	g.moving = false
	if g.phase == serving {
		g.phase.to(refusing)
		if g.signals != nil {
			close(g.signals.refusing)
			g.signals.notify(nil)
		}
	}

	if !g.shared.faults.keepWaiters.On() {
		for call, w := range g.waiting {
			if !w.returns {
				delete(g.waiting, call)
				// This grants nothing: new calls are refused, and turns that were given up wait for those that run.
				wounds = append(wounds, g.signal(g.turnstile.Cancel(call))...)
				close(w.done)
			}
		}
	}

	g.checkDrained()
	return wounds
}

// checkDrained takes the next step if the gate refuses calls and its last turn has left. The gate is locked.
func (g *gate) checkDrained() {
	if g.phase == serving || !g.phase.hasTurns() || g.yielded > 0 || g.turnstile.Running() {
		return
	}

	if g.phase.isClaimed() {
		g.phase.to(deactivating)
	} else {
		g.phase.to(empty)
	}

	if g.signals != nil {
		close(g.signals.drained)
	}
}

// close is refuseCalls for a gate that is not locked. It returns false if the gate has refused calls before.
func (g *gate) close() (wasServing bool) {
	g.lock()
	wasServing = g.phase == serving
	g.unlockAndWound(g.refuseCalls())
	return wasServing
}

// drop is refuseCalls for a grain whose OnDeactivate must not be called. The gate is locked.
func (g *gate) drop() (wounds []commit.Attempt) {
	g.dropped = true
	return g.refuseCalls()
}

// beginStop refuses calls, and says whether the caller is the first to stop the activation. That caller deactivates the
// grain when over is closed. For later callers, over is closed when the activation is gone. It is nil if there is
// nothing to wait for. Moves says that the grain leaves this silo.
func (g *gate) beginStop(moves bool) (first bool, over <-chan struct{}) {
	g.lock()

	// The gate counts as moving only if nothing else has begun to end it. refuseCalls clears the flag.
	moving := moves && (g.phase == serving || g.moving)
	wounds := g.refuseCalls()
	g.moving = moving

	if moves {
		g.hurryStartup()
	}

	first = g.claim()
	streams := g.streams
	if !first {
		over = g.endSignals().gone
	} else if g.phase.hasTurns() { // millions of idle ones may end, and make no channel
		over = g.endSignals().drained
	}

	g.unlockAndWound(wounds)
	if streams != nil {
		streams.Leave()
	}

	return first, over
}

// claim says whether the caller is the one who completes the end of a gate that refuses calls. mu is held.
func (g *gate) claim() bool {
	if g.phase.isClaimed() {
		return false
	}

	if g.phase.hasTurns() {
		g.phase.to(stopping)
	} else {
		g.phase.to(deactivating)
	}

	return true
}

// markGone notes that another activation may take the place of this one.
func (g *gate) markGone() {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.phase.to(gone)
	if g.signals != nil {
		close(g.signals.gone)
	}
}

// endIfIdle refuses calls from now on, if no turn has ended after since, nothing runs, waits or is locked, and the
// grain has not asked to stay.
func (g *gate) endIfIdle(since, now time.Duration) bool {
	g.lock()
	defer g.unlock()

	if g.phase != serving || g.yielded > 0 || g.lastUsed > since || g.keepUntil > now || !g.turnstile.Idle() || g.streaming() {
		return false
	}

	_ = g.refuseCalls() // nobody waits
	return true
}

// endIfUnused refuses calls from now on, if the grain was never activated and nothing runs or waits.
func (g *gate) endIfUnused() bool {
	g.lock()
	defer g.unlock()

	if g.phase != serving || g.impl != nil || len(g.turns) > 0 || !g.turnstile.Idle() {
		return false
	}

	_ = g.refuseCalls() // nobody waits
	return true
}

// keepAlive keeps an idle grain in memory for d from now. Zero takes that back.
func (g *gate) keepAlive(now, d time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.keepUntil = 0
	if d > 0 {
		g.keepUntil = now + min(d, math.MaxInt64-now)
	}
}

// idleFor returns for how long nothing has run. It is negative if the activation is busy, ends, or has asked to stay.
func (g *gate) idleFor(now time.Duration) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.phase != serving || g.keepUntil > now || g.busyState != nil && (g.yielded > 0 || !g.turnstile.Idle() || g.streaming()) {
		return -1
	}

	return now - g.lastUsed
}

// unusedFor is idleFor, except that ticks of timers do not count as busy. Nor does a call, until it has the turn.
func (g *gate) unusedFor(now time.Duration) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.phase != serving || g.keepUntil > now || g.busyState != nil && (g.streaming() || slices.ContainsFunc(g.turns, (*turn).isUse)) {
		return -1
	}

	return now - g.lastUsed
}

// isUse says whether the turn resets the grain's idle time.
func (t *turn) isUse() bool { return t.traits&housekeeping == 0 }

// isQuiet says whether no turn is under way, no call waits, and no iterator is open.
func (g *gate) isQuiet() bool {
	g.lock()
	defer g.unlock()
	return len(g.turns) == 0 && g.turnstile.Queued() == 0 && !g.streaming()
}

// fence makes sure that nothing that the activation does from now on has an effect.
func (g *gate) fence(why error) {
	g.markDropped()
	g.revoke(why)
}

// markDropped fences all that has no turn, and lets the activation end without its hooks.
func (g *gate) markDropped() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.dropped = true
}

// revoke calls [turn.lose] for all turns, including those of the secondary activation.
func (g *gate) revoke(why error) {
	g.lock()
	turns := slices.Clone(g.turns)
	second := g.secondary
	g.unlock()

	if second != nil {
		second.gate.revoke(why)
	}

	for _, t := range turns {
		_ = t.lose(why)
	}
}

// isLosing says whether the silo has lost the grain, or a lost turn is still under way. A turn may learn of the loss before
// the activation does.
func (g *gate) isLosing() bool {
	g.lock()
	defer g.unlock()
	return g.dropped || slices.ContainsFunc(g.turns, func(t *turn) bool { return t.isLost() != nil })
}

// isActivated reports whether the grain has an instance.
func (g *gate) isActivated() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.impl != nil
}

// hasOnDeactivate says whether the grain's OnDeactivate is to be called.
func (g *gate) hasOnDeactivate() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, told := g.impl.(onDeactivator)
	return told && !g.dropped
}

func (g *gate) isDropped() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.dropped
}

// isStopping says whether somebody completes the end already.
func (g *gate) isStopping() bool {
	g.lock()
	defer g.unlock()
	return g.phase.isClaimed()
}

// isHere says whether the activation is not gone yet.
func (g *gate) isHere() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.phase != gone
}
