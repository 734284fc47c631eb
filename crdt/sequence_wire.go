package crdt

import (
	"encoding/binary"
	"slices"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// This file encodes and decodes the fields of message Sequence that texts and lists share: the signature, the placements (the parent
// and side of each id; see sequence.go) and the deleted ids. crdt.proto describes the bytes. The elements follow, in the order of
// their ids; sequence_text.go and sequence_list_wire.go handle those. The live ids are usually not encoded, because they are the
// ids that are placed and not deleted. The decoder refuses every form but the canonical one.

// The fields of message Sequence. liveField ("filled" in crdt.proto) lists the live ids, which are those that hold an element.
const (
	signatureField protowire.Number = iota + 2
	writersField
	placesField
	deletedField
	liveField
	textField
	movesField
	valuesField
)

// The low bits of a run's encoded length are flags. leftFlag means that the run is a left child, and foreignFlag that its parent
// is the root or has a different writer.
const leftFlag, foreignFlag, flagBits = 1, 2, 2

func appendIDs(b []byte, num protowire.Number, ids *Context) []byte {
	if ids.IsEmpty() {
		return b
	}
	return appendNested(b, num, ids.Append)
}

// appendHead appends all fields except the elements.
func (s *sequence[E]) appendHead(b []byte) []byte {
	b = appendVersion(b)
	var signer Actor
	if !s.signature.IsZero() {
		signer = s.signature.Name()
		b = appendWords(b, signatureField, []uint64{s.signature.Owner, s.signature.Seed})
	}

	if s.placements.n > 0 {
		b = appendPlacements(b, &s.placements, signer)
	}
	if s.dead.n > 0 {
		b = appendIDs(b, deletedField, s.dead.ids())
	}
	if s.numLive > 0 && !s.liveIsImplied() {
		b = appendIDs(b, liveField, s.live.ids())
	}

	return b
}

// liveIsImplied reports whether the live ids are exactly the ids that are placed and not deleted.
func (s *sequence[E]) liveIsImplied() bool {
	covered := true
	n := uint64(0)
	for p := range s.placements.all {
		s.dead.outside(p.Run, func(r Run) { covered, n = covered && s.live.covers(r), n+r.length() })
	}

	return covered && n == uint64(s.numLive)
}

// appendPlacements appends the sorted list of writers, and then the runs. In the list, the signer is written as 0, since the
// signature determines its actor. The runs begin with the first writer, and a 0 advances to the next writer. A run consists of:
//
//   - its first counter, minus the last counter of the writer's previous run;
//   - its length minus 1, shifted by flagBits, with the flags;
//   - its parent. A parent with the same writer is encoded as the distance between the counters, and the root as 0. Any other
//     parent is encoded as 1 + its writer's index in the list, followed by its counter.
func appendPlacements(b []byte, placements *spans[anchor], signer Actor) []byte {
	writers := make([]uint64, 0, 4)
	for p := range placements.all {
		for _, a := range [...]Actor{p.v.parent.Actor, p.Actor} {
			if a != 0 && (len(writers) == 0 || writers[len(writers)-1] != uint64(a)) {
				writers = append(writers, uint64(a))
			}
		}
	}

	slices.Sort(writers)
	writers = slices.Compact(writers)
	b = appendNested(b, writersField, func(b []byte) []byte {
		for _, w := range writers {
			if Actor(w) == signer {
				w = 0
			}
			b = appendPacked(b, w)
		}

		return b
	})

	return appendNested(b, placesField, func(b []byte) []byte {
		writerIndex := 0
		last := uint64(0)
		for p := range placements.all {
			for ; Actor(writers[writerIndex]) != p.Actor; writerIndex++ {
				b = append(b, 0)
				last = 0
			}

			b = appendPacked(b, p.From-last)
			last = p.To
			length := (p.To-p.From)<<flagBits | uint64(boolInt(p.v.left))
			parent := p.v.parent
			switch parent.Actor {
			case p.Actor:
				b = appendPacked(appendPacked(b, length), zigzag(int64(p.From-parent.Counter)))
			case 0:
				b = append(appendPacked(b, length|foreignFlag), 0)
			default:
				i, _ := slices.BinarySearch(writers, uint64(parent.Actor))
				b = appendPacked(appendPacked(appendPacked(b, length|foreignFlag), uint64(i+1)), parent.Counter)
			}
		}

		return b
	})
}

// sequenceReader reads message Sequence.
type sequenceReader[E element[E]] struct {
	reader
	s                *sequence[E]
	liveIDs, deleted Context // the ids of liveField and deletedField. liveIDs is empty if the live ids follow from the rest
}

func readSequence[E element[E]](b []byte) sequenceReader[E] {
	r := sequenceReader[E]{reader: reader{message: "Sequence", b: b}, s: &sequence[E]{}}
	meter.Take(b, 1, unsafe.Sizeof(*r.s)) // counts the allocation against the memory limit for untrusted input
	r.version()
	return r
}

// countSpan reports the memory of one more span in a list to package meter. The first page of the list grows by doubling, and the
// other pages are allocated at full size.
func countSpan[V any](b []byte, list *spans[V]) {
	size := unsafe.Sizeof(span[V]{}) + 4
	if list.n < spansPerPage {
		size *= 4
	}
	meter.Take(b, 1, size)
}

// readHeadField reads the current field, if it is one that appendHead writes.
func (r *sequenceReader[E]) readHeadField() {
	switch r.num {
	case signatureField:
		if b := r.bytes(); len(b) == 16 {
			r.s.signature = Signature{Owner: binary.LittleEndian.Uint64(b), Seed: binary.LittleEndian.Uint64(b[8:])}
		}
		if r.s.signature.IsZero() {
			r.fail("it is no signature")
		}
	case writersField:
		r.placements(r.writers())
	case deletedField:
		r.deleted = r.ids()
		for _, run := range r.deleted.runs {
			countSpan(r.b, &r.s.dead)
			r.s.dead.push(run, struct{}{})
		}
	case liveField:
		r.liveIDs = r.ids()
	}
}

func (r *sequenceReader[E]) ids() Context {
	c := r.context()
	if slices.ContainsFunc(c.runs, func(run Run) bool { return !run.validIDs() }) {
		r.fail("a counter is not below 2^53")
		return Context{}
	}

	return c
}

type listedWriter struct {
	Actor
	used bool
}

func (r *sequenceReader[E]) writers() []listedWriter {
	var signer, last Actor
	if !r.s.signature.IsZero() {
		signer = r.s.signature.Name()
	}

	in := reader{message: "Sequence.writers", b: r.bytes()}
	writers := meter.Grow(r.b, []listedWriter(nil), countVarints(in.b))
	for in.err == nil && in.off < len(in.b) {
		w := Actor(in.varint())
		switch w {
		case 0:
			w = signer
		case signer:
			in.fail("the signer should be written as 0")
		}

		if w <= last {
			in.fail("writer %d after %d", w, last)
		}

		writers = append(writers, listedWriter{Actor: w})
		last = w
	}

	r.inner(&in)
	return writers
}

// placements reads the runs that appendPlacements writes. writerIndex is the index of the current writer, and last is the end of its
// previous run. A step of 0 advances to the next writer.
func (r *sequenceReader[E]) placements(writers []listedWriter) {
	in := r.packed(int32(placesField), "Sequence.places")
	writer := func(i uint64) Actor {
		if i >= uint64(len(writers)) {
			in.fail("there is no writer number %d", i)
			return 0
		}

		writers[i].used = true
		return writers[i].Actor
	}

	var writerIndex, last uint64
	for more := true; more && in.err == nil; more = in.off < len(in.b) {
		step := in.varint()
		for ; step == 0 && in.err == nil; step = in.varint() {
			writerIndex = writerIndex + 1
			last = 0
		}

		from, length := last+min(step, maxCounter+1), in.varint() // the cap prevents overflow
		run := Run{writer(writerIndex), from, from + length>>flagBits}
		a := anchor{left: length&leftFlag != 0}
		if parent := in.varint(); length&foreignFlag == 0 {
			a.parent = Dot{run.Actor, from - uint64(unzigzag(parent))}
		} else if parent == writerIndex+1 {
			in.fail("the parent has the same writer")
		} else if parent != 0 {
			a.parent = Dot{writer(parent - 1), in.varint()}
		}

		switch {
		case !run.validIDs() || !a.valid():
			in.fail("a run or its parent is out of range")
		case step == 1 && a.parent.Counter == last && a == chained(run.head()):
			in.fail("a run continues the one before it")
		case in.err == nil:
			countSpan(r.b, &r.s.placements)
			r.s.placements.push(run, a)
		}

		last = run.To
	}

	if slices.ContainsFunc(writers, func(w listedWriter) bool { return !w.used }) {
		in.fail("a writer is not used")
	}

	r.inner(&in)
}

// undeleted yields the maximal runs of ids that are placed and not deleted.
func (r *sequenceReader[E]) undeleted(yield func(Run)) {
	placed := Run{From: 1}
	deleted := r.deleted.runs
	flush := func() {
		for placed.From <= placed.To {
			switch {
			case len(deleted) > 0 && deleted[0].endsBefore(placed.head()):
				deleted = deleted[1:]
			case len(deleted) == 0 || placed.endsBefore(deleted[0].head()):
				yield(placed)
				return
			default:
				if placed.From < deleted[0].From {
					yield(Run{placed.Actor, placed.From, deleted[0].From - 1})
				}
				placed.From = deleted[0].To + 1
			}
		}
	}

	for p := range r.s.placements.all {
		if p.Actor != placed.Actor || p.From != placed.To+1 {
			flush()
			placed = p.Run
		}
		placed.To = p.To
	}

	flush()
}

// elements gives the live ids their elements, after the last field has been read. The message has n elements. Each call of next
// fills a chunk with the next elements.
func (r *sequenceReader[E]) elements(n int, next func(chunk []E)) {
	var buffer []E // short chunks share an allocation
	storeElements := func(run Run) {
		if run.length() > uint64(n) {
			r.fail("fewer elements than ids")
		}

		for r.err == nil && run.From <= run.To {
			countSpan(r.b, &r.s.live)
			if len(buffer) == 0 {
				buffer = meter.Grow(r.b, []E(nil), min(n, chunkLength))[:min(n, chunkLength)]
			}

			count := int(min(run.length(), uint64(len(buffer))))
			next(buffer[:count])
			r.s.live.push(runOf(run.head(), count), buffer[:count:count])
			buffer = buffer[count:]
			run.From = run.From + uint64(count)
			n, r.s.numLive = n-count, r.s.numLive+count
		}
	}

	for _, run := range r.liveIDs.runs {
		if r.s.dead.firstOverlap(run) != nil {
			r.fail("a deleted id has an element")
		}
		storeElements(run)
	}

	if r.liveIDs.IsEmpty() && n > 0 {
		r.undeleted(storeElements)
	}

	if n > 0 {
		r.fail("more elements than ids")
	} else if !r.liveIDs.IsEmpty() && r.s.liveIsImplied() {
		r.fail("field %d follows from the others and should be left out", liveField)
	}
}
