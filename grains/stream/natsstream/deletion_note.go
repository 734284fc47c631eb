package natsstream

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"

	"github.com/nats-io/nats.go/jetstream"
)

// This file tells deleted events from expired ones at the beginning of a stream. Both raise the stream's first sequence, and
// NATS does not say which has happened. Readers must report only an expiry. So before a deletion purges, announce writes
// into the stream's timeline how far the purge may move the first sequence. A reader that finds the first sequence past its
// own position reads that note, after it has asked the server. holes.go covers deleted events in the middle of a stream.

// deletionNote says that the events from the sequence From up to, but not including, To are deleted or about to be.
type deletionNote struct {
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
	// Pending has the last sequence of each key whose deletion may be under way. The record names no key.
	Pending []uint64 `json:"pending,omitempty"`
	// Holes has the deleted events that follow a kept one.
	Holes holes `json:"holes,omitempty"`
	// Unlisted is the sequence up to which Holes may lack some.
	Unlisted uint64 `json:"unlisted,omitempty"`
}

// covers says whether deletions explain that a stream begins at the sequence first.
func (h deletionNote) covers(first uint64) bool { return h.From <= first && first <= h.To }

// expired returns the sequence up to which events may have expired. That is the one before the stream's first, less the
// deleted events that lie right before the first: those from From on, and then a hole.
func (h deletionNote) expired(s jetstream.StreamState) uint64 {
	if h.covers(s.FirstSeq) {
		s.FirstSeq = h.From
	}
	return max(h.Holes.start(s.FirstSeq), 1) - 1
}

// expired is deletionNote.expired for a reader. If the reader's copy of the note suggests that it has missed events, it
// reads the note again, so that the note is not older than s.
func (r *reader) expired(ctx context.Context, s jetstream.StreamState) (uint64, error) {
	if r.timelineCache != nil && r.After != 0 && r.deleted.expired(s) > r.After {
		t, _, err := r.openNote(ctx, r.Stream)
		if err != nil {
			return 0, err
		}
		r.deleted = t.Deleted
	}

	return r.deleted.expired(s), nil
}

// doomed says for some subjects up to which sequence their events are about to be deleted.
type doomed map[string]uint64

// announce records in the ledger that the events of a subject are about to be deleted, and returns the sequence of the last,
// or 0 if there is none. It lists those events as holes, computes the next note from the present one and from the stream,
// and writes it by compare-and-swap. It fails with errOvertaken if the timeline has left turn, or another deletion has
// changed the note meanwhile.
func (l *log) announce(ctx context.Context, stream, subject string, turn int, listed *listing) (uint64, error) {
	last, err := l.get(ctx, stream, request{LastFor: subject})
	if last == nil {
		return 0, err
	}

	if listed.turn != turn || listed.last != last.Seq {
		*listed = listing{turn: turn, last: last.Seq}
		listed.holes, listed.whole = l.holesOf(ctx, stream, subject, last.Seq)
	}

	select {
	case l.timelineOf(stream).announcing <- struct{}{}:
		defer func() { <-l.timelineOf(stream).announcing }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}

	before, _, err := l.openNote(ctx, stream)
	if err != nil {
		return 0, err
	}

	next, err := l.nextDeletionNote(ctx, stream, before.Deleted, doomed{subject: last.Seq})
	if err != nil {
		return 0, err
	}

	t, replace, err := l.openNote(ctx, stream) // anew: the rest of the record changes every few seconds
	if err != nil {
		return 0, err
	}
	if t.Turn != turn || t.Deleted.To != before.Deleted.To || !slices.Equal(t.Deleted.Pending, before.Deleted.Pending) {
		return 0, errOvertaken
	}

	next.Holes = t.Deleted.Holes.with(listed.holes, next.To+1)
	next.Unlisted = t.Deleted.Unlisted
	if !listed.whole {
		next.Unlisted = max(next.Unlisted, last.Seq)
	}
	if all := next.Holes.decode(); len(all) == mostHoles { // the shortest may have been left out
		next.Unlisted = max(next.Unlisted, last.Seq, all[len(all)-1].to)
	}

	t.Deleted = next
	err = replace(t)
	if err == nil {
		l.adopt(stream, t)
	}

	return last.Seq, err
}

var errOvertaken = errors.New("other silos delete events of the stream too")

// nextDeletionNote returns the note that follows h when the events in all are deleted too, without its holes. To is the
// first event that will be kept, and From follows the last one that may have expired.
//
// Other deletions may be announced and not purged yet, and together they move the first sequence further than each alone. So
// it adds to all the pending deletions of h whose events still exist.
func (l *log) nextDeletionNote(ctx context.Context, stream string, h deletionNote, all doomed) (next deletionNote, _ error) {
	for _, seq := range h.Pending {
		if m, err := l.get(ctx, stream, request{Seq: seq}); err != nil {
			return next, err
		} else if m != nil {
			all[m.Subject] = max(all[m.Subject], seq)
		}
	}

	next.Pending = slices.Sorted(maps.Values(all))
	info, err := l.ask(ctx, stream)
	if err != nil {
		return next, err
	}

	next.To = info.State.FirstSeq
	if h.covers(next.To) {
		next.To = h.To
	}

	next.To, err = l.firstKept(ctx, stream, next.To, info.State.LastSeq, all)
	if err != nil {
		return next, err
	}

	info, err = l.ask(ctx, stream)
	if err != nil { // again: firstKept has also passed events that expired meanwhile
		return next, err
	}

	next.From = h.expired(info.State) + 1
	return next, nil
}

// singleGets is after how many requests for one event a consumer is cheaper.
const singleGets = 16

// firstKept returns the first sequence from at on whose event is there and not doomed, or else one after last.
func (l *log) firstKept(ctx context.Context, stream string, at, last uint64, all doomed) (uint64, error) {
	for gets := 1; ; gets++ {
		m, err := l.get(ctx, stream, request{Seq: at, NextFor: l.Prefix + "." + stream + ".>"})
		if m == nil {
			return max(at, last+1), err
		}
		if m.Seq > all[m.Subject] {
			return m.Seq, nil
		}

		at = m.Seq + 1
		if gets%singleGets == 0 {
			at = l.skipDoomed(ctx, stream, at, all)
		}
	}
}

// skipDoomed is a short cut of firstKept. It stops early if anything fails.
func (l *log) skipDoomed(ctx context.Context, stream string, at uint64, all doomed) uint64 {
	l.eachEvent(ctx, stream, "", at, func(subject string, sequence uint64) bool {
		if sequence > all[subject] {
			return false
		}
		at = sequence + 1
		return true
	})

	return at
}

// eachEvent yields the events from a sequence on, of one subject unless that is empty. It stops early if anything fails.
func (l *log) eachEvent(ctx context.Context, stream, subject string, at uint64, yield func(subject string, sequence uint64) bool) {
	ctx, cancel := context.WithTimeout(ctx, ackTimeout)
	defer cancel()

	name := rand.Text()
	c, err := l.js().CreateOrUpdateConsumer(ctx, l.name(stream), jetstream.ConsumerConfig{
		Name: name, AckPolicy: jetstream.AckNonePolicy, Replicas: 1, MemoryStorage: true, InactiveThreshold: abandonedAfter,
		HeadersOnly: true, DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: at, FilterSubject: subject,
	})
	if err != nil {
		return
	}
	defer l.remove(stream, name)

	// A batch that is not full is the last.
	for asked, got := uint64(0), uint64(0); got == asked && ctx.Err() == nil; asked += pullEvents {
		batch, err := c.FetchNoWait(pullEvents)
		if err != nil {
			break
		}

		for m := range batch.Messages() {
			about, err := m.Metadata()
			got++
			if err != nil || about.Sequence.Consumer != got || !yield(m.Subject(), about.Sequence.Stream) {
				return
			}
		}
	}
}
