package reminder

import (
	"fmt"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// problem is why work is not delivered, and what an administrator can do.
type problem struct{ what, next string }

var (
	methodFails  = &problem{"the method fails, and is tried again", "Fix the cause. After its last try the work becomes a dead letter"}
	runFails     = &problem{"runs cannot go on, and are tried again", "Run siloctl sagas --stuck"}
	notTaken     = &problem{"no grain takes the call", "Check that a silo with this method is up, and is not overloaded"}
	notActivated = &problem{"the grain fails to activate, and its ticks wait", "Fix its OnActivate, or the provider of its state"}
	ticksSkipped = &problem{
		"the method fails, and its ticks are skipped because there is no room for more dead letters",
		"Fix the cause, and retry or drop letters with siloctl dead-letters",
	}
	noMethod   = &problem{"this build lacks the method, and its work waits", "Restore the method, or finish the upgrade"}
	noSchedule = &problem{"this silo cannot read the schedule, and its ticks wait", "Give the silo the schedule's time zone, or set another schedule"}
)

// failure is why the last try of an entry has not succeeded.
type failure struct {
	*problem
	err   error
	since time.Time // of the first in a row
}

// fails notes a failure. s.mu is held.
func (e *entry) fails(p *problem, err error) {
	f, before := e.queue.failing[e]
	if !before {
		f.since = time.Now()
	}
	if p == methodFails && e.isSaga() {
		p = runFails
	}

	f.problem = p
	f.err = err
	e.queue.failing[e] = f
}

// recovers forgets the entry's failure. s.mu is held.
func (e *entry) recovers() { delete(e.queue.failing, e) }

// Examine reports the work that fails on this silo. It costs a look at each such reminder.
func (s *Service) Examine(f *wire.Findings) {
	if r, is := s.source.(*remote); is {
		r.examine(f)
	}

	const majority = "Check that a majority of the silos is up"
	s.noting.Report(f, wire.Trouble{Area: wire.AreaReminder, Name: "progress", What: "delivered ticks cannot be noted, and may come again", Next: majority})

	s.sweeping.Report(f, wire.Trouble{
		Area: wire.AreaDurableCall,
		Name: "progress",
		What: "finished calls and ticks cannot be removed, and may come again",
		Next: majority,
	})

	s.mu.Lock()
	defer s.mu.Unlock()

	for grain, err := range s.unreadable {
		f.Trouble(wire.Trouble{
			Area: wire.AreaReminder, Name: grain.Kind(), What: "the stored reminders of a grain cannot be read", Count: 1,
			Next: "Run the release that has stored them", Cause: grain.String() + ": " + fmt.Sprint(err),
		})
	}

	for of, q := range s.queues {
		area := wire.AreaReminder
		source := wire.FromTick
		name := of.kind + "." + q.name

		if of.post {
			area = wire.AreaDurableCall
			source = wire.FromCall
		}

		f.Figure("martinelli_background_failures_total", "Tries of ticks and durable calls that have failed.",
			float64(q.failures), "source", source, "name", name)
		f.Figure("martinelli_background_running", "Ticks and durable calls that this silo has under way.",
			float64(q.calls+q.slow), "source", source, "name", name)

		if saga, is := strings.CutPrefix(of.kind, txn.SagaPrefix); is {
			area = wire.AreaSaga
			name = saga
		}

		q.examine(f, area, name)
	}
}

// examine reports one trouble for each problem, with the entry that has failed for longest.
func (q *queue) examine(f *wire.Findings, area, name string) {
	oldest := map[*problem]*entry{}
	counts := map[*problem]int{}
	for e, failed := range q.failing {
		counts[failed.problem]++
		if oldest[failed.problem] == nil || failed.since.Before(q.failing[oldest[failed.problem]].since) {
			oldest[failed.problem] = e
		}
	}

	for p, e := range oldest {
		failed := q.failing[e]
		t := wire.Trouble{Area: area, Name: name, What: p.what, Next: p.next, Cause: e.to().String(), Count: counts[p], Since: failed.since}
		if failed.err != nil {
			t.Cause += ": " + fmt.Sprint(failed.err)
		}

		f.Trouble(t)
	}
}

// Failure is how a tick or a durable call has failed since this silo took it over.
type Failure struct {
	ID uint64 // as in wire.Reminder
	// Attempts counts those that have reached the method. What is as in wire.Trouble.
	Attempts int64
	What     string
	Err      error     // it may be nil
	Next     time.Time // zero while an attempt is running
}

// Failures returns the work that a grain stores and that fails on this silo.
func (s *Service) Failures(grain wire.ID) (all []Failure) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, e := range s.held[grain] {
		failed, isFailing := e.queue.failing[e]
		if !isFailing {
			continue
		}

		f := Failure{ID: e.ID, Attempts: e.try, What: failed.what, Err: failed.err}
		if !e.busy {
			f.Next = e.next
		}
		all = append(all, f)
	}

	return all
}
