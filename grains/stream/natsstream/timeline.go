package natsstream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file keeps positions from repeating. A stream goes back in time when it is restored, or when its server loses what it
// had acknowledged. NATS then gives old sequences to new events, and grains would drop those as duplicates. A stream cannot
// skip far ahead and keep its events, so positions skip instead: a position is the sequence plus a shift.
//
// The ledger has a timeline for each stream, with its shifts and a recent sequence and time. reconcile compares that with
// the server: before a reader makes a consumer, before a silo's first publish, before a deletion, and every noteEvery. If
// the stream lacks that sequence, or has a later event there, all events that were stored since get a new shift. A restored
// cluster adds a shift too.

const (
	// noteEvery is how often a silo notes how far its streams have come.
	noteEvery = 5 * time.Second
	// deposedFor is longer than a server that was cut off believes that it leads a stream.
	deposedFor = 20 * time.Second
	// shiftSlack is added to each shift. It covers clocks that are an hour off.
	shiftSlack = 1 << 32
	// showLoss is for how long a loss is a trouble. The log keeps it.
	showLoss = time.Hour
	// restoredKey is in the metadata of a stream that natsserver has loaded from a backup.
	restoredKey = "martinelli.restored"
	// makerKey is in the metadata of a stream, with the id of the cluster that has made it. Earlier releases set none.
	makerKey = "martinelli.cluster"
)

// shift says that By is added to the sequences from From on, up to the From of the next shift.
type shift struct {
	From uint64 `json:"from"`
	By   uint64 `json:"by"`
}

// shifts are in the order of their sequences.
type shifts []shift

func (all shifts) position(sequence uint64) uint64 {
	for _, s := range slices.Backward(all) {
		if sequence >= s.From {
			return sequence + s.By
		}
	}

	return sequence
}

// sequence returns the greatest sequence whose position is at most position.
func (all shifts) sequence(position uint64) uint64 {
	most := wire.NoEvent
	for _, s := range slices.Backward(all) {
		if position >= s.From+s.By {
			return min(position-s.By, most)
		}
		most = s.From - 1
	}

	return min(position, most)
}

// reached says that a stream has had the sequence Seq, by Time at the latest. Time is zero if it is not known.
type reached struct {
	Seq  uint64    `json:"seq"`
	Time time.Time `json:"time"`
}

// timeline is the ledger's record of a stream.
type timeline struct {
	Cluster string `json:"cluster"`
	// Turn is a generation number. When it grows, silos drop what they know of the stream's sequences, and readers begin anew.
	Turn    int          `json:"turn,omitempty"`
	Shifts  shifts       `json:"shifts,omitempty"`
	Reached reached      `json:"reached"`
	Deleted deletionNote `json:"deleted,omitzero"`
	// Loss says what was missing when that was last found.
	Loss  string    `json:"loss,omitempty"`
	Found time.Time `json:"found,omitzero"`
	// Maker is the cluster that had made the stream when this one first used it. Shared is that time, if the maker was none of
	// this cluster's originals.
	Maker  string    `json:"maker,omitempty"`
	Shared time.Time `json:"shared,omitzero"`
}

var errOtherCluster = errors.New("another cluster has made it, and it is not the one that this cluster has used. " +
	"Check that Config.URL leads to the right servers, or set another Config.Prefix")

// isOfOtherCluster says whether a stream that another cluster has made has replaced the stream that t describes.
func (l *log) isOfOtherCluster(t timeline, info *jetstream.StreamInfo) bool {
	maker, own := info.Config.Metadata[makerKey], l.site.Cluster
	return own != "" && t.Cluster == own && t.Shared.IsZero() && maker != "" && maker != own && maker != t.Maker
}

// timelineCache is what this silo knows of a stream's timeline.
type timelineCache struct {
	mu sync.Mutex
	timeline
	seen reached // the newest event that this silo's readers have got, in this Turn

	announcing chan struct{} // one: a lock, so that the deletions of this silo do not compete for the record
}

func (k *timelineCache) now() (timeline, reached) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.timeline, k.seen
}

// saw records an event that a reader has got. It returns false if the timeline has left the reader's turn, so that its
// shifts are stale.
func (k *timelineCache) saw(turn int, r reached) bool {
	k.mu.Lock()
	defer k.mu.Unlock()

	if turn == k.Turn && r.Seq > k.seen.Seq {
		k.seen = r
	}

	return turn == k.Turn
}

func (l *log) timelineOf(stream string) *timelineCache {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.timelines[stream]
}

// used returns the streams that this silo has published to or read.
func (l *log) used() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.timelines))
}

// adopt takes in a stream's record, unless a later one is known.
func (l *log) adopt(stream string, t timeline) {
	l.mu.Lock()
	defer l.mu.Unlock()

	k := l.timelines[stream]
	if k == nil {
		k = &timelineCache{announcing: make(chan struct{}, 1)}
		l.timelines[stream] = k
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	if t.Turn > k.Turn {
		k.seen = reached{}
		clear(l.scans)
	}

	if t.Turn >= k.Turn {
		k.timeline = t
	}
}

// openNote returns a stream's record, and how to replace it. Without a ledger it is this silo's memory.
func (l *log) openNote(ctx context.Context, stream string) (t timeline, replace func(timeline) error, err error) {
	if l.site.Notes == nil {
		if k := l.timelineOf(stream); k != nil {
			t, _ = k.now()
		}
		return t, func(timeline) error { return nil }, nil
	}

	asking, cancel := context.WithTimeout(ctx, ackTimeout)
	defer cancel()

	b, write, err := l.site.Notes.Open(asking, wire.NewID("martinelli.streams", "timeline/"+l.name(stream)))
	if err == nil && b != nil {
		err = json.Unmarshal(b, &t)
	}

	if err != nil {
		return t, nil, fmt.Errorf("read how far stream %s has come: %w", l.name(stream), err)
	}

	return t, func(t timeline) error {
		b, err := json.Marshal(t)
		if err != nil {
			return err
		}

		ctx, cancel := context.WithTimeout(ctx, ackTimeout)
		defer cancel()

		return write(ctx, b)
	}, nil
}

// compared is the result of reconcile: a stream's timeline, what the server says of the stream, and how to replace the
// timeline.
type compared struct {
	timeline
	*jetstream.StreamInfo
	replace func(timeline) error
}

// reconcile asks the server about a stream, and shifts its positions if it has gone back. had lists further positions that
// the caller knows the stream to have had, those with a time first.
//
// It collects what the stream is known to have reached: by this silo's readers, by the ledger, and by had. It does so before
// it asks the server. So if the stream lacks any of that, it has really gone back, or the answer is from a server that is
// behind. To rule that out for a replicated stream, reconcile asks again for deposedFor. It then writes the new timeline by
// compare-and-swap, and starts over if another silo was faster.
func (l *log) reconcile(ctx context.Context, stream string, had ...reached) (c compared, err error) {
	var doubted time.Time // since when a leader lacks a sequence
	waited := false
	for try, refused := 0, 0; ; try++ {
		var own timeline
		var seen reached
		if k := l.timelineOf(stream); k != nil {
			own, seen = k.now()
		}

		c.timeline, c.replace, err = l.openNote(ctx, stream)
		if err != nil { // before the server is asked, as seen is
			return c, err
		}

		c.StreamInfo, err = l.ask(ctx, stream)
		if err != nil {
			return c, err
		}
		if l.isOfOtherCluster(c.timeline, c.StreamInfo) {
			return c, fmt.Errorf("stream %s of NATS: %w", l.name(stream), errOtherCluster)
		}

		if own.Turn != c.Turn {
			seen = reached{}
		}

		all := []reached{seen, c.Reached}
		for _, position := range had {
			all = append(all, reached{c.Shifts.sequence(position.Seq), position.Time})
		}

		lacks, err := l.lacks(ctx, stream, c.StreamInfo, all...)
		if err != nil {
			return c, err
		}

		if lacks.Seq > c.State.LastSeq && c.Config.Replicas > 1 { // the server that has answered may be behind
			if doubted.IsZero() || c.StreamInfo.Cluster == nil || c.StreamInfo.Cluster.Leader == "" {
				doubted = time.Now()
			}

			if time.Since(doubted) < deposedFor {
				backoff.Sleep(ctx, backoff.Doubled(5*time.Millisecond, try, time.Second))
				continue
			}
		}

		if lacks.Seq != 0 && lacks.Time.IsZero() && !waited { // the reader of another part may know from where on the events are new
			waited = backoff.Sleep(ctx, time.Second)
			continue
		}

		next, err := l.nextTimeline(ctx, stream, c, lacks)
		if err != nil {
			return c, err
		}

		if len(next.Shifts) > 0 { // before the ledger has them
			if err := l.fence(ctx, stream, c.Config); err != nil {
				return c, err
			}
		}

		if next.Turn != c.Turn {
			if err := c.replace(next); err != nil {
				refused++
				if refused < 3 { // another silo has been faster
					continue
				}
				return c, fmt.Errorf("note that stream %s has gone back: %w", l.name(stream), err)
			}

			if next.Found.After(c.Found) {
				l.logger.Error("a stream has lost events. New ones are delivered", slog.String("stream", stream), slog.String("loss", next.Loss))
			}
		}

		c.timeline = next
		l.adopt(stream, next)
		return c, nil
	}
}

// fence keeps silos of earlier releases from a stream. They take positions for sequences, and would skip all events after a
// shift. The mark is in the stream, so it holds if all silos go back to such a release.
//
// The mark is another spelling of the stream's subject transform, which the release 2d1121a refuses. So it needs no new
// format.
func (l *log) fence(ctx context.Context, stream string, config jetstream.StreamConfig) error {
	as := *config.SubjectTransform
	as.Destination = l.destination(stream, true)
	if as == *config.SubjectTransform {
		return nil
	}

	config.SubjectTransform = &as
	ctx, cancel := context.WithTimeout(ctx, ackTimeout)
	defer cancel()

	if _, err := l.js().UpdateStream(ctx, config); err != nil {
		return fmt.Errorf("stream %s of NATS has to be updated, because its positions skip: %w", config.Name, l.explain(err))
	}

	return nil
}

// lacks returns the first of all whose sequence the stream has not reached, or has given to a later event. It returns the
// zero value if there is none.
func (l *log) lacks(ctx context.Context, stream string, info *jetstream.StreamInfo, all ...reached) (reached, error) {
	for _, r := range slices.CompactFunc(all, func(a, b reached) bool { return a.Seq == b.Seq && a.Time.Equal(b.Time) }) {
		switch has := info.State; {
		case r.Seq > has.LastSeq:
			return r, nil
		// Nothing to compare: the time is unknown, the event is gone, or it is the last one and has that time.
		case r.Time.IsZero(), r.Seq < has.FirstSeq, r.Seq == has.LastSeq && r.Time.Equal(has.LastTime):
		default:
			if m, err := l.get(ctx, stream, request{Seq: r.Seq}); err != nil || m != nil && m.Time.After(r.Time) {
				return r, err
			}
		}
	}

	return reached{}, nil
}

// nextTimeline returns what a stream's timeline has to become. That has a new Turn if the stream lacks a sequence, was made
// anew, belongs to a restored cluster, or turns out to be shared. Otherwise the Turn stays, and nothing needs to be written.
//
// A new shift begins at from, the first sequence that may name another event than before. It replaces the shifts from there
// on, and lifts from above every position that can have been given out.
func (l *log) nextTimeline(ctx context.Context, stream string, c compared, lacks reached) (next timeline, err error) {
	next = c.timeline
	from := c.State.LastSeq + 1

	// The original of a restored cluster has gone on after the backup, and others may remember its positions.
	restored := next.Cluster != l.site.Cluster && (next.Cluster != "" || c.Config.Metadata[restoredKey] != "")

	// The stream was made anew. Its first sequence is the time of its making (see ask), so it needs no shift.
	lost := c.Reached.Seq != 0 && c.Config.FirstSeq > c.Reached.Seq+1
	if maker := c.Config.Metadata[makerKey]; next.Cluster != l.site.Cluster {
		next.Maker = maker
		if !restored && maker != "" && maker != l.site.Cluster {
			next.Shared = time.Now()
		}
	}

	switch {
	case lacks.Seq != 0:
		if !lacks.Time.IsZero() { // it may have taken new events already
			from, err = l.firstAfter(ctx, stream, c.State, lacks.Time)
			if err != nil {
				return next, err
			}
		} else if c.Reached.Seq != 0 { // all after that may be new
			from = min(from, c.Reached.Seq+1)
		}

		next.Loss = fmt.Sprintf("it lacks the events after position %d, up to %d at least", c.Shifts.position(from-1), c.Shifts.position(lacks.Seq))
		next.Found = time.Now()
	case lost:
		next.Loss = fmt.Sprintf("it was made anew, without the events up to position %d", c.Shifts.position(c.Reached.Seq))
		next.Found = time.Now()
	case !restored && next.Shared.Equal(c.Shared):
		return next, nil
	}

	if lacks.Seq != 0 || restored {
		// Positions grow by less than one in a microsecond. So nobody has been given one beyond these.
		top := uint64(c.TimeStamp.UnixMicro())
		for _, r := range []reached{lacks, c.Reached, {c.State.LastSeq, c.State.LastTime}} {
			top = max(top, c.Shifts.position(r.Seq))
			if !r.Time.IsZero() {
				top = max(top, c.Shifts.position(r.Seq)+uint64(max(c.TimeStamp.Sub(r.Time), 0).Microseconds()))
			}
		}

		earlier := slices.DeleteFunc(slices.Clone(c.Shifts), func(s shift) bool { return s.From >= from })
		next.Shifts = append(earlier, shift{from, top + shiftSlack - from})
	}

	if lacks.Seq != 0 || lost {
		// The note names sequences of events that the stream no longer has.
		next.Deleted = deletionNote{}
	}

	next.Cluster, next.Turn, next.Reached = l.site.Cluster, next.Turn+1, reached{from - 1, c.TimeStamp}
	return next, nil
}

// firstAfter returns the sequence from which on a stream's events were stored after a time.
func (l *log) firstAfter(ctx context.Context, stream string, has jetstream.StreamState, t time.Time) (uint64, error) {
	low, high := max(has.FirstSeq, 1), has.LastSeq+1
	for low < high {
		middle := low + (high-low)/2
		switch m, err := l.get(ctx, stream, request{Seq: middle, NextFor: l.Prefix + "." + stream + ".>"}); {
		case err != nil:
			return 0, err
		case m == nil || m.Time.After(t):
			high = middle
		default:
			low = m.Seq + 1
		}
	}

	return low, nil
}

// keepNotes notes how far the streams have come that this silo uses, until the log is closed.
func (l *log) keepNotes(life context.Context) {
	for backoff.Sleep(life, noteEvery) {
		for _, stream := range l.used() {
			_ = l.keepNote(life, stream) // another silo was faster, or readers and pings tell of the cause
		}
	}
}

// keepNote raises Reached to the stream's last sequence, unless that has not grown or was noted a moment ago. It also drops
// the holes that the stream's beginning has passed.
func (l *log) keepNote(ctx context.Context, stream string) error {
	c, err := l.reconcile(ctx, stream)
	if err != nil || c.State.LastSeq <= c.Reached.Seq || c.TimeStamp.Sub(c.Reached.Time) < noteEvery/2 {
		return err
	}

	next := c.timeline
	next.Cluster = l.site.Cluster
	next.Reached = reached{c.State.LastSeq, c.TimeStamp}
	next.Deleted.Holes = next.Deleted.Holes.with(nil, c.State.FirstSeq)
	last, err := l.get(ctx, stream, request{Seq: c.State.LastSeq})
	if err != nil {
		return err
	}

	if last != nil {
		next.Reached.Time = last.Time
	}

	err = c.replace(next)
	if err == nil {
		l.adopt(stream, next)
	}

	return err
}

var errShifted = errors.New("the stream has gone back, and its positions have changed")

// examineLosses reports the streams that have lately lost events, or turned out to be shared. l.mu is held.
func (l *log) examineLosses(f *wire.Findings) {
	for stream, k := range l.timelines {
		t, _ := k.now()
		if time.Since(t.Shared) < showLoss {
			f.Trouble(wire.Trouble{
				Area: wire.AreaStream, Name: stream,
				What: "another cluster has made the stream, and its events are delivered here too", Cause: "cluster " + t.Maker,
				Since: t.Shared, Next: "Give each cluster its own Prefix, unless the other one is gone",
			})
		}

		if time.Since(t.Found) < showLoss {
			f.Trouble(wire.Trouble{
				Area: wire.AreaStream, Name: stream, What: "NATS has an older copy of the stream than the cluster expects", Cause: t.Loss, Since: t.Found,
				Next: "Repair what depends on the missing events. New ones are delivered",
			})
		}
	}
}
