package crdt

import (
	"fmt"
	"iter"
	"slices"
	"strings"
)

// rwEntry is an entry of the Set inside an RWSet: the add or the remove of an element, which a dot stands for.
type rwEntry[E comparable] struct {
	e       E
	removed bool
}

// RWSet is a remove-wins set. If one replica adds an element and another one removes it at the same time, the
// element is not in the set. An element is in the set if it was added, and every remove of it was followed by an add
// that has seen the remove.
//
// A removed element takes memory forever, as much as an element of the set, because only the record of its remove can overrule a
// concurrent add. If that is too much, use Set.
//
// Each add and each remove gets a dot, and replaces the adds and removes of the element that it has seen. An element keeps one
// dot for each change that no other change has replaced. Finding an element costs O(1), as in a Set. The zero RWSet is empty and
// ready for use, and nil reads as empty. An RWSet is not safe for concurrent use while it is being changed.
//
// The meaning is that of the remove-wins set of "Pure Operation-Based Replicated Data Types" (Baquero, Almeida,
// Shoker, 2017). The deltas are those of "Delta State Replicated Data Types" (Almeida, Shoker, Baquero, 2018), on
// causal types.
type RWSet[E comparable] Set[rwEntry[E]]

// NewRWSet returns an empty set.
func NewRWSet[E comparable]() *RWSet[E] { return &RWSet[E]{} }

func (s *RWSet[E]) inner() *Set[rwEntry[E]] { return (*Set[rwEntry[E]])(s) }

// Contains reports whether e is in the set.
func (s *RWSet[E]) Contains(e E) bool { return containsElement(s.inner(), e) }

// containsElement reports whether e has a live add and no live remove. If another build has written some entries, it compares
// them by their bytes; see rawbytes.go.
func containsElement[E comparable](m *Set[rwEntry[E]], e E) bool {
	if m == nil || len(m.rawByDot) == 0 {
		return m.Contains(rwEntry[E]{e, false}) && !m.Contains(rwEntry[E]{e, true})
	}

	// A remove overrules only the adds of the same bytes. element returns the bytes without the remove's prefix, or "" if
	// they are canonical.
	element := func(d Dot) string {
		if raw := m.rawByDot[d]; raw != nil {
			return strings.TrimPrefix(raw.bytes, removePrefix)
		}
		return ""
	}

	removed := convert(m.Dots(rwEntry[E]{e, true}), element)
	return slices.ContainsFunc(m.Dots(rwEntry[E]{e, false}), func(d Dot) bool { return !slices.Contains(removed, element(d)) })
}

// removePrefix is the prefix that distinguishes the encoding of a remove from that of the corresponding add.
const removePrefix = "\x08\x01"

// Len returns the number of elements in the set. It costs O(n), where n includes removed elements.
func (s *RWSet[E]) Len() int {
	n := 0
	for range s.All() {
		n++
	}
	return n
}

// All yields each element once, in the order of its oldest live add by replica id, then counter. Do not change the set during the
// iteration.
func (s *RWSet[E]) All() iter.Seq[E] {
	return func(yield func(E) bool) {
		m := s.inner()
		for entry := range m.All() {
			if !entry.removed && (!m.Contains(rwEntry[E]{entry.e, true}) || containsElement(m, entry.e)) && !yield(entry.e) {
				return
			}
		}
	}
}

// Dots returns the live adds and removes of e in order.
func (s *RWSet[E]) Dots(e E) (adds, removes []Dot) {
	return s.inner().Dots(rwEntry[E]{e, false}), s.inner().Dots(rwEntry[E]{e, true})
}

// Context returns the dots that the state has seen, live and dead. It belongs to the set: do not change it, and do
// not use it after the set has changed.
func (s *RWSet[E]) Context() *Context { return s.inner().Context() }

// Add adds the elements under fresh dots of m, and returns the delta, or nil without elements. It overrules the removes that this
// replica has seen. A remove that it has not seen wins over it. An element that is given twice is added once. Add panics with
// *DotReused if m mints a dot that the set has seen.
func (s *RWSet[E]) Add(m *Minter, es ...E) *RWSet[E] {
	return (*RWSet[E])(s.inner().joinMinted(s.Prepare(RWSetOp[E]{Add: es}).Effect(m).inner()))
}

// Remove removes the elements under fresh dots of m, even if they are not in the set, and returns the delta. It wins
// over concurrent adds. It panics with *DotReused as Add does.
func (s *RWSet[E]) Remove(m *Minter, es ...E) *RWSet[E] {
	return (*RWSet[E])(s.inner().joinMinted(s.Prepare(RWSetOp[E]{Remove: es}).Effect(m).inner()))
}

// Clear removes all elements that are in the set, and returns the delta, or nil if there are none. O(n).
func (s *RWSet[E]) Clear(m *Minter) *RWSet[E] {
	var es []E
	for e := range s.All() {
		es = append(es, e)
	}
	return s.Remove(m, es...)
}

// Join implements Lattice. It costs O(k · log n) for a delta of k dots and runs, whatever the set's size n.
func (s *RWSet[E]) Join(delta *RWSet[E]) *RWSet[E] {
	return (*RWSet[E])(s.inner().Join(delta.inner()))
}

// JoinTrace is like Join, but also reports which elements entered and left the set, after the set has joined the delta. It
// reports each element that entered, then each that left, once, in the order of the dots that caused it. The functions may read
// the set, but not change it. JoinTrace costs as much as Join, and the live dots of the elements that changed.
func (s *RWSet[E]) JoinTrace(delta *RWSet[E], entered, left func(E)) *RWSet[E] {
	var touched []E
	before := s.containsBefore(delta)
	dotChange := map[rwEntry[E]]int{} // the change in the number of live dots of each entry
	count := func(step int) func(rwEntry[E], Dot) {
		return func(m rwEntry[E], _ Dot) {
			touched = append(touched, m.e)
			dotChange[m] += step
		}
	}

	novelty := s.inner().JoinTrace(delta.inner(), count(+1), count(-1))
	var removed []E
	done := make(map[E]struct{}, len(touched))
	for _, e := range touched {
		if _, ok := done[e]; ok {
			continue
		}

		done[e] = struct{}{}
		adds, removes := s.Dots(e)

		// Before the join, e was in the set if it had an add and no remove. If another build has written some entries (see
		// rawbytes.go), the counts cannot determine this.
		wasPresent := len(adds) > dotChange[rwEntry[E]{e, false}] && len(removes) == dotChange[rwEntry[E]{e, true}]
		if before != nil {
			wasPresent = before[e]
		}

		switch isPresent := s.Contains(e); {
		case isPresent && !wasPresent:
			entered(e)
		case wasPresent && !isPresent:
			removed = append(removed, e)
		}
	}

	for _, e := range removed {
		left(e)
	}

	return (*RWSet[E])(novelty)
}

// containsBefore returns, for each element that a delta may touch, whether the set has it now. It returns nil if no entry has
// raw bytes, because JoinTrace can then derive the answer from the numbers of dots.
func (s *RWSet[E]) containsBefore(delta *RWSet[E]) map[E]bool {
	if delta == nil || len(s.rawByDot)+len(delta.rawByDot) == 0 {
		return nil
	}

	before := map[E]bool{}
	record := func(_ Dot, m rwEntry[E]) { before[m.e] = s.Contains(m.e) }
	for _, run := range delta.ctx.runs {
		s.live.within(run, record)
		delta.live.within(run, record)
	}

	return before
}

// Encoded returns a part of the set, as [Set.Encoded] does. It includes the removes of those elements.
func (s *RWSet[E]) Encoded(codec Codec[E], matches ...string) *RWSet[string] {
	entryCodec := rwEntryCodec(StringCodec[string]())
	var entries []string
	for _, b := range matches {
		add := string(entryCodec.Append(nil, rwEntry[string]{e: b}))
		entries = append(entries, add, removePrefix+add)
	}

	return (*RWSet[string])(encodedSet(s.inner(), rwEntryCodec(codec), entries, func(b []byte) rwEntry[string] {
		m, _ := entryCodec.Decode(b) // cannot fail: rwEntryCodec has encoded or decoded these bytes
		return m
	}))
}

// LessOrEqual implements Lattice.
func (s *RWSet[E]) LessOrEqual(o *RWSet[E]) bool { return s.inner().LessOrEqual(o.inner()) }

// Equal implements Lattice. It reports whether both have seen the same dots, and the same dots are live. O(n).
func (s *RWSet[E]) Equal(o *RWSet[E]) bool { return s.inner().Equal(o.inner()) }

// Clone implements Lattice.
func (s *RWSet[E]) Clone() *RWSet[E] { return (*RWSet[E])(s.inner().Clone()) }

// IsEmpty implements Lattice. It reports whether the state has seen no dot at all.
func (s *RWSet[E]) IsEmpty() bool { return s.inner().IsEmpty() }

// Size returns the number of live dots, including those of removes.
func (s *RWSet[E]) Size() int { return s.inner().Size() }

// Hash implements Lattice. It covers dots, which identify their elements, and costs O(runs of the context).
func (s *RWSet[E]) Hash() uint64 { return s.inner().Hash() }

// Parts implements Lattice: one set for each seen dot, live or dead. There may be very many: see Set.Parts.
func (s *RWSet[E]) Parts() []*RWSet[E] {
	return convert(s.inner().Parts(), func(p *Set[rwEntry[E]]) *RWSet[E] { return (*RWSet[E])(p) })
}

// String prints up to 16 elements, how many there are, and the context.
func (s *RWSet[E]) String() string {
	return fmt.Sprintf("RWSet(%d)%s%v", s.Len(), formatItems(s.All()), s.Context())
}

// MarshalJSON writes the elements as an array, in the order of All.
func (s *RWSet[E]) MarshalJSON() ([]byte, error) { return marshalItems(s.All()) }

// rwEntryCodec encodes entries as message RWSet.Mark of crdt.proto.
func rwEntryCodec[E comparable](codec Codec[E]) Codec[rwEntry[E]] {
	return Codec[rwEntry[E]]{
		Append: func(b []byte, m rwEntry[E]) []byte {
			b = appendUint(b, 1, uint64(boolInt(m.removed)))
			return appendNested(b, 2, func(b []byte) []byte { return codec.Append(b, m.e) })
		},
		Decode: func(b []byte) (m rwEntry[E], err error) {
			r := reader{message: "RWSet.Mark", b: b}
			found := false
			for r.next() {
				switch r.num {
				case 1:
					m.removed = r.bool()
				case 2:
					m.e = decodeValue(&r, codec)
					found = true
					checkKey(&r, m.e)
				}
			}

			if r.err == nil && !found {
				r.fail("the element is missing")
			}

			return finished(&r, m)
		},
	}
}

// Append appends the canonical encoding, message RWSet of crdt.proto.
func (s *RWSet[E]) Append(b []byte, codec Codec[E]) []byte {
	return s.inner().Append(b, rwEntryCodec(codec))
}

// EncodedSize returns how many bytes Append appends. It runs the encoder: O(n).
func (s *RWSet[E]) EncodedSize(codec Codec[E]) int { return len(s.Append(nil, codec)) }

// DecodeRWSet decodes a set from all of b. Invalid input returns a *DecodeError.
func DecodeRWSet[E comparable](b []byte, codec Codec[E]) (*RWSet[E], error) {
	s, err := DecodeSet(b, rwEntryCodec(codec))
	if err != nil {
		return nil, renameMessage(err, "Set", "RWSet")
	}
	return (*RWSet[E])(s), nil
}

// Digest implements Lattice. See Set.Digest.
func (s *RWSet[E]) Digest() []byte { return s.inner().Digest() }

// Since implements Lattice. The returned delta is minimal in the same cases as for Set.Since.
func (s *RWSet[E]) Since(digest []byte) (*RWSet[E], error) {
	delta, err := s.inner().Since(digest)
	return (*RWSet[E])(delta), err
}

// RWSetOp is an operation on an RWSet that has not been assigned dots yet. A transaction records it. Its fields are those of
// SetOp. An element that is both removed and added is in the set afterwards, unless another replica removes it at the same time.
type RWSetOp[E comparable] SetOp[E]

// toEntryOp translates op into an operation on the Set of entries. An add inserts the element's add entry, and deletes its remove
// entries. A remove does the opposite.
func (op RWSetOp[E]) toEntryOp() SetOp[rwEntry[E]] {
	out := SetOp[rwEntry[E]]{Observed: op.Observed}
	added := make(map[E]struct{}, len(op.Add))
	for _, e := range op.Add {
		mustEqualItself(e)
		added[e] = struct{}{}
		out.Add = append(out.Add, rwEntry[E]{e, false})
		out.Remove = append(out.Remove, rwEntry[E]{e, true})
	}

	for _, e := range op.Remove {
		mustEqualItself(e)
		if _, ok := added[e]; !ok {
			out.Add = append(out.Add, rwEntry[E]{e, true})
			out.Remove = append(out.Remove, rwEntry[E]{e, false})
		}
	}

	return out
}

// Prepare returns op with a new Observed: the live dots that the set has for op's elements.
func (s *RWSet[E]) Prepare(op RWSetOp[E]) RWSetOp[E] {
	op.Observed = s.inner().Prepare(op.toEntryOp()).Observed
	if s != nil && len(s.rawByDot) > 0 { // an add does not overrule a remove whose element has different bytes
		op.Observed = slices.DeleteFunc(op.Observed, func(d Dot) bool {
			raw := s.rawByDot[d]
			return raw != nil && strings.HasPrefix(raw.bytes, removePrefix)
		})
	}

	return op
}

// IsZero reports whether op would change nothing.
func (op RWSetOp[E]) IsZero() bool { return len(op.Add)+len(op.Remove)+len(op.Observed) == 0 }

// Effect returns the delta, or nil if there is nothing to change. In the delta, the observed dots are dead, and each
// add or remove is live under a fresh dot of m. Effect needs no state. It does not check Observed; see SetOp.Effect.
func (op RWSetOp[E]) Effect(m *Minter) *RWSet[E] { return (*RWSet[E])(op.toEntryOp().Effect(m)) }

// AppendRWSetOp appends the encoding of op, message RWSetOp of crdt.proto. It keeps the order of the elements.
func AppendRWSetOp[E comparable](b []byte, op RWSetOp[E], codec Codec[E]) []byte {
	return AppendSetOp(b, SetOp[E](op), codec)
}

// DecodeRWSetOp decodes an operation from all of b. Invalid input returns a *DecodeError.
func DecodeRWSetOp[E comparable](b []byte, codec Codec[E]) (RWSetOp[E], error) {
	op, err := DecodeSetOp(b, codec)
	if err != nil {
		err = renameMessage(err, "SetOp", "RWSetOp")
	}
	return RWSetOp[E](op), err
}
