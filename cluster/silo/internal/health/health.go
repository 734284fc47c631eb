package health

import (
	"cmp"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/sparse"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// ExamineEvery is how often a silo looks at its health by itself.
	ExamineEvery = 5 * time.Second
	// TroubleAfter is how long work fails before that is a trouble. Much fails for a moment when a silo dies.
	TroubleAfter = 5 * time.Second
	// remindEvery is how often the log repeats a trouble.
	remindEvery = 10 * time.Minute
	// linesAtOnce is how many lines of one message a look at the health logs. The log would leave out more: see sparse.
	linesAtOnce = sparse.Lines / 3
	// causeLength bounds a cause, in characters.
	causeLength = 500
)

// Health collects what the background work of an incarnation says about itself. Reports, the live page, the log and metrics
// show it. /healthz and /readyz do not: to restart a silo, or to take it out of service, mends no handler and no database.
type Health struct {
	life *lifetime.Life

	mu      sync.Mutex
	sources []func(*wire.Findings)
	found   map[trouble.ID]time.Time // when each present trouble was first found
}

// New returns a Health without sources. Its polls end with life.
func New(life *lifetime.Life) *Health { return &Health{life: life} }

// Watch has examine called whenever the incarnation looks at its health, until the incarnation ends.
func (h *Health) Watch(examine func(*wire.Findings)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sources = append(h.sources, examine)
}

// Chore returns where a loop of the silo itself notes its errors. While the loop fails, that is a trouble with the given
// name, description and advice.
func (h *Health) Chore(name, what, next string) *wire.Failing {
	failing := new(wire.Failing)
	h.Watch(func(f *wire.Findings) {
		failing.Report(f, wire.Trouble{Area: wire.AreaSilo, Name: name, What: what, Next: next})
	})
	return failing
}

// Examine asks all sources, and returns the troubles that have lasted for TroubleAfter, oldest first. A trouble whose source
// does not say since when it lasts counts from the first call that found it. One that a call does not find is forgotten.
func (h *Health) Examine() ([]trouble.Trouble, []wire.Figure) {
	h.mu.Lock()
	sources := h.sources
	h.mu.Unlock()

	var f wire.Findings
	for _, examine := range sources {
		examine(&f)
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	now := time.Now()
	before := h.found
	h.found = map[trouble.ID]time.Time{}
	var all []trouble.Trouble
	for _, t := range f.Troubles {
		one := trouble.Trouble{Area: t.Area, Name: t.Name, What: t.What, Next: t.Next, Cause: t.Cause, Count: t.Count}
		found := cmp.Or(before[one.ID()], now)
		h.found[one.ID()] = found

		if t.Since.IsZero() || t.Since.After(now) { // a stored time may be from a clock that was ahead
			t.Since = found
		}

		if age := now.Sub(t.Since); age >= TroubleAfter {
			one.Seconds = age.Seconds()
			all = append(all, one)
		}
	}

	all = trouble.Merge(all)
	for i, t := range all {
		if short := fmt.Sprintf("%.*s", causeLength, t.Cause); len(short) < len(t.Cause) {
			all[i].Cause = short + "…"
		}
	}

	return all, f.Figures
}

// LogTo logs troubles until the incarnation ends.
func (h *Health) LogTo(to *slog.Logger) {
	log := troubleLog{Logger: to}
	h.life.Go(func() {
		h.life.Repeat(ExamineEvery, func() {
			all, _ := h.Examine()
			log.tell(all)
		})
	})
}

// troubleLog logs when a trouble begins and ends, and now and then in between.
type troubleLog struct {
	*slog.Logger
	said map[trouble.ID]time.Time // when each trouble was last logged; its end is still to be logged
}

// tell logs the present troubles that are new, or due for a reminder, and then those that have ended. Each sort gets
// linesAtOnce lines, and the rest waits for the next call.
func (l *troubleLog) tell(all []trouble.Trouble) {
	before := l.said
	l.said = map[trouble.ID]time.Time{}
	lines := 0
	for _, t := range all {
		said := before[t.ID()]
		delete(before, t.ID())
		if time.Since(said) >= remindEvery && lines < linesAtOnce {
			lines++
			said = time.Now()
			l.Warn("a trouble lasts", "area", t.Area, "name", t.Name, "what", t.What, "affected",
				t.Count, "for", t.Age().Round(time.Second), "cause", t.Cause, "next", t.Next)
		}

		if !said.IsZero() {
			l.said[t.ID()] = said
		}
	}

	lines = 0
	for id, said := range before {
		lines++
		if lines > linesAtOnce {
			l.said[id] = said // for the next time
			continue
		}

		l.Info("a trouble has ended on this silo", "area", id.Area, "name", id.Name, "what", id.What)
	}
}
