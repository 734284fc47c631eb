package host

import (
	"log/slog"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file takes idle grains out of memory. One goroutine walks the table now and then. It ends a grain without
// OnDeactivate itself, and runs OnDeactivate on a few other goroutines. pressure.go ends grains sooner if memory is
// short.

// deactivators is how many idle grains run OnDeactivate at one time.
const deactivators = 32

// idleAfter is how long a grain of the kind stays without calls.
func (h *Host) idleAfter(kind *wire.GrainKind) time.Duration {
	if kind.IdleAfter > 0 {
		return kind.IdleAfter
	}
	return h.IdleAfter
}

// collectEvery is how often idle grains are looked for.
func (h *Host) collectEvery() time.Duration {
	shortest := h.IdleAfter
	for _, k := range h.Kinds {
		if g := k.Grain(); g != nil {
			shortest = min(shortest, h.idleAfter(g))
		}
	}

	return max(shortest/4, 10*time.Millisecond)
}

// now is the clock of idle times. Unlike that of leases, it goes on while a test skips an idle period.
func (h *Host) now() time.Duration { return h.Now() + h.Views.Lull.Skipped() }

// collect deactivates the grains that have been idle for long, and those that have been idle the longest if memory is
// short. It runs until Stop.
func (h *Host) collect(every time.Duration) {
	idle := time.NewTicker(every)
	defer idle.Stop()

	var memory *time.Ticker
	if h.MemoryLimit > 0 {
		memory = time.NewTicker(memoryEvery)
		defer memory.Stop()
	}

	for {
		if h.Views.Lull.During() && h.Len() == 0 { // the next activation ends the idle period
			h.Views.Lull.Await(h.done)
		}

		var short <-chan time.Time
		if memory != nil {
			short = h.Views.Lull.Tick(memory)
		}

		select {
		case <-h.done:
			return
		case <-idle.C:
			h.collectIdle()
		case <-short:
			backoff.Align(memory, memoryEvery)
			h.freeMemory(liveHeap())
		}
	}
}

// collectIdle walks the table once, and deactivates the grains that have been idle for their time. Then it tries again those
// whose timers were in the way before.
func (h *Host) collectIdle() {
	now := h.now()
	h.table.eachPausing(10*time.Millisecond, func(a *activation) bool { // long pauses: nobody waits for this walk
		// unusedFor is negative for a busy grain. It is only a first test: retire checks again under the gate's lock.
		if since := now - h.idleAfter(a.kind); a.gate.unusedFor(now) >= now-since && !h.isAlwaysActive(a) && h.retire(a, since, string(wire.DeactivatedIdle)) {
			h.counts.idle.Add(1)
		}
		return !h.draining.Load()
	})

	for a, n := range h.timers.heldBack() {
		if !h.draining.Load() && h.retire(a, n.since, n.why) {
			h.counts.idle.Add(1)
		}
	}
}

// retire deactivates an activation if no call has used it after since, nothing runs, waits or is locked there, and the grain
// has not asked to stay (gate.endIfIdle). It waits while too many other grains run OnDeactivate. If only ticks of timers are
// in the way, no more ticks begin, and a later round deactivates the grain.
func (h *Host) retire(a *activation, since time.Duration, why string) (retired bool) {
	defer func() {
		if !retired {
			h.timers.holdBack(a, retirement{since, why})
		}
	}()

	if !a.gate.hasOnDeactivate() {
		if !a.gate.endIfIdle(since, h.now()) {
			return false
		}
		h.discard(a, why)
		return true
	}

	select {
	case h.deactivating <- struct{}{}: // before endIfIdle: after that, new calls wait until the activation is gone
	case <-h.done:
		return false
	}

	if !a.gate.endIfIdle(since, h.now()) {
		<-h.deactivating
		return false
	}

	h.leaving.Go(func() {
		defer func() { <-h.deactivating }()
		if err := a.stop(h.life, ending{why: why}); err != nil {
			h.Logger.Warn("deactivation", slog.String("grain", a.id().String()), slog.Any("error", err))
		}
	})

	return true
}

// discard removes an activation that refuses calls, has no turn left, and needs no OnDeactivate.
func (h *Host) discard(a *activation, why string) {
	a.gate.mu.Lock()

	// Only one goroutine completes the end. Host.Stop or a seal may have claimed it already.
	first := a.gate.claim()
	a.gate.mu.Unlock()
	if first {
		h.logDeactivated(a, why)
		a.gate.endStreams()
		h.table.remove(a)
		a.markGone()
	}
}

func (h *Host) logDeactivated(a *activation, why string) {
	if h.Logger.Enabled(h.life, slog.LevelDebug) { // formatting the id has a cost
		h.Logger.Debug("deactivated", slog.String("grain", a.id().String()), slog.String("why", why))
	}
}
