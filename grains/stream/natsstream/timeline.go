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

// This file prevents positions from repeating. A stream is rolled back when it is restored, or when its server loses events that
// it had acknowledged. NATS then gives old sequences to new events, and grains would drop those events as duplicates. A stream
// cannot skip far ahead and keep its events, so positions skip instead: a position is the sequence plus a shift.
//
// The ledger has a timeline for each stream, with its shifts and a checkpoint: a recent sequence and time. reconcile compares the
// timeline with the server: before a reader creates a consumer, before a silo's first publish, before a deletion, and every
// checkpointInterval. If the stream lacks that sequence, or has an event there that was stored after that time, all events that
// were stored since get a new shift. A restored cluster adds a shift too.

const (
	// checkpointInterval is how often a silo records the last sequences of its streams.
	checkpointInterval = 5 * time.Second
	// staleLeaderTime is longer than a partitioned server continues to believe that it leads a stream.
	staleLeaderTime = 20 * time.Second
	// shiftMargin is added to each shift. It covers clocks that are an hour off.
	shiftMargin = 1 << 32
	// lossWarningTime is how long a loss is shown as a health warning. The silo's log keeps a record of it.
	lossWarningTime = time.Hour
	// restoredKey is in the metadata of a stream that natsserver has loaded from a backup.
	restoredKey = "martinelli.restored"
	// creatorKey is in the metadata of a stream, with the id of the cluster that created it. Earlier releases do not set it.
	creatorKey = "martinelli.cluster"
)

// shift means that By is added to the sequences from From on, up to the From of the next shift.
type shift struct {
	From uint64 `json:"from"`
	By   uint64 `json:"by"`
}

// shifts are in the order of their sequences.
type shifts []shift

func (list shifts) position(sequence uint64) uint64 {
	for _, s := range slices.Backward(list) {
		if sequence >= s.From {
			return sequence + s.By
		}
	}

	return sequence
}

// sequence returns the greatest sequence whose position is at most position.
func (list shifts) sequence(position uint64) uint64 {
	limit := wire.NoEvent
	for _, s := range slices.Backward(list) {
		if position >= s.From+s.By {
			return min(position-s.By, limit)
		}
		limit = s.From - 1
	}

	return min(position, limit)
}

// checkpoint records that a stream had reached the sequence Seq, by Time at the latest. Time is zero if it is not known.
type checkpoint struct {
	Seq  uint64    `json:"seq"`
	Time time.Time `json:"time"`
}

// timeline is the ledger's record of a stream.
type timeline struct {
	Cluster string `json:"cluster"`
	// Turn is the timeline's generation number. When it increases, silos drop what they know of the stream's sequences, and
	// readers reopen their consumers.
	Turn    int            `json:"turn,omitempty"`
	Shifts  shifts         `json:"shifts,omitempty"`
	Reached checkpoint     `json:"reached"`
	Deleted deletionRecord `json:"deleted,omitzero"`
	// Loss describes the events that were missing at the last detected loss, and Found is when it was detected.
	Loss  string    `json:"loss,omitempty"`
	Found time.Time `json:"found,omitzero"`
	// Maker is the cluster that had created the stream when this cluster first used it. Shared is the time of that first use, if
	// the creator was neither this cluster nor one that it was restored from.
	Maker  string    `json:"maker,omitempty"`
	Shared time.Time `json:"shared,omitzero"`
}

var errOtherCluster = errors.New("another cluster has made it, and it is not the one that this cluster has used. " +
	"Check that Config.URL leads to the right servers, or set another Config.Prefix")

// isOfOtherCluster reports whether a stream that another cluster has created has replaced the stream that t describes.
func (l *log) isOfOtherCluster(t timeline, info *jetstream.StreamInfo) bool {
	creator, own := info.Config.Metadata[creatorKey], l.site.Cluster
	return own != "" && t.Cluster == own && t.Shared.IsZero() && creator != "" && creator != own && creator != t.Maker
}

// timelineCache is what this silo knows of a stream's timeline.
type timelineCache struct {
	mu sync.Mutex
	timeline
	seen checkpoint // the newest event that this silo's readers have received, in this generation

	intentLock chan struct{} // a mutex (capacity one), so that the deletions of this silo do not compete for the record
}

func (k *timelineCache) snapshot() (timeline, checkpoint) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.timeline, k.seen
}

// noteReceived records an event that a reader has received. It returns false if the timeline is no longer in the reader's
// generation, which means that the reader's shifts are stale.
func (k *timelineCache) noteReceived(generation int, r checkpoint) bool {
	k.mu.Lock()
	defer k.mu.Unlock()

	if generation == k.Turn && r.Seq > k.seen.Seq {
		k.seen = r
	}

	return generation == k.Turn
}

func (l *log) timelineOf(stream string) *timelineCache {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.timelines[stream]
}

// usedStreams returns the streams that this silo has published to or read.
func (l *log) usedStreams() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.timelines))
}

// cacheTimeline caches a stream's timeline, unless the cached timeline has a greater generation than t.
func (l *log) cacheTimeline(stream string, t timeline) {
	l.mu.Lock()
	defer l.mu.Unlock()

	k := l.timelines[stream]
	if k == nil {
		k = &timelineCache{intentLock: make(chan struct{}, 1)}
		l.timelines[stream] = k
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	if t.Turn > k.Turn {
		k.seen = checkpoint{}
		clear(l.scans)
	}

	if t.Turn >= k.Turn {
		k.timeline = t
	}
}

// readTimeline returns a stream's timeline, and a function that replaces it. Without a ledger, it uses this silo's cache.
func (l *log) readTimeline(ctx context.Context, stream string) (t timeline, replace func(timeline) error, err error) {
	if l.site.Notes == nil {
		if k := l.timelineOf(stream); k != nil {
			t, _ = k.snapshot()
		}
		return t, func(timeline) error { return nil }, nil
	}

	openCtx, cancel := context.WithTimeout(ctx, ackTimeout)
	defer cancel()

	b, write, err := l.site.Notes.Open(openCtx, wire.NewID("martinelli.streams", "timeline/"+l.name(stream)))
	if err == nil && b != nil {
		err = json.Unmarshal(b, &t)
	}

	if err != nil {
		return t, nil, fmt.Errorf("read the timeline of stream %s: %w", l.name(stream), err)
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

// reconciled is the result of reconcile: a stream's timeline, the server's information about the stream, and a function that
// replaces the timeline.
type reconciled struct {
	timeline
	*jetstream.StreamInfo
	replace func(timeline) error
}

// reconcile queries the server about a stream, and shifts its positions if it has been rolled back. known lists further
// checkpoints that the caller knows the stream to have reached. Their Seq is a position, and those with a time come first.
//
// It collects the checkpoints that the stream is known to have reached: from this silo's readers, from the ledger, and from
// known. It does so before it queries the server. So if the stream lacks any of them, it has really been rolled back, or the
// reply is from a lagging server. To rule out the latter for a replicated stream, reconcile keeps querying for staleLeaderTime.
// It then writes the new timeline by compare-and-swap, and starts over if another silo was faster.
func (l *log) reconcile(ctx context.Context, stream string, known ...checkpoint) (c reconciled, err error) {
	var missingSince time.Time // since when a leader has lacked a sequence
	waited := false
	for attempt, conflicts := 0, 0; ; attempt++ {
		var cached timeline
		var seen checkpoint
		if k := l.timelineOf(stream); k != nil {
			cached, seen = k.snapshot()
		}

		c.timeline, c.replace, err = l.readTimeline(ctx, stream)
		if err != nil { // like seen, the timeline is read before the server is queried
			return c, err
		}

		c.StreamInfo, err = l.streamInfo(ctx, stream)
		if err != nil {
			return c, err
		}
		if l.isOfOtherCluster(c.timeline, c.StreamInfo) {
			return c, fmt.Errorf("stream %s of NATS: %w", l.name(stream), errOtherCluster)
		}

		if cached.Turn != c.Turn {
			seen = checkpoint{}
		}

		checkpoints := []checkpoint{seen, c.Reached}
		for _, position := range known {
			checkpoints = append(checkpoints, checkpoint{c.Shifts.sequence(position.Seq), position.Time})
		}

		missing, err := l.firstMissing(ctx, stream, c.StreamInfo, checkpoints...)
		if err != nil {
			return c, err
		}

		if missing.Seq > c.State.LastSeq && c.Config.Replicas > 1 { // the server that has answered may be behind
			if missingSince.IsZero() || c.StreamInfo.Cluster == nil || c.StreamInfo.Cluster.Leader == "" {
				missingSince = time.Now()
			}

			if time.Since(missingSince) < staleLeaderTime {
				backoff.Sleep(ctx, backoff.Doubled(5*time.Millisecond, attempt, time.Second))
				continue
			}
		}

		if missing.Seq != 0 && missing.Time.IsZero() && !waited { // the reader of another partition may know where the new events begin
			waited = backoff.Sleep(ctx, time.Second)
			continue
		}

		next, err := l.nextTimeline(ctx, stream, c, missing)
		if err != nil {
			return c, err
		}

		if len(next.Shifts) > 0 { // fence before the ledger has the shifts
			if err := l.fence(ctx, stream, c.Config); err != nil {
				return c, err
			}
		}

		if next.Turn != c.Turn {
			if err := c.replace(next); err != nil {
				conflicts++
				if conflicts < 3 { // another silo has been faster
					continue
				}
				return c, fmt.Errorf("record that stream %s was rolled back: %w", l.name(stream), err)
			}

			if next.Found.After(c.Found) {
				l.logger.Error("a stream has lost events. New ones are delivered", slog.String("stream", stream), slog.String("loss", next.Loss))
			}
		}

		c.timeline = next
		l.cacheTimeline(stream, next)
		return c, nil
	}
}

// fence keeps silos of earlier releases from using a stream. They treat positions as sequences, and would skip all events after a
// shift. The fence is stored in the stream's configuration, so it holds even if all silos are downgraded to such a release.
//
// The fence is another spelling of the stream's subject transform, which release 0.2 refuses. So it needs no new format.
func (l *log) fence(ctx context.Context, stream string, config jetstream.StreamConfig) error {
	transform := *config.SubjectTransform
	transform.Destination = l.destination(stream, true)
	if transform == *config.SubjectTransform {
		return nil
	}

	config.SubjectTransform = &transform
	ctx, cancel := context.WithTimeout(ctx, ackTimeout)
	defer cancel()

	if _, err := l.js().UpdateStream(ctx, config); err != nil {
		return fmt.Errorf("stream %s of NATS has to be updated, because its positions skip: %w", config.Name, l.explain(err))
	}

	return nil
}

// firstMissing returns the first checkpoint whose sequence the stream has not reached, or has reused for a later event. It
// returns the zero value if there is none.
func (l *log) firstMissing(ctx context.Context, stream string, info *jetstream.StreamInfo, checkpoints ...checkpoint) (checkpoint, error) {
	for _, r := range slices.CompactFunc(checkpoints, func(a, b checkpoint) bool { return a.Seq == b.Seq && a.Time.Equal(b.Time) }) {
		switch state := info.State; {
		case r.Seq > state.LastSeq:
			return r, nil
		// Nothing to compare: the time is unknown, the event is gone, or it is the last one and has that time.
		case r.Time.IsZero(), r.Seq < state.FirstSeq, r.Seq == state.LastSeq && r.Time.Equal(state.LastTime):
		default:
			if m, err := l.getMessage(ctx, stream, getRequest{Seq: r.Seq}); err != nil || m != nil && m.Time.After(r.Time) {
				return r, err
			}
		}
	}

	return checkpoint{}, nil
}

// nextTimeline returns the new timeline of a stream. It has a new generation if the stream lacks a sequence, was recreated,
// belongs to a restored cluster, or turns out to be shared. Otherwise the generation is unchanged, and nothing needs to be
// written.
//
// A new shift begins at start, the first sequence that may identify a different event than before. It replaces the shifts from
// there on, and raises the position of start above every position that can have been issued.
func (l *log) nextTimeline(ctx context.Context, stream string, c reconciled, missing checkpoint) (next timeline, err error) {
	next = c.timeline
	start := c.State.LastSeq + 1

	// The original of a restored cluster kept running after the backup, and other programs may remember its positions.
	restored := next.Cluster != l.site.Cluster && (next.Cluster != "" || c.Config.Metadata[restoredKey] != "")

	// The stream was recreated. Its first sequence is its creation time (see streamInfo), so it needs no shift.
	lost := c.Reached.Seq != 0 && c.Config.FirstSeq > c.Reached.Seq+1
	if creator := c.Config.Metadata[creatorKey]; next.Cluster != l.site.Cluster {
		next.Maker = creator
		if !restored && creator != "" && creator != l.site.Cluster {
			next.Shared = time.Now()
		}
	}

	switch {
	case missing.Seq != 0:
		if !missing.Time.IsZero() { // the stream may already have accepted new events
			start, err = l.firstAfter(ctx, stream, c.State, missing.Time)
			if err != nil {
				return next, err
			}
		} else if c.Reached.Seq != 0 { // all events after the ledger's checkpoint may be new
			start = min(start, c.Reached.Seq+1)
		}

		next.Loss = fmt.Sprintf("it lacks the events after position %d, up to %d at least", c.Shifts.position(start-1), c.Shifts.position(missing.Seq))
		next.Found = time.Now()
	case lost:
		// This text is stored with the timeline, so it keeps its wording.
		next.Loss = fmt.Sprintf("it was made anew, without the events up to position %d", c.Shifts.position(c.Reached.Seq))
		next.Found = time.Now()
	case !restored && next.Shared.Equal(c.Shared):
		return next, nil
	}

	if missing.Seq != 0 || restored {
		// Positions grow by less than one per microsecond. So no position beyond this bound has been issued.
		highest := uint64(c.TimeStamp.UnixMicro())
		for _, r := range []checkpoint{missing, c.Reached, {c.State.LastSeq, c.State.LastTime}} {
			highest = max(highest, c.Shifts.position(r.Seq))
			if !r.Time.IsZero() {
				highest = max(highest, c.Shifts.position(r.Seq)+uint64(max(c.TimeStamp.Sub(r.Time), 0).Microseconds()))
			}
		}

		earlier := slices.DeleteFunc(slices.Clone(c.Shifts), func(s shift) bool { return s.From >= start })
		next.Shifts = append(earlier, shift{start, highest + shiftMargin - start})
	}

	if missing.Seq != 0 || lost {
		// The deletion record refers to sequences of events that the stream no longer has.
		next.Deleted = deletionRecord{}
	}

	next.Cluster, next.Turn, next.Reached = l.site.Cluster, next.Turn+1, checkpoint{start - 1, c.TimeStamp}
	return next, nil
}

// firstAfter returns the first sequence from which on all events of a stream were stored after t.
func (l *log) firstAfter(ctx context.Context, stream string, state jetstream.StreamState, t time.Time) (uint64, error) {
	low, high := max(state.FirstSeq, 1), state.LastSeq+1
	for low < high {
		middle := low + (high-low)/2
		switch m, err := l.getMessage(ctx, stream, getRequest{Seq: middle, NextFor: l.Prefix + "." + stream + ".>"}); {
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

// checkpointLoop periodically records the last sequences of the streams that this silo uses, until the log is closed.
func (l *log) checkpointLoop(ctx context.Context) {
	for backoff.Sleep(ctx, checkpointInterval) {
		for _, stream := range l.usedStreams() {
			_ = l.writeCheckpoint(ctx, stream) // on an error, either another silo was faster, or readers and pings report the cause
		}
	}
}

// writeCheckpoint raises Reached to the stream's last sequence, unless that has not grown or was recorded a moment ago. It also
// drops the deleted ranges (holes.go) that end before the stream's first sequence.
func (l *log) writeCheckpoint(ctx context.Context, stream string) error {
	c, err := l.reconcile(ctx, stream)
	if err != nil || c.State.LastSeq <= c.Reached.Seq || c.TimeStamp.Sub(c.Reached.Time) < checkpointInterval/2 {
		return err
	}

	next := c.timeline
	next.Cluster = l.site.Cluster
	next.Reached = checkpoint{c.State.LastSeq, c.TimeStamp}
	next.Deleted.Holes = next.Deleted.Holes.with(nil, c.State.FirstSeq)
	last, err := l.getMessage(ctx, stream, getRequest{Seq: c.State.LastSeq})
	if err != nil {
		return err
	}

	if last != nil {
		next.Reached.Time = last.Time
	}

	err = c.replace(next)
	if err == nil {
		l.cacheTimeline(stream, next)
	}

	return err
}

var errShifted = errors.New("the stream was rolled back, and its positions have changed")

// examineLosses reports the streams that have recently lost events, or turned out to be shared. l.mu is held.
func (l *log) examineLosses(f *wire.Findings) {
	for stream, k := range l.timelines {
		t, _ := k.snapshot()
		if time.Since(t.Shared) < lossWarningTime {
			f.Trouble(wire.Trouble{
				Area: wire.AreaStream, Name: stream,
				What: "another cluster has made the stream, and its events are delivered here too", Cause: "cluster " + t.Maker,
				Since: t.Shared, Next: "Give each cluster its own Prefix, unless the other one is gone",
			})
		}

		if time.Since(t.Found) < lossWarningTime {
			f.Trouble(wire.Trouble{
				Area: wire.AreaStream, Name: stream, What: "NATS has an older copy of the stream than the cluster expects", Cause: t.Loss, Since: t.Found,
				Next: "Repair what depends on the missing events. New ones are delivered",
			})
		}
	}
}
