package reminder

import (
	"fmt"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// problem describes why work (a tick or a durable call) is not delivered. Its field next is the next step that an administrator
// can take.
type problem struct{ description, next string }

var (
	methodFails  = &problem{"the method fails, and is being retried", "Fix the cause. After its last attempt the work becomes a dead letter"}
	runFails     = &problem{"runs cannot continue, and are being retried", "Run siloctl sagas --stuck"}
	notAccepted  = &problem{"no grain accepts the call", "Check that a silo with this method is up, and is not overloaded"}
	notActivated = &problem{"the grain fails to activate, and its ticks wait", "Fix its OnActivate, or the provider of its state"}
	ticksSkipped = &problem{
		"the method fails, and its ticks are skipped because the limit of dead letters is reached",
		"Fix the cause, and retry or drop dead letters with siloctl dead-letters",
	}
	noMethod   = &problem{"this build lacks the method, and its work waits", "Restore the method, or finish the upgrade"}
	noSchedule = &problem{"this silo cannot read the schedule, and its ticks wait", "Give the silo the schedule's time zone, or set another schedule"}
)

// failure is why the last attempt of an entry has not succeeded.
type failure struct {
	*problem
	err   error
	since time.Time // the time of the first of the consecutive failures
}

// recordFailure records why the entry has failed. s.mu is held.
func (e *entry) recordFailure(p *problem, err error) {
	f, wasFailing := e.queue.failing[e]
	if !wasFailing {
		f.since = time.Now()
	}
	if p == methodFails && e.isSaga() {
		p = runFails
	}

	f.problem = p
	f.err = err
	e.queue.failing[e] = f
}

// clearFailure forgets the entry's failure. s.mu is held.
func (e *entry) clearFailure() { delete(e.queue.failing, e) }

// Examine reports health warnings for the work that fails on this silo. Its cost is linear in the number of failing entries.
func (s *Service) Examine(f *wire.Findings) {
	if r, ok := s.source.(*remote); ok {
		r.examine(f)
	}

	const majority = "Check that a majority of the silos is up"
	s.progressFailures.Report(f, wire.Trouble{
		Area: wire.AreaReminder,
		Name: "progress",
		What: "delivered ticks cannot be recorded, and may be repeated",
		Next: majority,
	})

	s.sweepFailures.Report(f, wire.Trouble{
		Area: wire.AreaDurableCall,
		Name: "progress",
		What: "finished calls and ticks cannot be removed, and may be repeated",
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

	for key, q := range s.queues {
		area := wire.AreaReminder
		source := wire.FromTick
		name := key.kind + "." + q.name

		if key.isCall {
			area = wire.AreaDurableCall
			source = wire.FromCall
		}

		// Figure adds the value of a metric.
		f.Figure("martinelli_background_failures_total", "Attempts of ticks and durable calls that have failed.",
			float64(q.failures), "source", source, "name", name)
		f.Figure("martinelli_background_running", "Ticks and durable calls that this silo has under way.",
			float64(q.calls+q.slow), "source", source, "name", name)

		if saga, ok := strings.CutPrefix(key.kind, txn.SagaPrefix); ok {
			area = wire.AreaSaga
			name = saga
		}

		q.examine(f, area, name)
	}
}

// examine reports one health warning for each problem, with the entry that has been failing longest.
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
		warning := wire.Trouble{Area: area, Name: name, What: p.description, Next: p.next, Cause: e.receiver().String(), Count: counts[p], Since: failed.since}
		if failed.err != nil {
			warning.Cause += ": " + fmt.Sprint(failed.err)
		}

		f.Trouble(warning)
	}
}

// Failure describes how a tick or a durable call has failed since this silo took it over.
type Failure struct {
	ID uint64 // as in wire.Reminder
	// Attempts counts the attempts that have reached the method. What describes the problem, as in wire.Trouble.
	Attempts int64
	What     string
	Err      error     // it may be nil
	Next     time.Time // zero while an attempt is running
}

// Failures returns the work that a grain stores and that fails on this silo.
func (s *Service) Failures(grain wire.ID) (all []Failure) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, e := range s.byOwner[grain] {
		failed, isFailing := e.queue.failing[e]
		if !isFailing {
			continue
		}

		f := Failure{ID: e.ID, Attempts: e.failedAttempts, What: failed.description, Err: failed.err}
		if !e.busy {
			f.Next = e.next
		}
		all = append(all, f)
	}

	return all
}
