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

// This file runs the timers of grains (grains.Every and grains.After). Each tick comes from time.AfterFunc, takes a turn
// through activation.run, and then sets the next one. Ticks do not count as uses of the grain, but a running tick keeps it
// from being deactivated. So if collect.go finds an idle grain busy with a tick, it stores a retirement here. No further
// tick begins, and a later round ends the grain.

// timers has the timers of all activations. A timer calls a function of its grain in turns, and ends with the
// activation. Few activations have one, so they have no field for them.
type timers struct {
	count atomic.Int64
	mu    sync.Mutex
	all   map[*activation]map[*timer]struct{}

	retiring sync.Map // a retirement for each *activation that is to leave when its ticks have ended
	failing  sync.Map // has each *timer whose last tick failed, with the time.Time of the first in a row
	failed   sync.Map // counts the ticks that have failed: an *atomic.Int64 for each kind
}

// retirement says that an idle activation is to end. None of its ticks begins, unless a call has used the grain after
// since.
type retirement struct {
	since time.Duration
	why   string
}

// holdBack holds the timers of an activation back, if it has any.
func (s *timers) holdBack(a *activation, n retirement) {
	s.mu.Lock()
	_, has := s.all[a]
	s.mu.Unlock()

	if has {
		s.retiring.Store(a, n)
	}
}

// retirementOf returns the retirement of an activation. It drops the retirement if a call has used the grain since, or
// if the activation is gone.
func (s *timers) retirementOf(a *activation) (_ retirement, ok bool) {
	v, ok := s.retiring.Load(a)
	if !ok {
		return retirement{}, false
	}

	n := v.(retirement)
	now := a.host.now()
	if !a.gate.isHere() || a.gate.unusedFor(now) < now-n.since {
		s.retiring.CompareAndDelete(a, n)
		return retirement{}, false
	}

	return n, true
}

// heldBack yields the activations whose timers are held back.
func (s *timers) heldBack() iter.Seq2[*activation, retirement] {
	return func(yield func(*activation, retirement) bool) {
		s.retiring.Range(func(key, _ any) bool {
			a := key.(*activation)
			n, ok := s.retirementOf(a)
			return !ok || yield(a, n)
		})
	}
}

func (s *timers) add(t *timer) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.all == nil {
		s.all = map[*activation]map[*timer]struct{}{}
	}
	if s.all[t.at] == nil {
		s.all[t.at] = map[*timer]struct{}{}
	}

	s.all[t.at][t] = struct{}{}
	s.count.Add(1)
}

func (s *timers) remove(t *timer) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.count.Add(-1)
	delete(s.all[t.at], t)
	if len(s.all[t.at]) == 0 {
		delete(s.all, t.at)
	}
}

// end stops the timers of an activation that is gone.
func (s *timers) end(a *activation) {
	if s.count.Load() == 0 {
		return
	}

	s.mu.Lock()
	all := slices.Collect(maps.Keys(s.all[a]))
	s.mu.Unlock()

	for _, t := range all {
		t.stop()
	}
}

// endAll stops the timers of all activations.
func (s *timers) endAll() {
	s.mu.Lock()
	all := slices.Collect(maps.Keys(s.all))
	s.mu.Unlock()

	for _, a := range all {
		s.end(a)
	}
}

// timer calls a function of a grain in turns.
type timer struct {
	wire.Ticking
	at     *activation
	method wire.Handler

	mu    sync.Mutex
	next  *time.Timer // nil when it has been stopped
	fails int         // in a row

	failure wire.Failing
	slow    bool // the last tick took slowTick or longer; only ticks use it, one after the other
}

// Tick implements wire.Activation.
func (a *activation) Tick(ticking wire.Ticking) *wire.Timer {
	t := &timer{Ticking: ticking, at: a, method: namedMethod(ticking.Name)}
	a.host.Meter.pin(a)
	a.host.timers.add(t)
	t.mu.Lock()
	t.next = time.AfterFunc(ticking.After, t.tick)
	t.mu.Unlock()

	// The activation or the host may have ended its timers before this one was there.
	if !a.gate.isHere() || a.host.life.Err() != nil {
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
		t.at.host.timers.remove(t)
		t.at.host.timers.failing.Delete(t)

		if t.Ended != nil {
			t.Ended()
		}
	}
}

func (t *timer) isOver() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.next == nil
}

// A timer tries again if its turn did not begin: the silo had no lease, others were before it, or the grain is about to
// leave. It waits for its period, but within these bounds. A timer without a period waits for latestRetry.
const (
	soonestRetry = time.Millisecond
	latestRetry  = time.Second
)

// tick runs the function in a turn of the grain, and schedules the next tick.
func (t *timer) tick() {
	if t.isOver() {
		return
	}

	v := notRun
	var err error
	if _, leaves := t.at.host.timers.retirementOf(t.at); !leaves {
		v, err = t.at.run(t.at.host.life, &request{method: t.method, name: t.Name, traits: t.Traits, what: t, internal: true})
	}

	if err == errEnded || t.at.host.life.Err() != nil {
		t.stop()
		return
	}

	wait := t.Every
	switch {
	case v == notRun:
		wait = min(max(cmp.Or(wait, latestRetry), soonestRetry), latestRetry)
		wait += rand.N(wait / 8)
	case t.Every == 0:
		t.stop()
	}

	if v != notRun {
		t.note(err)
	}
	if v != notRun || err != nil {
		t.report(err)
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	if t.next != nil {
		t.next = time.AfterFunc(wait, t.tick)
	}
}

// Run implements runner.
func (t *timer) Run(ctx context.Context, _ any) error {
	if t.isOver() || t.wouldDelayMove() {
		return nil
	}

	began := time.Now()
	defer func() { t.slow = time.Since(began) >= slowTick }()

	return t.Do(ctx)
}

// slowTick is the duration of a tick from which its timer skips further ticks in a slot that winds down. Other timers go on, because the
// calls that the grain still serves may depend on them.
const slowTick = time.Second

// wouldDelayMove reports whether the next tick is likely to be slow, and the grain's slot is about to move.
func (t *timer) wouldDelayMove() bool {
	return t.slow && !t.at.isWorker() && t.at.host.Standing().BeginBackground(t.at.grant()) != nil
}

// report logs the first failure of several in a row, the second, the fourth and so on.
func (t *timer) report(err error) {
	if err == nil {
		t.fails = 0
		return
	}

	t.fails++
	if t.fails&(t.fails-1) == 0 {
		t.at.host.Logger.Warn("a timer's turn failed", slog.String("grain", t.at.id().String()), slog.String("timer", t.Name),
			slog.Any("error", err), slog.Int("in a row", t.fails))
	}
}

// note takes the result of a tick that has run.
func (t *timer) note(err error) {
	all, failed := &t.at.host.timers, t.failure.Err() != nil
	t.failure.Note(err)
	if err == nil {
		if failed {
			all.failing.Delete(t)
		}
		return
	}

	count, _ := all.failed.LoadOrStore(t.at.id().Kind(), new(atomic.Int64))
	count.(*atomic.Int64).Add(1)
	all.failing.LoadOrStore(t, time.Now())

	if t.isOver() {
		all.failing.Delete(t)
	}
}

// Examine reports journals without snapshots, and timers whose last tick failed. The timer that has failed for longest
// stands for its kind.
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
		s := kinds[t.at.id().Kind()]
		s.count++

		if s.oldest == nil || since.Before(s.since) {
			s.oldest = t
			s.since = since
		}

		kinds[t.at.id().Kind()] = s
	}

	for kind, s := range kinds {
		s.oldest.failure.Report(f, wire.Trouble{
			Area: wire.AreaTimer, Name: kind, What: "ticks fail", Next: "Fix the timer's function, or what the cause names",
			Cause: s.oldest.Name + " of " + s.oldest.at.id().String(), Count: s.count,
		})
	}

	for kind, count := range h.timers.failed.Range {
		f.Figure("martinelli_timer_failures_total", "Ticks of timers that have failed here.", float64(count.(*atomic.Int64).Load()), "kind", kind.(string))
	}
}
