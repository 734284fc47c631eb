package host

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file runs the timers of grains (grains.Every and grains.After). Each tick comes from time.AfterFunc, takes a turn through
// activation.run, and then schedules the next tick. Ticks do not count as uses of the grain, but a running tick keeps it from
// being deactivated. So if collect.go finds an idle grain busy with a tick, it stores a pendingDeactivation here. No further tick
// begins, and a later scan for idle grains deactivates the grain.

// timers has the timers of all activations. A timer calls a function of its grain in turns, and ends with the
// activation. Few activations have one, so they have no field for them.
type timers struct {
	count        atomic.Int64
	mu           sync.Mutex
	byActivation map[*activation]map[*timer]struct{}

	pendingDeactivations sync.Map // a pendingDeactivation for each *activation that is to end once its ticks have ended
	failing              sync.Map // maps each *timer whose last tick failed to the time.Time of the first of its consecutive failures
	failureCounts        sync.Map // counts the ticks that have failed: an *atomic.Int64 for each kind
}

// pendingDeactivation records that an idle activation is to be deactivated. None of its ticks begins, unless a call has used the
// grain after since.
type pendingDeactivation struct {
	since  time.Duration
	reason string
}

// suspend suspends the timers of an activation, if it has any.
func (s *timers) suspend(a *activation, pending pendingDeactivation) {
	s.mu.Lock()
	_, hasTimers := s.byActivation[a]
	s.mu.Unlock()

	if hasTimers {
		s.pendingDeactivations.Store(a, pending)
	}
}

// pendingDeactivationOf returns the pending deactivation of an activation. It cancels the deactivation if a call has used the
// grain since, or if the activation is gone.
func (s *timers) pendingDeactivationOf(a *activation) (_ pendingDeactivation, ok bool) {
	v, ok := s.pendingDeactivations.Load(a)
	if !ok {
		return pendingDeactivation{}, false
	}

	pending := v.(pendingDeactivation)
	now := a.host.now()
	if !a.scheduler.isPresent() || a.scheduler.unusedFor(now) < now-pending.since {
		s.pendingDeactivations.CompareAndDelete(a, pending)
		return pendingDeactivation{}, false
	}

	return pending, true
}

// suspended yields the activations whose timers are suspended.
func (s *timers) suspended() iter.Seq2[*activation, pendingDeactivation] {
	return func(yield func(*activation, pendingDeactivation) bool) {
		s.pendingDeactivations.Range(func(key, _ any) bool {
			a := key.(*activation)
			pending, ok := s.pendingDeactivationOf(a)
			return !ok || yield(a, pending)
		})
	}
}

func (s *timers) add(t *timer) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.byActivation == nil {
		s.byActivation = map[*activation]map[*timer]struct{}{}
	}
	if s.byActivation[t.activation] == nil {
		s.byActivation[t.activation] = map[*timer]struct{}{}
	}

	s.byActivation[t.activation][t] = struct{}{}
	s.count.Add(1)
}

func (s *timers) remove(t *timer) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.count.Add(-1)
	delete(s.byActivation[t.activation], t)
	if len(s.byActivation[t.activation]) == 0 {
		delete(s.byActivation, t.activation)
	}
}

// end stops the timers of an activation that is gone.
func (s *timers) end(a *activation) {
	if s.count.Load() == 0 {
		return
	}

	s.mu.Lock()
	all := slices.Collect(maps.Keys(s.byActivation[a]))
	s.mu.Unlock()

	for _, t := range all {
		t.stop()
	}
}

// endAll stops the timers of all activations.
func (s *timers) endAll() {
	s.mu.Lock()
	all := slices.Collect(maps.Keys(s.byActivation))
	s.mu.Unlock()

	for _, a := range all {
		s.end(a)
	}
}

// timer calls a function of a grain in turns.
type timer struct {
	wire.Ticking
	activation *activation
	method     wire.Handler

	mu                  sync.Mutex
	next                *time.Timer // nil when it has been stopped
	consecutiveFailures int

	failure wire.Failing
	slow    bool // the last tick took slowTick or longer; only ticks use this field, one after the other
}

// Tick implements wire.Activation.
func (a *activation) Tick(ticking wire.Ticking) *wire.Timer {
	t := &timer{Ticking: ticking, activation: a, method: namedMethod(ticking.Name)}
	a.host.Meter.pin(a)
	a.host.timers.add(t)
	t.mu.Lock()
	t.next = time.AfterFunc(ticking.After, t.tick)
	t.mu.Unlock()

	// The activation or the host may have ended its timers before this one was added.
	if !a.scheduler.isPresent() || a.host.lifeCtx.Err() != nil {
		t.stop()
	}
	return wire.NewTimer(t.stop)
}

func (t *timer) stop() {
	t.mu.Lock()
	next := t.next
	t.next = nil
	t.mu.Unlock()

	if next != nil {
		next.Stop()
		t.activation.host.timers.remove(t)
		t.activation.host.timers.failing.Delete(t)

		if t.Ended != nil {
			t.Ended()
		}
	}
}

func (t *timer) isStopped() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.next == nil
}

// A timer retries if its turn did not begin: the silo had no lease, other calls were ahead of it, or the grain is about to leave.
// The delay is its period, clamped to these bounds. A timer without a period waits for maxTickRetryDelay.
const (
	minTickRetryDelay = time.Millisecond
	maxTickRetryDelay = time.Second
)

// tick runs the function in a turn of the grain, and schedules the next tick.
func (t *timer) tick() {
	if t.isStopped() {
		return
	}

	v := notRun
	var err error
	if _, isLeaving := t.activation.host.timers.pendingDeactivationOf(t.activation); !isLeaving {
		v, err = t.activation.run(t.activation.host.lifeCtx, &request{method: t.method, name: t.Name, traits: t.Traits, runner: t, internal: true})
	}

	if err == errEnded || t.activation.host.lifeCtx.Err() != nil {
		t.stop()
		return
	}

	delay := t.Every
	switch {
	case v == notRun:
		delay = min(max(cmp.Or(delay, maxTickRetryDelay), minTickRetryDelay), maxTickRetryDelay)
		delay += rand.N(delay / 8)
	case t.Every == 0:
		t.stop()
	}

	if v != notRun {
		t.recordResult(err)
	}
	if v != notRun || err != nil {
		t.logFailure(err)
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	if t.next != nil {
		t.next = time.AfterFunc(delay, t.tick)
	}
}

// Run implements runner.
func (t *timer) Run(ctx context.Context, _ any) error {
	if t.isStopped() || t.wouldDelayMove() {
		return nil
	}

	start := time.Now()
	defer func() { t.slow = time.Since(start) >= slowTick }()

	return t.Do(ctx)
}

// slowTick is the minimum duration of a tick after which its timer skips further ticks in a slot that is about to move. Timers
// with shorter ticks continue, because the calls that the grain still serves may depend on them.
const slowTick = time.Second

// wouldDelayMove reports whether the next tick is likely to be slow, and the grain's slot is about to move. BeginBackground
// returns an error for such a slot.
func (t *timer) wouldDelayMove() bool {
	return t.slow && !t.activation.isWorker() && t.activation.host.Standing().BeginBackground(t.activation.grant()) != nil
}

// logFailure logs the first of several consecutive failures, then the second, the fourth and so on.
func (t *timer) logFailure(err error) {
	if err == nil {
		t.consecutiveFailures = 0
		return
	}

	t.consecutiveFailures++
	if t.consecutiveFailures&(t.consecutiveFailures-1) == 0 {
		t.activation.host.Logger.Warn("a timer's turn failed", slog.String("grain", t.activation.id().String()), slog.String("timer", t.Name),
			slog.Any("error", err), slog.Int("in a row", t.consecutiveFailures))
	}
}

// recordResult records the result of a tick that has run.
func (t *timer) recordResult(err error) {
	hostTimers, wasFailing := &t.activation.host.timers, t.failure.Err() != nil
	t.failure.Note(err)
	if err == nil {
		if wasFailing {
			hostTimers.failing.Delete(t)
		}
		return
	}

	count, _ := hostTimers.failureCounts.LoadOrStore(t.activation.id().Kind(), new(atomic.Int64))
	count.(*atomic.Int64).Add(1)
	hostTimers.failing.LoadOrStore(t, time.Now())

	if t.isStopped() {
		hostTimers.failing.Delete(t)
	}
}

// Examine reports journals without snapshots, and timers whose last tick failed. The timer that has failed for longest represents
// its kind.
func (h *Host) Examine(f *wire.Findings) {
	h.durable.examine(f)
	type sum struct {
		oldest *timer
		since  time.Time
		count  int
	}

	kinds := map[string]sum{}
	for key, value := range h.timers.failing.Range {
		t := key.(*timer)
		since := value.(time.Time)
		s := kinds[t.activation.id().Kind()]
		s.count++

		if s.oldest == nil || since.Before(s.since) {
			s.oldest = t
			s.since = since
		}

		kinds[t.activation.id().Kind()] = s
	}

	for kind, s := range kinds {
		s.oldest.failure.Report(f, wire.Trouble{
			Area: wire.AreaTimer, Name: kind, What: "ticks fail", Next: "Fix the timer's function, or what the cause names",
			Cause: s.oldest.Name + " of " + s.oldest.activation.id().String(), Count: s.count,
		})
	}

	for kind, count := range h.timers.failureCounts.Range {
		f.Figure("martinelli_timer_failures_total", "Ticks of timers that have failed here.", float64(count.(*atomic.Int64).Load()), "kind", kind.(string))
	}
}
