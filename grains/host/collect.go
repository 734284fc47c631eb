package host

import (
	"log/slog"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file deactivates idle grains. One goroutine walks the table periodically. It removes grains without OnDeactivate itself,
// and runs OnDeactivate on a limited number of other goroutines. collect_pressure.go deactivates grains sooner under memory pressure.

// maxDeactivators is how many idle grains may run OnDeactivate at the same time.
const maxDeactivators = 32

// idleAfter returns how long a grain of the kind stays in memory without calls.
func (h *Host) idleAfter(kind *wire.GrainKind) time.Duration {
	if kind.IdleAfter > 0 {
		return kind.IdleAfter
	}
	return h.IdleAfter
}

// collectInterval returns the interval between two scans for idle grains.
func (h *Host) collectInterval() time.Duration {
	shortest := h.IdleAfter
	for _, k := range h.Kinds {
		if g := k.Grain(); g != nil {
			shortest = min(shortest, h.idleAfter(g))
		}
	}

	return max(shortest/4, 10*time.Millisecond)
}

// now reads the clock that measures idle times. Unlike the lease clock, it advances while a test skips an idle period.
func (h *Host) now() time.Duration { return h.Now() + h.Views.Lull.Skipped() }

// collect deactivates the grains that have exceeded their idle time and, under memory pressure, the grains that have been idle
// the longest. It runs until Stop.
func (h *Host) collect(interval time.Duration) {
	idleTicker := time.NewTicker(interval)
	defer idleTicker.Stop()

	var memoryTicker *time.Ticker
	if h.MemoryLimit > 0 {
		memoryTicker = time.NewTicker(memoryCheckInterval)
		defer memoryTicker.Stop()
	}

	for {
		if h.Views.Lull.During() && h.Len() == 0 { // a test is skipping an idle period; the next activation ends the wait
			h.Views.Lull.Await(h.done)
		}

		var memoryTick <-chan time.Time
		if memoryTicker != nil {
			memoryTick = h.Views.Lull.Tick(memoryTicker)
		}

		select {
		case <-h.done:
			return
		case <-idleTicker.C:
			h.collectIdle()
		case <-memoryTick:
			backoff.Align(memoryTicker, memoryCheckInterval)
			h.freeMemory(liveHeap())
		}
	}
}

// collectIdle walks the table once, and deactivates the grains that have exceeded their idle time. Then it retries the grains
// whose timer ticks prevented that earlier.
func (h *Host) collectIdle() {
	now := h.now()
	h.table.eachPausing(10*time.Millisecond, func(a *activation) bool { // long pauses, because nothing waits for this walk
		// unusedFor is negative for a busy grain. It is only a first test: deactivateIfIdle checks again under the scheduler's lock.
		if since := now - h.idleAfter(a.kind); a.scheduler.unusedFor(now) >= now-since &&
			!h.isAlwaysActive(a) && h.deactivateIfIdle(a, since, string(wire.DeactivatedIdle)) {
			h.counts.idle.Add(1)
		}
		return !h.draining.Load()
	})

	for a, n := range h.timers.suspended() {
		if !h.draining.Load() && h.deactivateIfIdle(a, n.since, n.reason) {
			h.counts.idle.Add(1)
		}
	}
}

// deactivateIfIdle deactivates an activation if no call has used it after since, nothing is running, waiting or locked there, and
// the grain has not asked to stay (scheduler.endIfIdle). It waits while too many other grains run OnDeactivate. If only timer ticks
// prevent the deactivation, no more ticks begin, and a later scan deactivates the grain.
func (h *Host) deactivateIfIdle(a *activation, since time.Duration, reason string) (deactivated bool) {
	defer func() {
		if !deactivated {
			h.timers.suspend(a, pendingDeactivation{since, reason})
		}
	}()

	if !a.scheduler.hasOnDeactivate() {
		if !a.scheduler.endIfIdle(since, h.now()) {
			return false
		}
		h.discard(a, reason)
		return true
	}

	select {
	case h.deactivating <- struct{}{}: // acquired before endIfIdle, because from then on new calls wait until the activation is gone
	case <-h.done:
		return false
	}

	if !a.scheduler.endIfIdle(since, h.now()) {
		<-h.deactivating
		return false
	}

	h.stopTasks.Go(func() {
		defer func() { <-h.deactivating }()
		if err := a.stop(h.lifeCtx, stopOptions{reason: reason}); err != nil {
			h.Logger.Warn("deactivation", slog.String("grain", a.id().String()), slog.Any("error", err))
		}
	})

	return true
}

// discard removes an activation that refuses calls, has no turn left, and needs no OnDeactivate.
func (h *Host) discard(a *activation, reason string) {
	a.scheduler.mu.Lock()

	// Only one goroutine completes the deactivation. Host.Stop or a move of the slot (Host.Seal) may have claimed it already.
	first := a.scheduler.claim()
	a.scheduler.mu.Unlock()
	if first {
		h.logDeactivated(a, reason)
		a.scheduler.endIterators()
		h.table.remove(a)
		a.markTerminated()
	}
}

func (h *Host) logDeactivated(a *activation, reason string) {
	if h.Logger.Enabled(h.lifeCtx, slog.LevelDebug) { // formatting the id has a cost
		h.Logger.Debug("deactivated", slog.String("grain", a.id().String()), slog.String("why", reason))
	}
}
