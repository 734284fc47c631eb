package host

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A host may have a million idle activations. So what looks for those that may go looks at a few of the table
// at a time, copies no more than those, and lets others run in between; those whose grains want to be told end
// on a few goroutines, and the others on the one that has found them.

// chunk is how many activations are looked at, at a time.
const chunk = 128

// deactivators is how many idle grains are told of their end at one time.
const deactivators = 32

// leaver is a grain that is told of its end.
type onDeactivator interface {
	OnDeactivate(context.Context) error
}

// each calls f with every activation that is in the table all the while, with some of the others, and with some
// twice, until f returns false. Nothing is locked while f runs.
func (h *Host) each(f func(*activation) bool) { h.eachPausing(time.Millisecond, f) }

// eachPausing is each, with the longest pause after a chunk.
func (h *Host) eachPausing(longest time.Duration, f func(*activation) bool) {
	var some [chunk]*activation
	looked, since := 0, time.Now()
	for i := range h.shards {
		s := &h.shards[i]
		// From the end, because what goes is replaced by the last.
		for end := math.MaxInt; end > 0; {
			s.mu.Lock()
			end = min(end, len(s.list))
			begin := max(0, end-chunk)
			n := copy(some[:], s.list[begin:end])
			s.mu.Unlock()
			end = begin
			for _, a := range some[:n] {
				if !f(a) {
					return
				}
			}
			if looked += n; looked >= chunk {
				// While there is always something that can run, Go looks at its connections every ten
				// milliseconds only: so this takes half of the time, and calls find a processor that waits.
				time.Sleep(min(time.Since(since), longest))
				looked, since = 0, time.Now()
			}
		}
	}
}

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

// now is the time by which idle times are measured. Unlike that of leases, it goes on during a lull.
func (h *Host) now() time.Duration { return h.Now() + h.Views.Lull.Skipped() }

// collect deactivates what has been idle for long, and, where memory is short, what has been idle the longest.
func (h *Host) collect(every time.Duration) {
	idle := time.NewTicker(every)
	defer idle.Stop()
	var memory *time.Ticker
	if h.MemoryLimit > 0 {
		memory = time.NewTicker(memoryEvery)
		defer memory.Stop()
	}
	for {
		if h.Views.Lull.During() && h.Len() == 0 { // the next activation ends the lull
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
			h.relieve(liveHeap())
		}
	}
}

func (h *Host) collectIdle() {
	now := h.now()
	h.eachPausing(10*time.Millisecond, func(a *activation) bool { // nobody waits for it
		if since := now - h.idleAfter(a.kind); a.unusedFor(now) >= now-since && h.retire(a, since, "idle") {
			h.limits.idle.Add(1)
		}
		return !h.draining.Load()
	})
	for a, n := range h.timers.heldBack() {
		if !h.draining.Load() && h.retire(a, n.since, n.why) {
			h.limits.idle.Add(1)
		}
	}
}

// retire deactivates an activation if nothing has run there since that time, nor waits, nor is held, nor is to
// be kept. It waits until few enough others are being told of their end. If only ticks are in the way, no more of them begin, and
// a later round deactivates it.
func (h *Host) retire(a *activation, since time.Duration, why string) (retired bool) {
	defer func() {
		if !retired {
			h.timers.holdBack(a, retirement{since, why})
		}
	}()
	if !a.hasOnDeactivate() {
		if !a.endIfIdle(since) {
			return false
		}
		h.discard(a, why)
		return true
	}
	select {
	case h.deactivating <- struct{}{}: // first: who calls an activation that has ended waits until it is gone
	case <-h.done:
		return false
	}
	if !a.endIfIdle(since) {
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

// discard removes an activation that has ended without a turn left, and whose grain is not told.
func (h *Host) discard(a *activation, why string) {
	a.mu.Lock()
	first := a.claim()
	a.mu.Unlock()
	if first {
		h.logDeactivated(a, why)
		a.endStreams()
		h.forget(a)
		a.markGone()
	}
}

func (h *Host) logDeactivated(a *activation, why string) {
	if h.Logger.Enabled(h.life, slog.LevelDebug) { // the text of its name is not free
		h.Logger.Debug("deactivated", slog.String("grain", a.id().String()), slog.String("why", why))
	}
}

// idleFor is how long nothing has run there; negative where it is busy, ends, or is to be kept.
func (a *activation) idleFor(now time.Duration) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.phase != serving || a.keepUntil > now || a.work != nil && (a.yielded > 0 || !a.turnstile.Idle() || a.streaming()) {
		return -1
	}
	return now - a.lastUsed
}

// unusedFor is idleFor, where ticks of timers do not count. What waits for its turn does not either, until it has it.
func (a *activation) unusedFor(now time.Duration) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.phase != serving || a.keepUntil > now || a.work != nil && (a.streaming() || slices.ContainsFunc(a.turns, (*turn).isUse)) {
		return -1
	}
	return now - a.lastUsed
}

func (t *turn) isUse() bool { return t.traits&housekeeping == 0 }

// isLeaver says whether the grain is told of its end.
func (a *activation) hasOnDeactivate() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, told := a.impl.(onDeactivator)
	return told && !a.dropped
}

// endIfIdle ends the activation if nothing has run since that time, nor waits, nor is held, nor is it to be
// kept.
func (a *activation) endIfIdle(since time.Duration) bool {
	now := a.host.now()
	a.lock()
	defer a.unlock()
	if a.phase != serving || a.yielded > 0 || a.lastUsed > since || a.keepUntil > now || !a.turnstile.Idle() || a.streaming() {
		return false
	}
	_ = a.refuseCalls() // nobody waits
	return true
}

// claim says whether the caller is the one who sees to the end of an activation that refuses calls; a.mu is held.
func (a *activation) claim() bool {
	if a.phase.isClaimed() {
		return false
	}
	if a.phase.hasTurns() {
		a.phase.to(stopping)
	} else {
		a.phase.to(deactivating)
	}
	return true
}

// vanish says that another activation may take the place of this one.
func (a *activation) markGone() {
	a.mu.Lock()
	a.phase.to(gone)
	if a.signals != nil {
		close(a.signals.gone)
	}
	a.mu.Unlock()
	a.host.timers.end(a)
	a.host.rewritten.end(a)
	a.host.observers.end(a)
}

// Deactivate implements wire.Activation: the activation ends when the turns that run have left.
func (a *activation) Deactivate() {
	a.lock()
	again := a.phase != serving
	wounds := a.refuseCalls()
	a.unlock()
	a.wound(wounds)
	if !again {
		a.host.limits.requested.Add(1)
		a.host.stopInBackground(a, "it asked for it")
	}
}

// KeepAlive implements wire.Activation.
func (a *activation) KeepAlive(d time.Duration) {
	now := a.host.now()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.keepUntil = 0
	if d > 0 {
		a.keepUntil = now + min(d, math.MaxInt64-now)
	}
}
