package silo

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// examineEvery is how often a silo looks at its health by itself.
	examineEvery = 5 * time.Second
	// troubleAfter is how long work fails before that is a trouble. Much fails for a moment when a silo dies.
	troubleAfter = 5 * time.Second
	// remindEvery is how often the log repeats a trouble.
	remindEvery = 10 * time.Minute
	// linesAtOnce is how many lines of one message a look at the health logs. The log would leave out more: see sparse.
	linesAtOnce = sparseLines / 3
	// causeLength bounds a cause, in characters.
	causeLength = 500
)

// health collects what the background work of a run says about itself. Reports, the live page, the log and metrics show it.
// /healthz and /readyz do not: to restart a silo, or to take it out of service, mends no handler and no database.
type health struct {
	mu      sync.Mutex
	sources []func(*wire.Findings)
	found   map[trouble.ID]time.Time // when each present trouble was first found
}

// Watch has examine called whenever the run looks at its health, until the run ends.
func (h *health) Watch(examine func(*wire.Findings)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sources = append(h.sources, examine)
}

// chore returns where a loop of the silo itself notes its errors.
func (h *health) chore(name, what, next string) *wire.Failing {
	failing := new(wire.Failing)
	h.Watch(func(f *wire.Findings) {
		failing.Report(f, wire.Trouble{Area: wire.AreaSilo, Name: name, What: what, Next: next})
	})
	return failing
}

// examine asks all sources. The oldest trouble comes first.
func (h *health) examine() ([]trouble.Trouble, []wire.Figure) {
	h.mu.Lock()
	sources := h.sources
	h.mu.Unlock()
	var f wire.Findings
	for _, examine := range sources {
		examine(&f)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	now, before := time.Now(), h.found
	h.found = map[trouble.ID]time.Time{}
	var all []trouble.Trouble
	for _, t := range f.Troubles {
		one := trouble.Trouble{Area: t.Area, Name: t.Name, What: t.What, Next: t.Next, Cause: t.Cause, Count: t.Count}
		found := cmp.Or(before[one.ID()], now)
		if h.found[one.ID()] = found; t.Since.IsZero() || t.Since.After(now) { // a stored time may be from a clock that was ahead
			t.Since = found
		}
		if age := now.Sub(t.Since); age >= troubleAfter {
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

// troublesToSend are those that fit into a message beside the rest of a report.
func (s *run) troublesToSend() []trouble.Trouble {
	all, _ := s.health.examine()
	return trouble.Fit(all, s.config.MaxMessage/4+overhead/16)
}

// watchHealth starts the polls, and logs troubles until the run ends.
func (s *run) watchHealth() {
	s.health.Watch(s.reminders.Examine)
	s.health.Watch(s.letters.Examine)
	s.health.Watch(s.flows.Examine)
	s.health.Watch(s.variables.Examine)
	s.health.Watch(s.grains.Examine)
	s.health.Watch(s.backfill.Examine)
	s.health.Watch(s.backfill.States.Examine)
	if log, ok := s.events.(interface{ Examine(*wire.Findings) }); ok {
		s.health.Watch(log.Examine)
	}
	s.health.Watch(s.examineDisks)
	s.health.Watch(s.examineZones)
	if s.config.DataDir != "" {
		s.loops.Go(s.probeStreams)
	}
	s.pollProviders()
	s.pollSagas()
	s.pollClocks()
	log := troubleLog{Logger: s.log}
	s.loops.Go(func() {
		s.repeat(examineEvery, func() {
			all, _ := s.health.examine()
			log.tell(all)
		})
	})
}

// repeat calls f now, and then periodically until the run ends.
func (s *run) repeat(every time.Duration, f func()) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for s.life.Err() == nil {
		f()
		select {
		case <-tick.C:
		case <-s.life.Done():
		}
		s.views.Lull.Await(s.life.Done())
	}
}

// troubleLog logs when a trouble begins and ends, and now and then in between.
type troubleLog struct {
	*slog.Logger
	said map[trouble.ID]time.Time
}

func (l *troubleLog) tell(all []trouble.Trouble) {
	before := l.said
	l.said = map[trouble.ID]time.Time{}
	lines := 0
	for _, t := range all {
		said := before[t.ID()]
		if delete(before, t.ID()); time.Since(said) >= remindEvery && lines < linesAtOnce {
			lines++
			said = time.Now()
			l.Warn("a trouble lasts", "area", t.Area, "name", t.Name, "what", t.What, "affected", t.Count, "for", t.Age().Round(time.Second), "cause", t.Cause, "next", t.Next)
		}
		if !said.IsZero() {
			l.said[t.ID()] = said
		}
	}
	lines = 0
	for id, said := range before {
		if lines++; lines > linesAtOnce {
			l.said[id] = said // for the next time
			continue
		}
		l.Info("a trouble has ended on this silo", "area", id.Area, "name", id.Name, "what", id.What)
	}
}

// measureHealth tells the troubles, and the figures of background work.
func (s *run) measureHealth(out sheet) {
	all, figures := s.health.examine()
	out.gauge("martinelli_troubles", "Troubles here: background work that has been failing for five seconds or longer. The command siloctl status describes them.", float64(len(all)))
	told := map[[2]string]bool{}
	for _, t := range all {
		if of := [2]string{t.Area, t.Name}; !told[of] {
			told[of] = true
			out.gauge("martinelli_trouble_seconds", "How long the oldest trouble of this area and name has lasted here.", t.Seconds, "area", t.Area, "name", t.Name)
		}
	}
	order := func(a, b wire.Figure) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), slices.Compare(a.Labels, b.Labels))
	}
	slices.SortFunc(figures, order)
	for i, f := range figures {
		switch {
		case i+1 < len(figures) && order(f, figures[i+1]) == 0:
			figures[i+1].Value += f.Value
		case strings.HasSuffix(f.Name, "_total"):
			out.counter(f.Name, f.Help, uint64(f.Value), f.Labels...)
		default:
			out.gauge(f.Name, f.Help, f.Value, f.Labels...)
		}
		if i+1 < len(figures) && figures[i+1].Name == f.Name {
			figures[i+1].Help = f.Help // Prometheus takes one help text for a name
		}
	}
}
