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

// A stream goes back in time when it is restored, or when its server loses what it had acknowledged. It then gives old
// sequences to new events, and grains would drop those. A stream cannot skip far ahead and keep its events. So positions skip:
// the ledger notes how far each stream has come, and from which sequences on its positions are shifted.
//
// The note is a sequence with its time. A reader compares it with the server before it begins. If the stream lacks that
// sequence, or has a later event there, the positions of all events that were stored since are shifted. A restored
// cluster shifts them too.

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

// shift is added to the sequences from one on, up to that of the next shift.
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

// sequence returns the last one that is at a position, or before it.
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

// reached is a sequence that a stream has had, and when at the latest it got that. The time is zero if it is not known.
type reached struct {
	Seq  uint64    `json:"seq"`
	Time time.Time `json:"time"`
}

// timeline is the ledger's record of a stream.
type timeline struct {
	Cluster string `json:"cluster"`
	// Turn grows when what silos know of the stream's sequences is void.
	Turn    int     `json:"turn,omitempty"`
	Shifts  shifts  `json:"shifts,omitempty"`
	Reached reached `json:"reached"`
	Deleted head    `json:"deleted,omitzero"`
	// Loss says what was missing when that was last found.
	Loss  string    `json:"loss,omitempty"`
	Found time.Time `json:"found,omitzero"`
	// Maker is the cluster that had made the stream when this one first used it. Shared is that time, if the maker was none of
	// this cluster's originals.
	Maker  string    `json:"maker,omitempty"`
	Shared time.Time `json:"shared,omitzero"`
}

var errStranger = errors.New("another cluster has made it, and it is not the one that this cluster has used. Check that Config.URL leads to the right servers, or set another Config.Prefix")

// isStranger says whether a stream has taken the place of the one that a record is of.
func (l *log) isStranger(t timeline, info *jetstream.StreamInfo) bool {
	maker, own := info.Config.Metadata[makerKey], l.site.Cluster
	return own != "" && t.Cluster == own && t.Shared.IsZero() && maker != "" && maker != own && maker != t.Maker
}

// course is what this silo knows of a stream's timeline.
type course struct {
	mu sync.Mutex
	timeline
	seen reached // by its readers, in this turn

	announcing chan struct{} // one: a lock, so that the deletions of this silo do not compete for the record
}

func (k *course) now() (timeline, reached) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.timeline, k.seen
}

// saw takes note of what a reader has got. It returns false if the reader's turn is over.
func (k *course) saw(turn int, r reached) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if turn == k.Turn && r.Seq > k.seen.Seq {
		k.seen = r
	}
	return turn == k.Turn
}

func (l *log) timelineOf(stream string) *course {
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
		k = &course{announcing: make(chan struct{}, 1)}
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

// compared is a stream beside its record.
type compared struct {
	timeline
	*jetstream.StreamInfo
	replace func(timeline) error
}

// reconcile asks the server about a stream, and shifts its positions if it has gone back. Had are positions that the
// stream has had, first those with a time.
func (l *log) reconcile(ctx context.Context, stream string, had ...reached) (c compared, err error) {
	var doubted time.Time // since when a leader lacks a sequence
	waited := false
	for try, refused := 0, 0; ; try++ {
		var own timeline
		var seen reached
		if k := l.timelineOf(stream); k != nil {
			own, seen = k.now()
		}
		if c.timeline, c.replace, err = l.openNote(ctx, stream); err != nil { // before the server is asked, as seen is
			return c, err
		}
		if c.StreamInfo, err = l.ask(ctx, stream); err != nil {
			return c, err
		}
		if l.isStranger(c.timeline, c.StreamInfo) {
			return c, fmt.Errorf("stream %s of NATS: %w", l.name(stream), errStranger)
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
		next, err := l.nextTurn(ctx, stream, c, lacks)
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
				if refused++; refused < 3 { // another silo has been faster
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
	if as.Destination = l.destination(stream, true); as == *config.SubjectTransform {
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

// lacks returns the first of some sequences that a stream does not have, or has given to a later event. It is zero for none.
func (l *log) lacks(ctx context.Context, stream string, info *jetstream.StreamInfo, all ...reached) (reached, error) {
	for _, r := range slices.CompactFunc(all, func(a, b reached) bool { return a.Seq == b.Seq && a.Time.Equal(b.Time) }) {
		switch has := info.State; {
		case r.Seq > has.LastSeq:
			return r, nil
		case r.Time.IsZero(), r.Seq < has.FirstSeq, r.Seq == has.LastSeq && r.Time.Equal(has.LastTime):
		default:
			if m, err := l.get(ctx, stream, request{Seq: r.Seq}); err != nil || m != nil && m.Time.After(r.Time) {
				return r, err
			}
		}
	}
	return reached{}, nil
}

// nextTurn returns what a stream's record has to become.
func (l *log) nextTurn(ctx context.Context, stream string, c compared, lacks reached) (next timeline, err error) {
	next, from := c.timeline, c.State.LastSeq+1
	// The original of a restored cluster has gone on after the backup, and others may remember its positions.
	restored := next.Cluster != l.site.Cluster && (next.Cluster != "" || c.Config.Metadata[restoredKey] != "")
	lost := c.Reached.Seq != 0 && c.Config.FirstSeq > c.Reached.Seq+1
	if maker := c.Config.Metadata[makerKey]; next.Cluster != l.site.Cluster {
		if next.Maker = maker; !restored && maker != "" && maker != l.site.Cluster {
			next.Shared = time.Now()
		}
	}
	switch {
	case lacks.Seq != 0:
		if !lacks.Time.IsZero() { // it may have taken new events already
			if from, err = l.firstAfter(ctx, stream, c.State, lacks.Time); err != nil {
				return next, err
			}
		} else if c.Reached.Seq != 0 { // all after that may be new
			from = min(from, c.Reached.Seq+1)
		}
		next.Loss, next.Found = fmt.Sprintf("it lacks the events after position %d, up to %d at least", c.Shifts.position(from-1), c.Shifts.position(lacks.Seq)), time.Now()
	case lost:
		next.Loss, next.Found = fmt.Sprintf("it was made anew, without the events up to position %d", c.Shifts.position(c.Reached.Seq)), time.Now()
	case !restored && next.Shared.Equal(c.Shared):
		return next, nil
	}
	if lacks.Seq != 0 || restored {
		// Positions grow by less than one in a microsecond. So nobody has been given one beyond these.
		top := uint64(c.TimeStamp.UnixMicro())
		for _, r := range []reached{lacks, c.Reached, {c.State.LastSeq, c.State.LastTime}} {
			if top = max(top, c.Shifts.position(r.Seq)); !r.Time.IsZero() {
				top = max(top, c.Shifts.position(r.Seq)+uint64(max(c.TimeStamp.Sub(r.Time), 0).Microseconds()))
			}
		}
		earlier := slices.DeleteFunc(slices.Clone(c.Shifts), func(s shift) bool { return s.From >= from })
		next.Shifts = append(earlier, shift{from, top + shiftSlack - from})
	}
	if lacks.Seq != 0 || lost {
		next.Deleted = head{}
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

func (l *log) keepNote(ctx context.Context, stream string) error {
	c, err := l.reconcile(ctx, stream)
	if err != nil || c.State.LastSeq <= c.Reached.Seq || c.TimeStamp.Sub(c.Reached.Time) < noteEvery/2 {
		return err
	}
	next := c.timeline
	next.Cluster, next.Reached = l.site.Cluster, reached{c.State.LastSeq, c.TimeStamp}
	next.Deleted.Holes = next.Deleted.Holes.with(nil, c.State.FirstSeq)
	last, err := l.get(ctx, stream, request{Seq: c.State.LastSeq})
	if err != nil {
		return err
	}
	if last != nil {
		next.Reached.Time = last.Time
	}
	if err = c.replace(next); err == nil {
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
				Area: wire.AreaStream, Name: stream, What: "another cluster has made the stream, and its events are delivered here too", Cause: "cluster " + t.Maker,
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
