package backfill

import (
	"cmp"
	"context"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The stored events of a stream are never converted. So for their migration, the job only reads the stream periodically, and
// records that it is done when no old event is left. job.work calls pollEvents instead of converting records.

// eventScan searches a stream whose events have a migration for events in an old version. The events stay as they are, so the
// migration is done when no old one is left.
type eventScan struct {
	log     wire.EventLog
	stream  string
	version uint32
	// checkedUpTo holds, for each partition of the stream's keys, the position up to which no event is old.
	checkedUpTo [wire.EventParts]uint64
}

// pollEvents periodically looks for old events, on a single silo, and records when there are none.
func (j *job) pollEvents(ctx context.Context, p plan) {
	if j.goal != p.goal {
		j.goal = p.goal
		j.nextCheck = time.Time{}
		j.checkInterval = 0
	}

	// The silo that checks is the one that serves the slot of the kind's empty key. Standing returns the slots that this silo may
	// serve.
	if _, holds := j.States.Host.Standing().Holds(wire.NewID(j.baseReport.Kind, "")); !holds || j.progress().Reached == p.goal {
		j.passFailure.Note(nil)
		return
	}

	if time.Now().Before(j.nextCheck) {
		return
	}

	found, err := p.events.hasOld(ctx)
	if err == nil && !found {
		all := view.SlotsWhere(func(int) bool { return true })
		err = j.updateProgress(ctx, p.goal, func(previous progress) progress {
			previous.Slots, previous.Reached = all[:], previous.Goal
			return previous
		})
	}

	j.passFailure.Note(err)
	j.checkInterval = max(minCheckInterval, backoff.Next(j.checkInterval, maxCheckInterval))
	j.nextCheck = time.Now().Add(j.checkInterval)
}

// hasOld reads up to the first old event. That event is the only one that it reads twice. The keys of a stream are divided into
// partitions (wire.EventParts), which are read one by one. A read does not end by itself, so each stops at the position that was
// the last at the start. A read also yields control records (their Mark is not zero), which are not events: such a record only
// indicates how far the read has come.
func (s *eventScan) hasOld(ctx context.Context) (found bool, err error) {
	var last uint64

	// A read after NoEvent begins with a control record for the last position.
	err = s.read(ctx, wire.EventQuery{After: wire.NoEvent, Part: 1}, func(e wire.Event) bool {
		last = e.Position
		return false
	})

	for i := 0; i < len(s.checkedUpTo) && err == nil && !found; i++ {
		if s.checkedUpTo[i] >= last {
			continue
		}

		err = s.read(ctx, wire.EventQuery{After: s.checkedUpTo[i], Part: i + 1}, func(e wire.Event) bool {
			found = e.Mark == 0 && wire.VersionOf(e.Data) < s.version
			if !found {
				s.checkedUpTo[i] = e.Position
			}
			return !found && e.Position < last
		})
	}

	return found, err
}

// read calls each with events and control records until it returns false.
func (s *eventScan) read(ctx context.Context, q wire.EventQuery, each func(wire.Event) bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	idleTimer := time.AfterFunc(listIdleTimeout, func() { cancel(errListIdle) })
	defer idleTimer.Stop()

	q.Stream = s.stream
	q.Marks = true

	for e, err := range s.log.Read(ctx, q) {
		idleTimer.Reset(listIdleTimeout)
		if err != nil || !each(e) {
			return err
		}
	}

	return cmp.Or(context.Cause(ctx), errListIdle)
}
