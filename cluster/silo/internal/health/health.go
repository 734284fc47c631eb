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
	// ExamineEvery is how often a silo checks its own health.
	ExamineEvery = 5 * time.Second
	// TroubleAfter is how long work must fail before it causes a health warning. Many things fail briefly when a silo dies.
	TroubleAfter = 5 * time.Second
	// remindEvery is how often the log repeats a warning.
	remindEvery = 10 * time.Minute
	// maxLinesPerCheck is how many lines with the same message one health check logs. The log would suppress further lines: see
	// package sparse.
	maxLinesPerCheck = sparse.Lines / 3
	// maxCauseLength limits the length of a cause, in characters.
	maxCauseLength = 500
)

// Health collects the status that the background work of an incarnation reports. Reports, the dashboard, the log and metrics show
// it. /healthz and /readyz do not, because restarting a silo, or taking it out of service, does not fix a failing handler or
// database.
type Health struct {
	life *lifetime.Life

	mu        sync.Mutex
	sources   []func(*wire.Findings)
	firstSeen map[trouble.ID]time.Time // when each current warning was first seen
}

// New returns a Health without sources. Its polls end with life.
func New(life *lifetime.Life) *Health { return &Health{life: life} }

// Watch registers examine to be called at each health check, until the incarnation ends.
func (h *Health) Watch(examine func(*wire.Findings)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sources = append(h.sources, examine)
}

// Chore returns the wire.Failing in which a background loop of the silo itself records its errors. While the loop fails, there is
// a health warning with the given name, description and advice.
func (h *Health) Chore(name, description, advice string) *wire.Failing {
	failing := new(wire.Failing)
	h.Watch(func(f *wire.Findings) {
		failing.Report(f, wire.Trouble{Area: wire.AreaSilo, Name: name, What: description, Next: advice})
	})
	return failing
}

// Examine calls all sources, and returns the health warnings that have lasted for TroubleAfter, oldest first, and the metric
// values. If a source does not report when a warning began, the warning counts from the first call that found it. A warning that
// a call does not find is forgotten.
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
	previous := h.firstSeen
	h.firstSeen = map[trouble.ID]time.Time{}
	var all []trouble.Trouble
	for _, t := range f.Troubles {
		warning := trouble.Trouble{Area: t.Area, Name: t.Name, What: t.What, Next: t.Next, Cause: t.Cause, Count: t.Count}
		firstSeen := cmp.Or(previous[warning.ID()], now)
		h.firstSeen[warning.ID()] = firstSeen

		if t.Since.IsZero() || t.Since.After(now) { // a stored time may be from a clock that was ahead
			t.Since = firstSeen
		}

		if age := now.Sub(t.Since); age >= TroubleAfter {
			warning.Seconds = age.Seconds()
			all = append(all, warning)
		}
	}

	all = trouble.Merge(all)
	for i, t := range all {
		if truncated := fmt.Sprintf("%.*s", maxCauseLength, t.Cause); len(truncated) < len(t.Cause) {
			all[i].Cause = truncated + "…"
		}
	}

	return all, f.Figures
}

// LogTo logs health warnings until the incarnation ends.
func (h *Health) LogTo(logger *slog.Logger) {
	log := warningLog{Logger: logger}
	h.life.Go(func() {
		h.life.Repeat(ExamineEvery, func() {
			all, _ := h.Examine()
			log.logChanges(all)
		})
	})
}

// warningLog logs when a health warning begins and ends, and periodically in between.
type warningLog struct {
	*slog.Logger
	lastLogged map[trouble.ID]time.Time // when each warning was last logged; its end is still to be logged
}

// logChanges logs the current warnings that are new, or due to be logged again, and then those that have ended. Each of the two
// groups gets maxLinesPerCheck lines, and the rest waits for the next call.
func (l *warningLog) logChanges(all []trouble.Trouble) {
	previous := l.lastLogged
	l.lastLogged = map[trouble.ID]time.Time{}
	lines := 0
	for _, t := range all {
		loggedAt := previous[t.ID()]
		delete(previous, t.ID())
		if time.Since(loggedAt) >= remindEvery && lines < maxLinesPerCheck {
			lines++
			loggedAt = time.Now()
			l.Warn("a health warning persists", "area", t.Area, "name", t.Name, "what", t.What, "affected",
				t.Count, "for", t.Age().Round(time.Second), "cause", t.Cause, "next", t.Next)
		}

		if !loggedAt.IsZero() {
			l.lastLogged[t.ID()] = loggedAt
		}
	}

	lines = 0
	for id, loggedAt := range previous {
		lines++
		if lines > maxLinesPerCheck {
			l.lastLogged[id] = loggedAt // keep it for the next call
			continue
		}

		l.Info("a health warning has ended on this silo", "area", id.Area, "name", id.Name, "what", id.What)
	}
}
