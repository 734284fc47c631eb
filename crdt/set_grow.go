package crdt

import (
	"fmt"
	"iter"
)

// GSet is a grow-only set: elements are added and never removed. See Shapiro et al., "A comprehensive study of Convergent and
// Commutative Replicated Data Types" (2011), section 3.3.1. A delta needs no replica id, so a transaction records the delta itself.
//
// A set that hashes, iterates or computes digests needs the codec that NewGSet was given. A zero GSet takes the codec of the
// first state that is joined into it, and nil reads as empty. Memory is a map entry for each element. An element that is not
// equal to itself, such as NaN, causes a panic. A GSet is not safe for concurrent use while it is being changed.
type GSet[E comparable] twoPhaseState[E]

// NewGSet returns an empty set.
func NewGSet[E comparable](codec Codec[E]) *GSet[E] { return &GSet[E]{codec: codec} }

// Add adds the elements and returns the delta: the elements that are new, or nil if none is.
func (s *GSet[E]) Add(es ...E) *GSet[E] { return (*GSet[E])(s.inner().addOrRemove(es, false)) }

// String prints up to 16 elements and how many there are.
func (s *GSet[E]) String() string { return fmt.Sprintf("GSet(%d)%s", s.Len(), s.inner().text()) }

func (s *GSet[E]) inner() *twoPhaseState[E] { return (*twoPhaseState[E])(s) }

// Contains reports whether e is in the set. O(1).
func (s *GSet[E]) Contains(e E) bool { return s.inner().contains(e) }

// Len returns the number of elements in the set.
func (s *GSet[E]) Len() int { return s.inner().len() }

// All yields each element once, sorted by their canonical bytes. It encodes and sorts: O(n log n).
func (s *GSet[E]) All() iter.Seq[E] { return s.inner().all() }

// Encoded returns a part of the set, as [Set.Encoded] does.
func (s *GSet[E]) Encoded(codec Codec[E], matches ...string) *GSet[string] {
	out := NewGSet(StringCodec[string]())
	for e := range s.inner().entryMap().matching(codec, matches) {
		out.inner().advance(canonical(string(e.append(nil, codec))), false)
	}
	return out
}

// Join implements Lattice. O(elements of delta).
func (s *GSet[E]) Join(delta *GSet[E]) *GSet[E] {
	return (*GSet[E])(s.inner().join(delta.inner()))
}

// LessOrEqual implements Lattice.
func (s *GSet[E]) LessOrEqual(o *GSet[E]) bool { return s.inner().lessOrEqual(o.inner()) }

// Equal implements Lattice.
func (s *GSet[E]) Equal(o *GSet[E]) bool { return s.inner().equal(o.inner()) }

// Clone implements Lattice.
func (s *GSet[E]) Clone() *GSet[E] { return (*GSet[E])(s.inner().clone()) }

// IsEmpty implements Lattice. It reports whether nothing was ever added.
func (s *GSet[E]) IsEmpty() bool { return s.inner().size() == 0 }

// Size returns the number of entries.
func (s *GSet[E]) Size() int { return s.inner().size() }

// Hash implements Lattice. It encodes all elements: O(n).
func (s *GSet[E]) Hash() uint64 { return s.inner().hash() }

// Parts implements Lattice. It returns each element as a separate part.
func (s *GSet[E]) Parts() []*GSet[E] {
	return convert(s.inner().parts(), func(p *twoPhaseState[E]) *GSet[E] { return (*GSet[E])(p) })
}

// MarshalJSON writes the elements as an array, in the order of All.
func (s *GSet[E]) MarshalJSON() ([]byte, error) { return marshalItems(s.All()) }

// Append appends the canonical encoding, message GSet of crdt.proto. It sorts the elements by their bytes: O(n log
// n).
func (s *GSet[E]) Append(b []byte, codec Codec[E]) []byte { return s.inner().append(b, codec) }

// EncodedSize returns how many bytes Append appends. It runs the encoder: O(n log n).
func (s *GSet[E]) EncodedSize(codec Codec[E]) int { return len(s.Append(nil, codec)) }

// DecodeGSet decodes a set from all of b. Invalid input returns a *DecodeError.
func DecodeGSet[E comparable](b []byte, codec Codec[E]) (*GSet[E], error) {
	p, err := decodeTwoPhaseState(b, "GSet", codec, false)
	return (*GSet[E])(p), err
}

// Digest implements Lattice. It encodes all elements: O(n). With up to 256 entries, it has 8 bytes for each, and with more it has
// about half a byte for each.
func (s *GSet[E]) Digest() []byte { return s.inner().digest(false) }

// Since implements Lattice. If the digest lists elements, the returned delta is minimal. If it has buckets, the answer is all
// elements of the buckets that differ.
func (s *GSet[E]) Since(digest []byte) (*GSet[E], error) {
	p, err := s.inner().since(digest)
	return (*GSet[E])(p), err
}
