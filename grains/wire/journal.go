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
// Each append saves the last segment (the tail) again, until that is full. Then a new snapshot is saved. It only spares
// work, so losing it does no harm. All segments stay until the journal is deleted (journal_delete.go). At activation the
// host loads the snapshot, and then each record that Next returns, up to the first segment that is not full. From then on
// the tail is segment next-1, and state is base with the tail's events folded in.
//
// A snapshot is valid only for the fold that has made it. So generated code gives a fingerprint of the fold, and the
// snapshot is stored with that, nested in a field of its own. A build with another fingerprint, or with none, finds no
// snapshot there, and folds all events again. A plain snapshot is one without a fingerprint. It stays in front of the nested
// one.

const (
	// A segment is full when it has so many events, or so many bytes.
	segmentEvents = 64
	segmentBytes  = 64 << 10
	// segmentBits is how many bits of a record's number are for the segment. Above them is the field's number, and the
	// highest bit, which no field has.
	segmentBits = 20
	maxSegments = 1 << segmentBits
	maxJournals = 1 << (31 - segmentBits)
	// rebuildStep is after how many segments a snapshot that is being rebuilt is saved. A call may end before all are read.
	rebuildStep = 64
)

func segmentNumber(journal, n uint32) uint32 { return 1<<31 | journal<<segmentBits | n }

// JournalOf returns the number of the journal of which a record is a segment.
func JournalOf(record uint32) (journal uint32, isSegment bool) {
	return record << 1 >> 1 >> segmentBits, record >= segmentNumber(0, 0)
}

// SegmentsOf yields the numbers of all records that a journal can have events in. It has none after the first that is missing.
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
	doubt   bool
	append  func(b []byte) []byte
	load    func(b []byte) error // of nothing where there is no record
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

func (r *record) Is(version string) {
	r.version = version
	r.doubt = false
}

func (r *record) Doubt() bool { return r.doubt }

func (r *record) Lost() { r.doubt = true }

// Continued is a field whose other records depend on what was loaded.
type Continued interface {
	Saved
	// Next returns the record to load after the last one, nil if that was all.
	Next() Saved
}

// Rebuilt is a Continued field whose first record is made anew while the others are loaded.
type Rebuilt interface {
	Continued
	// Unsaved says, after Next, whether the first record is worth saving now. Last says that Next has returned nil.
	Unsaved(last bool) bool
}

// segment is the events of one record.
type segment[E any] struct {
	record
	codec  Codec[E]
	from   uint64 // how many events came before
	events []E
	bytes  int
}

func (s *segment[E]) isFull() bool { return len(s.events) >= segmentEvents || s.bytes >= segmentBytes }

func (s *segment[E]) encode(b []byte) []byte {
	begin := len(b)
	b = putSegment(b, s)
	s.bytes = len(b) - begin
	return b
}

func (s *segment[E]) decode(b []byte) error {
	s.events = nil
	s.bytes = len(b)
	return takeSegment(b, s)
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
	// fingerprint is that of fold and of the type S; 0 where generated code does not say.
	fingerprint uint64

	state     S
	base      S           // a copy of state before the events of tail: a fold may change state in place
	count     uint64      // of events
	next      uint32      // the segment after tail; while tail is nil, the one to load first
	tail      *segment[E] // the last one; nil until the snapshot is loaded
	savedNext uint32      // next, as the stored snapshot has it
	// plain is the last snapshot of a build without a fingerprint. Such a build would otherwise fold all events at each activation.
	plain []byte
	deleting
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

// FoldIs gives a journal the fingerprint of its fold. Generated code calls it after KeepJournal.
func FoldIs[S, E any](field interface{ log() *Log[S, E] }, fingerprint uint64) {
	field.log().fingerprint = fingerprint
}

// encode appends the first record: a snapshot of all full segments, or the mark of a deletion.
func (l *journal[S, E]) encode(b []byte) []byte {
	if l.marked {
		return AppendDeletionMark(b, l.left)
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

	own := putJournalSnapshot(nil, &s)
	if len(l.plain)+len(own) <= maxBothSnapshots {
		b = append(b, l.plain...)
	}

	return putJournalSnapshot(b, &snapshot{own: own, fingerprint: l.fingerprint})
}

// maxBothSnapshots is half of the default limit of a record, so that the plain snapshot never keeps the other from being saved.
const maxBothSnapshots = 512 << 10

// snapshot is the first record of a journal.
type snapshot struct {
	count       uint64 // of events
	next        uint32 // the segment to be loaded first
	fingerprint uint64 // of the fold that has made own
	state, own  []byte
	hasState    bool
	plain       int // how many bytes stand before own
}

func (s *snapshot) readOwn(f Field) (err error) {
	s.plain = f.Offset
	s.own, err = f.Bytes()
	return err
}

// usable returns the snapshot in a record that this build may use, or zero if another fold has made it. It saves the
// snapshot without a fingerprint, which comes first in the record, in l.plain.
func (l *journal[S, E]) usable(record []byte) (own snapshot, err error) {
	s := snapshot{plain: len(record)}
	err = takeJournalSnapshot(record, &s)
	if err != nil || l.fingerprint == 0 {
		return s, err
	}

	l.plain = slices.Clone(record[:s.plain])
	if s.fingerprint == l.fingerprint {
		err = takeJournalSnapshot(s.own, &own)
	}

	return own, err
}

func (l *journal[S, E]) decode(record []byte) error {
	if l.readMark(record) {
		return nil
	}

	s, err := l.usable(record)
	if err != nil {
		return err
	}

	var none S
	l.state = none
	l.count = s.count
	l.next = s.next
	l.savedNext = s.next
	l.tail = nil

	if s.hasState {
		l.state, err = l.states.Decode(s.state)
	}

	return err
}

func (l *journal[S, E]) segment(n uint32) *segment[E] {
	s := &segment[E]{codec: l.events}
	s.record = record{number: segmentNumber(l.number, n), name: l.name, append: s.encode, load: s.decode}
	return s
}

// Next implements Continued. It folds the segment that was just loaded, and returns the next one unless that was not full.
func (l *journal[S, E]) Next() Saved {
	if l.tail != nil {
		l.take(l.tail.events)
		if !l.tail.isFull() {
			return nil
		}
	}

	l.grow()
	return l.tail
}

// Unsaved implements Rebuilt. It saves the next activation from folding the same segments again, as after a change of the
// fold. A build without a fingerprint saves snapshots only when it appends.
func (l *journal[S, E]) Unsaved(last bool) bool {
	folded := l.next - 1 - l.savedNext // full segments that the stored snapshot lacks
	return l.fingerprint != 0 && (folded >= rebuildStep || last && folded > 0)
}

// grow begins the next segment. A later activation may start here from a snapshot, so the state is replaced by what a snapshot
// of it would give. The fold then gets the same states, whenever the grain is deactivated.
func (l *journal[S, E]) grow() {
	if l.tail != nil {
		if restored, err := l.states.Decode(l.states.Append(nil, l.state)); err == nil {
			l.state = restored
		}
	}

	l.tail = l.segment(l.next)
	l.tail.from, l.base = l.count, l.states.Copy(l.state)
	l.next++
}

// take folds events into the state.
func (l *journal[S, E]) take(events []E) {
	for _, e := range events {
		l.state = l.fold(l.state, l.events.Copy(e)) // the state may keep it, and change it
	}
	l.count += uint64(len(events))
}

// State returns what all events have come to.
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

	at := l.grain.activation
	if outlivesTurn(ctx, at) { // before the state is folded, which another turn may be using
		return fmt.Errorf("journal %s of %s: %w", l.name, l.grain.id, ErrTurnOver)
	}

	// A deletion that was cut off must be finished or revoked first. Otherwise its mark would hide these events.
	if err := l.settle(ctx, at); err != nil {
		return err
	}

	if l.tail.isFull() {
		if l.next == maxSegments {
			return fmt.Errorf("journal %s of %s is full: %w", l.name, l.grain.id, ErrTooLarge)
		}
		l.grow()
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

	// After an error or a panic the new events are taken back. A fold cannot be undone, so the state is folded again from
	// base.
	before := l.tail.events
	bytes := l.tail.bytes
	saved := false
	defer func() {
		if !saved {
			l.tail.events, l.tail.bytes = before, bytes
			l.state, l.count = l.states.Copy(l.base), l.tail.from
			l.take(before)
		}
	}()

	l.take(events) // first: an event that makes the fold panic must not be stored
	l.tail.events = append(before[:len(before):len(before)], events...)
	if err := at.Save(ctx, l.tail, false); err != nil {
		return err
	}

	saved = true
	if l.tail.isFull() {
		_ = at.Save(ctx, l.journal, false) // without it the next activation has more to load, which the host reports
		if l.next < maxSegments {
			l.grow() // as an activation would
		}
	}

	return nil
}

// SaveLimiter is an [Activation] that knows how many bytes a record of durable state may have, 0 for any.
//
// Deprecated: Nothing uses it. A journal accepts events even if its state is too large for a snapshot.
type SaveLimiter interface{ SaveLimit() int }

// Events returns the events from one on, counted from 0.
func (l *Log[S, E]) Events(ctx context.Context, from uint64) iter.Seq2[E, error] {
	return func(yield func(E, error) bool) {
		var none E
		if l.journal == nil {
			yield(none, ErrUnbound)
			return
		}

		// The tail is read from memory, as it is now. The segments before it are full, so only a deletion changes them.
		tail := l.tail.events
		last := l.next - 1
		end := l.count
		begin := end - uint64(len(tail))

		deletions := l.deletions
		read := func(n uint32) (s *segment[E], err error) {
			if l.deletions != deletions {
				return nil, fmt.Errorf("journal %s of %s was deleted while its events were read. Read it again", l.name, l.grain.id)
			}

			s = l.segment(n)
			err = l.grain.activation.Look(ctx, s)
			if err == nil && len(s.events) == 0 {
				err = fmt.Errorf("segment %d of journal %s of %s is missing", n, l.name, l.grain.id)
			}

			return s, err
		}

		if from < begin { // the segment that has it: the last one that does not begin behind it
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
				yield(none, err)
				return
			}

			from = begin
		}

		for i := from - begin; i < uint64(len(tail)); i++ {
			if !yield(l.events.Copy(tail[i]), nil) {
				return
			}
		}
	}
}
