package crdt

import (
	"fmt"
	"iter"
)

// TwoPhaseSet is a set whose elements can be removed only permanently: a removed element never comes back, and takes a map entry
// forever.
//
// A delta needs no replica id, so a transaction records the delta itself. A set that hashes, iterates or computes digests needs the
// codec that NewTwoPhaseSet was given. A zero TwoPhaseSet takes the codec of the first state that is joined into it, and nil
// reads as empty. An element that is not equal to itself, such as NaN, causes a panic. A TwoPhaseSet is not safe for concurrent
// use while it is being changed.
//
// See Shapiro et al., "A comprehensive study of Convergent and Commutative Replicated Data Types" (2011), section
// 3.3.2. Here one map records whether an element is unseen, added or removed, in place of two sets. The order of
// states is the same.
type TwoPhaseSet[E comparable] twoPhaseState[E]

// NewTwoPhaseSet returns an empty set.
func NewTwoPhaseSet[E comparable](codec Codec[E]) *TwoPhaseSet[E] {
	return &TwoPhaseSet[E]{codec: codec}
}

// Add adds the elements and returns the delta: the elements that had never been added before, or nil if there are
// none. A removed element stays removed.
func (s *TwoPhaseSet[E]) Add(es ...E) *TwoPhaseSet[E] {
	return (*TwoPhaseSet[E])(s.inner().addOrRemove(es, false))
}

// Remove removes those of the elements that are in the set, forever. It returns the delta, or nil if none of them was in the set.
// An element that is not in the set can still be added later.
func (s *TwoPhaseSet[E]) Remove(es ...E) *TwoPhaseSet[E] {
	return (*TwoPhaseSet[E])(s.inner().addOrRemove(es, true))
}

// Removed reports whether e was removed. A removed element can never be added again.
func (s *TwoPhaseSet[E]) Removed(e E) bool { return s.inner().isRemoved(e) }

// String prints up to 16 elements, how many there are and how many were removed.
func (s *TwoPhaseSet[E]) String() string {
	return fmt.Sprintf("TwoPhaseSet(%d, %d removed)%s", s.Len(), s.Size()-s.Len(), s.inner().text())
}

func (s *TwoPhaseSet[E]) inner() *twoPhaseState[E] { return (*twoPhaseState[E])(s) }

// Contains reports whether e is in the set. O(1).
func (s *TwoPhaseSet[E]) Contains(e E) bool { return s.inner().contains(e) }

// Len returns the number of elements in the set.
func (s *TwoPhaseSet[E]) Len() int { return s.inner().len() }

// All yields each element once, sorted by their canonical bytes. It encodes and sorts: O(n log n).
func (s *TwoPhaseSet[E]) All() iter.Seq[E] { return s.inner().all() }

// Join implements Lattice. O(elements of delta).
func (s *TwoPhaseSet[E]) Join(delta *TwoPhaseSet[E]) *TwoPhaseSet[E] {
	return (*TwoPhaseSet[E])(s.inner().join(delta.inner()))
}

// LessOrEqual implements Lattice.
func (s *TwoPhaseSet[E]) LessOrEqual(o *TwoPhaseSet[E]) bool { return s.inner().lessOrEqual(o.inner()) }

// Equal implements Lattice.
func (s *TwoPhaseSet[E]) Equal(o *TwoPhaseSet[E]) bool { return s.inner().equal(o.inner()) }

// Clone implements Lattice.
func (s *TwoPhaseSet[E]) Clone() *TwoPhaseSet[E] { return (*TwoPhaseSet[E])(s.inner().clone()) }

// IsEmpty implements Lattice. It reports whether nothing was ever added.
func (s *TwoPhaseSet[E]) IsEmpty() bool { return s.inner().size() == 0 }

// Size returns the number of entries, including removed ones.
func (s *TwoPhaseSet[E]) Size() int { return s.inner().size() }

// Hash implements Lattice. It encodes all elements: O(n).
func (s *TwoPhaseSet[E]) Hash() uint64 { return s.inner().hash() }

// Parts implements Lattice. It returns each element as a separate part.
func (s *TwoPhaseSet[E]) Parts() []*TwoPhaseSet[E] {
	return convert(s.inner().parts(), func(p *twoPhaseState[E]) *TwoPhaseSet[E] { return (*TwoPhaseSet[E])(p) })
}

// MarshalJSON writes the elements as an array, in the order of All.
func (s *TwoPhaseSet[E]) MarshalJSON() ([]byte, error) { return marshalItems(s.All()) }

// Append appends the canonical encoding, message TwoPhaseSet of crdt.proto. It sorts the elements by their bytes: O(n
// log n).
func (s *TwoPhaseSet[E]) Append(b []byte, codec Codec[E]) []byte { return s.inner().append(b, codec) }

// EncodedSize returns how many bytes Append appends. It runs the encoder: O(n log n).
func (s *TwoPhaseSet[E]) EncodedSize(codec Codec[E]) int { return len(s.Append(nil, codec)) }

// DecodeTwoPhaseSet decodes a set from all of b. Invalid input returns a *DecodeError.
func DecodeTwoPhaseSet[E comparable](b []byte, codec Codec[E]) (*TwoPhaseSet[E], error) {
	p, err := decodeTwoPhaseState(b, "TwoPhaseSet", codec, true)
	return (*TwoPhaseSet[E])(p), err
}

// Digest implements Lattice. It encodes all elements: O(n). With up to 256 entries, it has 8 bytes for each, and with more it has
// about half a byte for each.
func (s *TwoPhaseSet[E]) Digest() []byte { return s.inner().digest(false) }

// Since implements Lattice. If the digest lists elements, the returned delta is minimal. If it has buckets, the answer is all
// elements of the buckets that differ.
func (s *TwoPhaseSet[E]) Since(digest []byte) (*TwoPhaseSet[E], error) {
	p, err := s.inner().since(digest)
	return (*TwoPhaseSet[E])(p), err
}
