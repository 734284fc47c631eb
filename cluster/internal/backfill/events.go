package backfill

import (
	"cmp"
	"context"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Nobody converts the stored events of a stream. So for their migration, the job only reads the stream now and then, and
// records that it is done when no old event is left. job.work calls watch in place of a pass.

// events is a stream whose events have a migration. They stay as they are, so the migration is done when no old one is left.
type events struct {
	log     wire.EventLog
	stream  string
	version uint32
	// newer has, for each part, the position up to which no event is old.
	newer [wire.EventParts]uint64
}

// watch looks for old events now and then, on one silo, and notes when there is none.
func (j *job) watch(ctx context.Context, p plan) {
	if j.goal != p.goal {
		j.goal = p.goal
		j.check = time.Time{}
		j.since = 0
	}

	// The one silo that looks is the holder of the kind's empty key.
	if _, holds := j.States.Host.Standing().Holds(wire.NewID(j.title.Kind, "")); !holds || j.progress().Reached == p.goal {
		j.passing.Note(nil)
		return
	}

	if time.Now().Before(j.check) {
		return
	}

	found, err := p.events.hasOld(ctx)
	if err == nil && !found {
		all := view.SlotsWhere(func(int) bool { return true })
		err = j.record(ctx, p.goal, func(was progress) progress {
			was.Slots, was.Reached = all[:], was.Goal
			return was
		})
	}

	j.passing.Note(err)
	j.since = max(firstCheck, backoff.Next(j.since, lastCheck))
	j.check = time.Now().Add(j.since)
}

// hasOld reads up to the first old event. It reads no event twice, but that one. The keys of a stream are divided into
// parts, which are read one by one. A read does not end by itself, so each stops at the position that was the last at the
// start. A mark is no event: it only tells how far the read has come.
func (s *events) hasOld(ctx context.Context) (found bool, err error) {
	var last uint64

	// A read after NoEvent begins with a mark of the last position.
	err = s.read(ctx, wire.EventQuery{After: wire.NoEvent, Part: 1}, func(e wire.Event) bool {
		last = e.Position
		return false
	})

	for i := 0; i < len(s.newer) && err == nil && !found; i++ {
		if s.newer[i] >= last {
			continue
		}

		err = s.read(ctx, wire.EventQuery{After: s.newer[i], Part: i + 1}, func(e wire.Event) bool {
			found = e.Mark == 0 && wire.VersionOf(e.Data) < s.version
			if !found {
				s.newer[i] = e.Position
			}
			return !found && e.Position < last
		})
	}

	return found, err
}

// read calls each with events and marks until that returns false.
func (s *events) read(ctx context.Context, q wire.EventQuery, each func(wire.Event) bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	silent := time.AfterFunc(listSilence, func() { cancel(errSilent) })
	defer silent.Stop()

	q.Stream = s.stream
	q.Marks = true

	for e, err := range s.log.Read(ctx, q) {
		silent.Reset(listSilence)
		if err != nil || !each(e) {
			return err
		}
	}

	return cmp.Or(context.Cause(ctx), errSilent)
}
