package wire

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sort"
)

// This file implements grains.Journal (event sourcing) on records of durable state. The fold is the application's function
// that applies an event to the state. The first record has the field's number, and holds a snapshot: the state after all
// events before some segment. The other records are segments, which hold the events. The events of one save are in one
// segment, so they are durable together or not at all. All of this runs in the grain's turns.
//
// Each append saves the last segment (the tail) again, until it is full. Then a new snapshot is saved. A snapshot only saves
// work, so losing it does no harm. All segments stay until the journal is deleted (journal_delete.go). At activation the host
// loads the snapshot, and then each record that Next returns, up to the first segment that is not full. From then on the tail is
// segment next-1, and state is base with the tail's events folded in.
//
// A snapshot is valid only for the fold that produced it. So generated code supplies a fingerprint of the fold, and the snapshot
// is stored with that fingerprint, nested in a separate field. A build with another fingerprint, or with none, finds no snapshot
// there, and folds all events again. A legacy snapshot is one without a fingerprint. It stays in the record, in front of the
// nested one.

const (
	// A segment is full when it reaches either of these limits.
	segmentEvents = 64
	segmentBytes  = 64 << 10
	// segmentBits is the number of low bits of a record's number that identify the segment. Above them are the field's number and
	// the highest bit, which is never set in the number of a field.
	segmentBits = 20
	maxSegments = 1 << segmentBits
	maxJournals = 1 << (31 - segmentBits)
	// rebuildStep is the number of segments after which a snapshot that is being rebuilt is saved, because a call may end before
	// all segments have been read.
	rebuildStep = 64
)

func segmentNumber(journal, n uint32) uint32 { return 1<<31 | journal<<segmentBits | n }

// JournalOf returns the number of the journal that a segment record belongs to.
func JournalOf(record uint32) (journal uint32, isSegment bool) {
	return record << 1 >> 1 >> segmentBits, record >= segmentNumber(0, 0)
}

// SegmentsOf yields the numbers of all records in which a journal can have events. No segment exists after the first missing one.
func SegmentsOf(journal uint32) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for n := uint32(0); n < maxSegments && yield(segmentNumber(journal, n)); n++ {
		}
	}
}

// SegmentEvents returns the encoded events of a segment, and how many came before them.
func SegmentEvents(stored []byte) (before uint64, events [][]byte, err error) {
	var s segment[[]byte]
	s.codec.Decode = func(b []byte) ([]byte, error) { return b, nil }
	err = s.decode(stored)
	return s.from, s.events, err
}

// record is one of the records of a field that has several. It implements Saved.
type record struct {
	number  uint32
	name    string
	version string
	inDoubt bool
	append  func(b []byte) []byte
	load    func(b []byte) error // b is nil if there is no record
}

func (r *record) Number() uint32 { return r.number }

func (r *record) Name() string { return r.name }

func (r *record) Version() string { return r.version }

func (r *record) Load(version string, b []byte) error {
	if version == "" {
		b = nil
	}

	if err := r.load(b); err != nil {
		return At(r.name, err)
	}

	r.Is(version)
	return nil
}

func (r *record) Append(b []byte) []byte { return r.append(b) }

// Is records the version under which the record is now stored.
func (r *record) Is(version string) {
	r.version = version
	r.inDoubt = false
}

// Doubt reports whether the outcome of the last save is unknown.
func (r *record) Doubt() bool { return r.inDoubt }

// Lost records that the response to a save was lost.
func (r *record) Lost() { r.inDoubt = true }

// Continued is a field with several records, where each loaded record determines which one to load next.
type Continued interface {
	Saved
	// Next returns the next record to load, or nil if all have been loaded.
	Next() Saved
}

// Rebuilt is a Continued field whose first record is rebuilt while the others are loaded.
type Rebuilt interface {
	Continued
	// Unsaved is called after Next, and reports whether the first record is worth saving now. last is true if Next has returned
	// nil.
	Unsaved(last bool) bool
}

// segment holds the events of one record.
type segment[E any] struct {
	record
	codec  Codec[E]
	from   uint64 // the number of events in earlier segments
	events []E
	bytes  int
}

func (s *segment[E]) isFull() bool { return len(s.events) >= segmentEvents || s.bytes >= segmentBytes }

func (s *segment[E]) encode(b []byte) []byte {
	start := len(b)
	b = putSegment(b, s)
	s.bytes = len(b) - start
	return b
}

func (s *segment[E]) decode(b []byte) error {
	s.events = nil
	s.bytes = len(b)
	return consumeSegment(b, s)
}

// Log is a journal with states S and events E; grains.Journal embeds it under an unexported name. Its journal is nil until
// KeepJournal has bound it.
type Log[S, E any] struct {
	grain *Core
	*journal[S, E]
}

// journal is a journal in memory. As a Saved it is the first record, which has the snapshot.
type journal[S, E any] struct {
	record
	states Codec[S]
	events Codec[E]
	fold   func(S, E) S
	// fingerprint covers fold and the type S. It is 0 if generated code supplies none.
	fingerprint uint64

	state     S
	base      S           // a copy of state before the events of tail: a fold may change state in place
	count     uint64      // the number of events
	next      uint32      // the segment after tail; while tail is nil, the one to load first
	tail      *segment[E] // the last segment; nil until the snapshot is loaded
	savedNext uint32      // the value of next in the stored snapshot
	// legacy is the last snapshot that a build without a fingerprint has stored. It is kept, because such a build would otherwise
	// fold all events at each activation.
	legacy []byte
	deletionState
}

func (l *Log[S, E]) log() *Log[S, E] { return l }

// KeepJournal gives a journal its number, name, codecs and fold. Generated code calls it before the activation is used.
func KeepJournal[S, E any](g *Grain, number uint32, name string, field interface{ log() *Log[S, E] }, states Codec[S], events Codec[E], fold func(S, E) S) {
	if number >= maxJournals {
		panic(fmt.Sprintf("journal %s has number %d: an implementation may have %d fields of state in the course of time", name, number, maxJournals))
	}

	l := &journal[S, E]{states: states, events: events, fold: fold}
	l.record = record{number: number, name: name, append: l.encode, load: l.decode}
	*field.log() = Log[S, E]{g.core, l}
	g.core.fields().saved = append(g.core.fields().saved, l)
}

// FoldIs gives a journal the fingerprint of its fold, a hash that changes when the fold or the state's type does. Generated code
// calls it after KeepJournal.
func FoldIs[S, E any](field interface{ log() *Log[S, E] }, fingerprint uint64) {
	field.log().fingerprint = fingerprint
}

// encode appends the first record: a snapshot of all full segments, or the tombstone of a deleted journal.
func (l *journal[S, E]) encode(b []byte) []byte {
	if l.tombstoned {
		return AppendDeletionMark(b, l.remainingSegments)
	}

	// A tail that is not full will still grow, so the snapshot ends before it.
	state := l.state
	count := l.count
	next := l.next
	if !l.tail.isFull() {
		state = l.base
		count = l.tail.from
		next = l.next - 1
	}

	l.savedNext = next
	s := snapshot{count: count, next: next, state: l.states.Append(nil, state), hasState: true}
	if l.fingerprint == 0 {
		return putJournalSnapshot(b, &s)
	}

	nested := putJournalSnapshot(nil, &s)
	if len(l.legacy)+len(nested) <= maxBothSnapshots {
		b = append(b, l.legacy...)
	}

	return putJournalSnapshot(b, &snapshot{nested: nested, fingerprint: l.fingerprint})
}

// maxBothSnapshots is half of the default size limit of a record, so that the legacy snapshot never prevents the nested one from
// being saved.
const maxBothSnapshots = 512 << 10

// snapshot is the first record of a journal.
type snapshot struct {
	count         uint64 // the number of events
	next          uint32 // the segment to be loaded first
	fingerprint   uint64 // the fingerprint of the fold that produced the nested snapshot
	state, nested []byte
	hasState      bool
	legacyLen     int // the length of the legacy snapshot, which precedes the nested one
}

func (s *snapshot) readNested(f Field) (err error) {
	s.legacyLen = f.Offset
	s.nested, err = f.Bytes()
	return err
}

// usableSnapshot returns the snapshot in a record that this build may use, or zero if another fold produced it. It keeps the
// legacy snapshot, which comes first in the record, in l.legacy.
func (l *journal[S, E]) usableSnapshot(record []byte) (usable snapshot, err error) {
	s := snapshot{legacyLen: len(record)}
	err = consumeJournalSnapshot(record, &s)
	if err != nil || l.fingerprint == 0 {
		return s, err
	}

	l.legacy = slices.Clone(record[:s.legacyLen])
	if s.fingerprint == l.fingerprint {
		err = consumeJournalSnapshot(s.nested, &usable)
	}

	return usable, err
}

func (l *journal[S, E]) decode(record []byte) error {
	if l.readTombstone(record) {
		return nil
	}

	s, err := l.usableSnapshot(record)
	if err != nil {
		return err
	}

	var zero S
	l.state = zero
	l.count = s.count
	l.next = s.next
	l.savedNext = s.next
	l.tail = nil

	if s.hasState {
		l.state, err = l.states.Decode(s.state)
	}

	return err
}

func (l *journal[S, E]) newSegment(n uint32) *segment[E] {
	s := &segment[E]{codec: l.events}
	s.record = record{number: segmentNumber(l.number, n), name: l.name, append: s.encode, load: s.decode}
	return s
}

// Next implements Continued. It folds the segment that was just loaded, and returns the next one if the loaded one was full.
func (l *journal[S, E]) Next() Saved {
	if l.tail != nil {
		l.applyEvents(l.tail.events)
		if !l.tail.isFull() {
			return nil
		}
	}

	l.startSegment()
	return l.tail
}

// Unsaved implements Rebuilt. Saving the snapshot spares the next activation from folding the same segments again, as after a
// change of the fold. A build without a fingerprint saves snapshots only when it appends.
func (l *journal[S, E]) Unsaved(last bool) bool {
	folded := l.next - 1 - l.savedNext // full segments that the stored snapshot lacks
	return l.fingerprint != 0 && (folded >= rebuildStep || last && folded > 0)
}

// startSegment starts the next segment. A later activation may resume here from a snapshot, so the state is replaced by the
// result of encoding and decoding it. The fold thus sees the same states, no matter when the grain is deactivated.
func (l *journal[S, E]) startSegment() {
	if l.tail != nil {
		if restored, err := l.states.Decode(l.states.Append(nil, l.state)); err == nil {
			l.state = restored
		}
	}

	l.tail = l.newSegment(l.next)
	l.tail.from, l.base = l.count, l.states.Copy(l.state)
	l.next++
}

// applyEvents folds events into the state.
func (l *journal[S, E]) applyEvents(events []E) {
	for _, e := range events {
		l.state = l.fold(l.state, l.events.Copy(e)) // copied, because the state may keep the event and modify it
	}
	l.count += uint64(len(events))
}

// State returns the result of folding all events.
func (l *Log[S, E]) State() (s S) {
	if l.journal != nil {
		s = l.state
	}
	return s
}

// Len returns how many events there are.
func (l *Log[S, E]) Len() uint64 {
	if l.journal == nil {
		return 0
	}
	return l.count
}

// AppendEvents saves events, and folds them into the state.
func (l *Log[S, E]) AppendEvents(ctx context.Context, events []E) error {
	if l.journal == nil {
		return ErrUnbound
	}
	if len(events) == 0 {
		return nil
	}

	activation := l.grain.activation
	if outlivesTurn(ctx, activation) { // checked before folding into the state, which another turn may be using
		return fmt.Errorf("journal %s of %s: %w", l.name, l.grain.id, ErrTurnOver)
	}

	// A deletion that was interrupted must be finished or revoked first. Otherwise its tombstone would hide these events.
	if err := l.resolveDeletion(ctx, activation); err != nil {
		return err
	}

	if l.tail.isFull() {
		if l.next == maxSegments {
			return fmt.Errorf("journal %s of %s is full: %w", l.name, l.grain.id, ErrTooLarge)
		}
		l.startSegment()
	}

	// The fold gets each event as a replay would give it. A clone could keep a time's zone, or an error's type.
	events = slices.Clone(events)
	for i, e := range events {
		stored, err := l.events.Decode(l.events.Append(nil, e))
		if err != nil {
			return fmt.Errorf("an event for journal %s of %s could not be read again, so none was appended: %w", l.name, l.grain.id, err)
		}
		events[i] = stored
	}

	// After an error or a panic the new events are rolled back. A fold cannot be undone, so the state is folded again from base.
	oldEvents := l.tail.events
	oldBytes := l.tail.bytes
	saved := false
	defer func() {
		if !saved {
			l.tail.events, l.tail.bytes = oldEvents, oldBytes
			l.state, l.count = l.states.Copy(l.base), l.tail.from
			l.applyEvents(oldEvents)
		}
	}()

	l.applyEvents(events) // fold before saving, because an event that makes the fold panic must not be stored
	l.tail.events = append(oldEvents[:len(oldEvents):len(oldEvents)], events...)
	if err := activation.Save(ctx, l.tail, false); err != nil {
		return err
	}

	saved = true
	if l.tail.isFull() {
		_ = activation.Save(ctx, l.journal, false) // if this fails, the next activation only has more to load; the host reports the error
		if l.next < maxSegments {
			l.startSegment() // as an activation would
		}
	}

	return nil
}

// SaveLimiter is an [Activation] that knows the maximum size of a record of durable state, or 0 if there is no limit.
//
// Deprecated: Nothing uses it. A journal accepts events even if its state is too large for a snapshot.
type SaveLimiter interface{ SaveLimit() int }

// Events returns the events starting at index from, counted from 0.
func (l *Log[S, E]) Events(ctx context.Context, from uint64) iter.Seq2[E, error] {
	return func(yield func(E, error) bool) {
		var zero E
		if l.journal == nil {
			yield(zero, ErrUnbound)
			return
		}

		// The tail is read from memory, as it is now. The segments before it are full, so only a deletion changes them.
		tail := l.tail.events
		last := l.next - 1
		end := l.count
		tailStart := end - uint64(len(tail))

		deletions := l.deletions
		read := func(n uint32) (s *segment[E], err error) {
			if l.deletions != deletions {
				return nil, fmt.Errorf("journal %s of %s was deleted while its events were read. Read it again", l.name, l.grain.id)
			}

			s = l.newSegment(n)
			err = l.grain.activation.Look(ctx, s) // loads the record, even in a readonly turn
			if err == nil && len(s.events) == 0 {
				err = fmt.Errorf("segment %d of journal %s of %s is missing", n, l.name, l.grain.id)
			}

			return s, err
		}

		if from < tailStart { // find the segment that holds the event: the last one that starts at or before from
			var err error
			n := uint32(sort.Search(int(last), func(n int) bool {
				if err != nil {
					return true
				}

				var s *segment[E]
				s, err = read(uint32(n))
				return err != nil || s.from > from
			}))

			for n = max(n, 1) - 1; n < last && err == nil; n++ {
				var s *segment[E]
				s, err = read(n)
				if err != nil {
					break
				}

				for i, e := range s.events {
					if s.from+uint64(i) >= from && !yield(e, nil) {
						return
					}
				}
			}

			if err != nil {
				yield(zero, err)
				return
			}

			from = tailStart
		}

		for i := from - tailStart; i < uint64(len(tail)); i++ {
			if !yield(l.events.Copy(tail[i]), nil) {
				return
			}
		}
	}
}
