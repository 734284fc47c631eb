package natsstream

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"

	"github.com/nats-io/nats.go/jetstream"
)

// This file distinguishes deleted events from expired ones at the beginning of a stream. Both raise the stream's first sequence,
// and NATS does not report which has happened. Readers must report only an expiry. So before a deletion purges, recordIntent
// writes into the stream's ledger record, its timeline (timeline.go), how far the purge may move the first sequence. A reader
// that finds the first sequence past its own position reads that record, after it has queried the server. holes.go covers deleted
// events in the middle of a stream.

// deletionRecord records that the events from the sequence From up to, but not including, To are deleted or about to be.
type deletionRecord struct {
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
	// Pending has the last sequence of each key whose deletion may be in progress. The record names no key.
	Pending []uint64 `json:"pending,omitempty"`
	// Holes has the deleted events that follow a kept one.
	Holes holes `json:"holes,omitempty"`
	// Unlisted is the sequence up to which Holes may be incomplete, because of the limits in holes.go.
	Unlisted uint64 `json:"unlisted,omitempty"`
}

// covers reports whether deletions explain that a stream begins at the sequence first.
func (h deletionRecord) covers(first uint64) bool { return h.From <= first && first <= h.To }

// expired returns the sequence up to which events may have expired. That is the sequence before the stream's first, minus the
// deleted events that immediately precede the first: the events from From on, and a hole right before those.
func (h deletionRecord) expired(s jetstream.StreamState) uint64 {
	if h.covers(s.FirstSeq) {
		s.FirstSeq = h.From
	}
	return max(h.Holes.start(s.FirstSeq), 1) - 1
}

// expired is deletionRecord.expired for a reader. If the reader's copy of the deletion record suggests that it has missed events,
// it reads the deletion record again, so that the record is not older than the stream state s.
func (r *reader) expired(ctx context.Context, s jetstream.StreamState) (uint64, error) {
	if r.timelineCache != nil && r.After != 0 && r.deleted.expired(s) > r.After {
		t, _, err := r.readTimeline(ctx, r.Stream)
		if err != nil {
			return 0, err
		}
		r.deleted = t.Deleted
	}

	return r.deleted.expired(s), nil
}

// purgeSet maps subjects to the sequence up to which their events are about to be deleted.
type purgeSet map[string]uint64

// recordIntent records in the ledger that the events of a subject are about to be deleted, and returns the sequence of the last
// of them, or 0 if there is none. It lists those events as holes, computes the next deletion record from the current one and from
// the stream, and writes it by compare-and-swap. It fails with errConcurrentDeletion if the timeline is no longer in the given
// generation, or another deletion has changed the record meanwhile.
func (l *log) recordIntent(ctx context.Context, stream, subject string, generation int, listed *listing) (uint64, error) {
	last, err := l.getMessage(ctx, stream, getRequest{LastFor: subject})
	if last == nil {
		return 0, err
	}

	if listed.generation != generation || listed.last != last.Seq {
		*listed = listing{generation: generation, last: last.Seq}
		listed.holes, listed.complete = l.holesOf(ctx, stream, subject, last.Seq)
	}

	select {
	case l.timelineOf(stream).intentLock <- struct{}{}:
		defer func() { <-l.timelineOf(stream).intentLock }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}

	before, _, err := l.readTimeline(ctx, stream)
	if err != nil {
		return 0, err
	}

	next, err := l.nextDeletionRecord(ctx, stream, before.Deleted, purgeSet{subject: last.Seq})
	if err != nil {
		return 0, err
	}

	t, replace, err := l.readTimeline(ctx, stream) // read it again: the rest of the timeline changes every few seconds
	if err != nil {
		return 0, err
	}
	if t.Turn != generation || t.Deleted.To != before.Deleted.To || !slices.Equal(t.Deleted.Pending, before.Deleted.Pending) {
		return 0, errConcurrentDeletion
	}

	next.Holes = t.Deleted.Holes.with(listed.holes, next.To+1)
	next.Unlisted = t.Deleted.Unlisted
	if !listed.complete {
		next.Unlisted = max(next.Unlisted, last.Seq)
	}
	if merged := next.Holes.decode(); len(merged) == maxHoles { // the shortest holes may have been dropped
		next.Unlisted = max(next.Unlisted, last.Seq, merged[len(merged)-1].to)
	}

	t.Deleted = next
	err = replace(t)
	if err == nil {
		l.cacheTimeline(stream, t)
	}

	return last.Seq, err
}

var errConcurrentDeletion = errors.New("other silos delete events of the stream too")

// nextDeletionRecord returns the record that follows h when the events in purges are deleted too, without its holes. To is the
// first event that will be kept, and From follows the last event that may have expired.
//
// Other deletions may be recorded and not purged yet, and together they move the first sequence further than each does alone. So
// the pending deletions of h whose events still exist are added to purges.
func (l *log) nextDeletionRecord(ctx context.Context, stream string, h deletionRecord, purges purgeSet) (next deletionRecord, _ error) {
	for _, seq := range h.Pending {
		if m, err := l.getMessage(ctx, stream, getRequest{Seq: seq}); err != nil {
			return next, err
		} else if m != nil {
			purges[m.Subject] = max(purges[m.Subject], seq)
		}
	}

	next.Pending = slices.Sorted(maps.Values(purges))
	info, err := l.streamInfo(ctx, stream)
	if err != nil {
		return next, err
	}

	next.To = info.State.FirstSeq
	if h.covers(next.To) {
		next.To = h.To
	}

	next.To, err = l.firstKept(ctx, stream, next.To, info.State.LastSeq, purges)
	if err != nil {
		return next, err
	}

	info, err = l.streamInfo(ctx, stream)
	if err != nil { // the stream is queried again, because firstKept has also skipped events that expired meanwhile
		return next, err
	}

	next.From = h.expired(info.State) + 1
	return next, nil
}

// maxSingleGets is the number of single-event requests after which a consumer is cheaper.
const maxSingleGets = 16

// firstKept returns the first sequence from seq on whose event exists and is not in purges. If there is none, it returns the
// sequence after last.
func (l *log) firstKept(ctx context.Context, stream string, seq, last uint64, purges purgeSet) (uint64, error) {
	for gets := 1; ; gets++ {
		m, err := l.getMessage(ctx, stream, getRequest{Seq: seq, NextFor: l.Prefix + "." + stream + ".>"})
		if m == nil {
			return max(seq, last+1), err
		}
		if m.Seq > purges[m.Subject] {
			return m.Seq, nil
		}

		seq = m.Seq + 1
		if gets%maxSingleGets == 0 {
			seq = l.skipPurged(ctx, stream, seq, purges)
		}
	}
}

// skipPurged is a fast path for firstKept, which skips events in purges by using a consumer. It stops early if anything fails.
func (l *log) skipPurged(ctx context.Context, stream string, seq uint64, purges purgeSet) uint64 {
	l.eachEvent(ctx, stream, "", seq, func(subject string, sequence uint64) bool {
		if sequence > purges[subject] {
			return false
		}
		seq = sequence + 1
		return true
	})

	return seq
}

// eachEvent yields the events from a sequence on. If subject is not empty, it yields only the events of that subject. It stops
// early if anything fails.
func (l *log) eachEvent(ctx context.Context, stream, subject string, start uint64, yield func(subject string, sequence uint64) bool) {
	ctx, cancel := context.WithTimeout(ctx, ackTimeout)
	defer cancel()

	name := rand.Text()
	c, err := l.js().CreateOrUpdateConsumer(ctx, l.name(stream), jetstream.ConsumerConfig{
		Name: name, AckPolicy: jetstream.AckNonePolicy, Replicas: 1, MemoryStorage: true, InactiveThreshold: abandonedAfter,
		HeadersOnly: true, DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: start, FilterSubject: subject,
	})
	if err != nil {
		return
	}
	defer l.removeConsumer(stream, name)

	// A batch that is not full is the last.
	for requested, received := uint64(0), uint64(0); received == requested && ctx.Err() == nil; requested += pullEvents {
		batch, err := c.FetchNoWait(pullEvents)
		if err != nil {
			break
		}

		for m := range batch.Messages() {
			meta, err := m.Metadata()
			received++
			if err != nil || meta.Sequence.Consumer != received || !yield(m.Subject(), meta.Sequence.Stream) {
				return
			}
		}
	}
}
