package crdt

import (
	"container/heap"
	"fmt"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// The state of a PartialOrder is a grow-only set of facts: that an element was placed, or that it was removed. A removal is a
// fact of its own, so no entry of the underlying set (twoPhaseState) is ever marked as removed. Join, Hash and Digest work on the
// facts alone, and indexFact derives a graph from them for readers.

// Position is a place in a [PartialOrder]: an element, the start or the end.
type Position[E comparable] struct {
	kind uint8 // 0 start, 1 element, 2 end
	e    E
}

// Start is before all elements.
func Start[E comparable]() Position[E] { return Position[E]{} }

// At is the position of an element.
func At[E comparable](e E) Position[E] { return Position[E]{1, e} }

// End is after all elements.
func End[E comparable]() Position[E] { return Position[E]{kind: 2} }

// String prints the element, ⊢ or ⊣.
func (p Position[E]) String() string {
	switch p.kind {
	case 0:
		return "⊢"
	case 1:
		return fmt.Sprint(p.e)
	default:
		return "⊣"
	}
}

// NotBefore means that an element cannot be added between two positions, because the first is not before the second.
type NotBefore[E comparable] struct{ After, Before Position[E] }

// Error names the positions.
func (e *NotBefore[E]) Error() string {
	return fmt.Sprintf("crdt: %v is not before %v: name positions in their order", e.After, e.Before)
}

// AddedBefore means that an element cannot be added, because it already has a place or was removed.
type AddedBefore[E comparable] struct{ Element E }

// Error names the element, and says what to do.
func (e *AddedBefore[E]) Error() string {
	return fmt.Sprintf("crdt: element %v has been added before: elements are added once, under names of their own", e.Element)
}

// orderFact records that e was placed between two positions, or that it was removed.
type orderFact[E comparable] struct {
	e             E
	removed       bool
	after, before Position[E]
}

// PartialOrder is an add-remove partial order. An element is added between two others, and always stays after the first and
// before the second. A remove deletes an element permanently, and leaves the order of the rest as it is.
//
// Each element can be added only once. If two replicas add the same element at the same time, at places that
// contradict each other, both places count. All still yields each element once, in an order that is the same
// everywhere.
//
// Create a PartialOrder with NewPartialOrder; nil reads as empty. It is not safe for concurrent use while it is being changed.
//
// It is specification 19 of "A comprehensive study of Convergent and Commutative Replicated Data Types" (Shapiro,
// Preguiça, Baquero, Zawirski, 2011): a two-phase set of elements and a grow-only set of edges. So removed elements
// stay as tombstones.
type PartialOrder[E comparable] struct {
	facts twoPhaseState[orderFact[E]]
	// These are derived from facts: the elements that were added, those that were removed, and the direct successors of
	// each.
	placed, removed map[E]struct{}
	successors      map[E][]E
}

// NewPartialOrder returns an empty order. Hash, Digest and All use the codec.
func NewPartialOrder[E comparable](elements Codec[E]) *PartialOrder[E] {
	return &PartialOrder[E]{facts: twoPhaseState[orderFact[E]]{codec: orderFactCodec(elements)}}
}

func (o *PartialOrder[E]) inner() *twoPhaseState[orderFact[E]] {
	if o == nil {
		return nil
	}
	return &o.facts
}

// orderOf returns the order that has these facts, or nil for nil.
func orderOf[E comparable](facts *twoPhaseState[orderFact[E]]) *PartialOrder[E] {
	if facts == nil {
		return nil
	}

	o := &PartialOrder[E]{facts: *facts}
	for f := range facts.entries.all {
		o.indexFact(f)
	}

	return o
}

// indexFact adds a new fact to the derived maps.
func (o *PartialOrder[E]) indexFact(fact withRaw[orderFact[E]]) {
	if fact.raw.isUndecodable() {
		return
	}

	f := fact.v
	if o.placed == nil {
		o.placed = map[E]struct{}{}
		o.removed = map[E]struct{}{}
		o.successors = map[E][]E{}
	}

	if f.removed {
		o.removed[f.e] = struct{}{}
		return
	}

	o.placed[f.e] = struct{}{}
	if f.after.kind == 1 {
		o.successors[f.after.e] = append(o.successors[f.after.e], f.e)
	}
	if f.before.kind == 1 {
		o.successors[f.e] = append(o.successors[f.e], f.before.e)
	}
}

func (o *PartialOrder[E]) addFact(f orderFact[E]) *PartialOrder[E] {
	facts := o.facts.emptyLike()
	facts.advance(canonical(f), false)
	return o.Join(orderOf(facts))
}

// Add places e after one position and before another, and returns the delta. It costs O(elements and edges between
// them).
//
// Errors: *AddedBefore if e was added or removed before, *MissingVertex if a position is not in the order, and
// *NotBefore if after is not before before. An element that does not equal itself, such as NaN, causes a panic.
func (o *PartialOrder[E]) Add(e E, after, before Position[E]) (*PartialOrder[E], error) {
	mustEqualItself(e)
	_, placed := o.placed[e]
	if _, removed := o.removed[e]; placed || removed {
		return nil, &AddedBefore[E]{e}
	}

	for _, p := range []Position[E]{after, before} {
		if p.kind == 1 && !o.Contains(p.e) {
			return nil, &MissingVertex[E]{p.e}
		}
	}

	if !o.Before(after, before) {
		return nil, &NotBefore[E]{after, before}
	}

	return o.addFact(orderFact[E]{e: e, after: after, before: before}), nil
}

// Remove removes e permanently, and returns the delta. If e is not in the order, it returns a *MissingVertex.
func (o *PartialOrder[E]) Remove(e E) (*PartialOrder[E], error) {
	if !o.Contains(e) {
		return nil, &MissingVertex[E]{e}
	}
	if o.facts.entries.nonCanonical == nil {
		return o.addFact(orderFact[E]{e: e, removed: true}), nil
	}

	// Another build has written some facts, perhaps with fields that this build lacks. So several encodings (variants) may decode
	// to e. Remove each under its own bytes: copy field 1 of the fact (the element), and add field 2 (removed).
	removes := o.facts.emptyLike()
	for f := range o.facts.entries.all {
		if f.v.e != e || f.raw.isUndecodable() {
			continue
		}

		r := reader{b: f.append(nil, removes.codec)}
		r.next()
		removal, err := decodeWithRaw(removes.codec, appendUint(appendBytes(nil, 1, r.bytes()), 2, 1))
		if err != nil {
			return nil, err
		}

		removes.advance(removal, false)
	}

	return o.Join(orderOf(removes)), nil
}

// Contains reports whether e is in the order.
func (o *PartialOrder[E]) Contains(e E) bool {
	if o == nil {
		return false
	}

	_, placed := o.placed[e]
	_, removed := o.removed[e]
	return placed && !removed
}

// Before reports whether a comes before b. The places where they, and the elements between them, were added decide this.
// If a and b are not ordered, neither is before the other. It costs O(elements after a, and edges between them).
func (o *PartialOrder[E]) Before(a, b Position[E]) bool {
	if a.kind != 1 || b.kind != 1 {
		return a.kind < b.kind
	}
	if o == nil {
		return false
	}

	seen := map[E]struct{}{}
	for stack := []E{a.e}; len(stack) > 0; {
		e := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		for _, n := range o.successors[e] {
			if n == b.e {
				return true
			}

			if _, ok := seen[n]; !ok {
				seen[n] = struct{}{}
				stack = append(stack, n)
			}
		}
	}

	return false
}

// All yields the elements in an order that is consistent with the partial order and is the same at every replica. If several
// elements could come next, the one with the smallest bytes does. O(n log n).
func (o *PartialOrder[E]) All() iter.Seq[E] {
	return func(yield func(E) bool) {
		for _, e := range o.topologicalOrder() {
			if o.Contains(e) && !yield(e) {
				return
			}
		}
	}
}

// topologicalOrder sorts all elements that occur in any fact with Kahn's algorithm. Ties and cycles are broken by the elements'
// bytes, so all replicas get the same result.
func (o *PartialOrder[E]) topologicalOrder() []E {
	if o.IsEmpty() {
		return nil
	}

	sortKeys := map[E][]byte{}
	addSortKey := func(e E) {
		if _, ok := sortKeys[e]; !ok {
			sortKeys[e] = o.facts.codec.Append(nil, orderFact[E]{e: e, removed: true})
		}
	}

	inDegree := map[E]int{} // the number of incoming edges of each element
	for e := range o.placed {
		addSortKey(e)
	}

	for e, successors := range o.successors {
		addSortKey(e)
		for _, n := range successors {
			addSortKey(n)
			inDegree[n]++
		}
	}

	rest := make([]E, 0, len(sortKeys))
	for e := range sortKeys {
		rest = append(rest, e)
	}

	bySortKey := func(a, b E) int { return slices.Compare(sortKeys[a], sortKeys[b]) }
	order.By(rest, bySortKey)
	ready := &elementHeap[E]{compare: bySortKey}
	for _, e := range rest {
		if inDegree[e] == 0 {
			ready.elements = append(ready.elements, e) // a sorted slice is a valid heap
		}
	}

	sorted := make([]E, 0, len(sortKeys))
	done := map[E]struct{}{}
	for len(sorted) < len(sortKeys) {
		if len(ready.elements) == 0 { // a cycle: continue with the smallest remaining element
			for len(rest) > 0 {
				e := rest[0]
				rest = rest[1:]
				if _, ok := done[e]; !ok {
					ready.elements = append(ready.elements, e)
					break
				}
			}
		}

		e := heap.Pop(ready).(E)
		if _, ok := done[e]; ok {
			continue
		}

		done[e] = struct{}{}
		sorted = append(sorted, e)

		for _, n := range o.successors[e] {
			inDegree[n]--
			if inDegree[n] == 0 {
				heap.Push(ready, n)
			}
		}
	}

	return sorted
}

// elementHeap is a heap of elements.
type elementHeap[E any] struct {
	elements []E
	compare  func(a, b E) int
}

func (h *elementHeap[E]) Len() int           { return len(h.elements) }
func (h *elementHeap[E]) Less(i, j int) bool { return h.compare(h.elements[i], h.elements[j]) < 0 }
func (h *elementHeap[E]) Swap(i, j int)      { h.elements[i], h.elements[j] = h.elements[j], h.elements[i] }
func (h *elementHeap[E]) Push(e any)         { h.elements = append(h.elements, e.(E)) }
func (h *elementHeap[E]) Pop() any {
	e := h.elements[len(h.elements)-1]
	h.elements = h.elements[:len(h.elements)-1]
	return e
}

// Join implements Lattice. O(facts of delta).
func (o *PartialOrder[E]) Join(delta *PartialOrder[E]) *PartialOrder[E] {
	if delta == nil || o == delta {
		return nil
	}

	newFacts := o.facts.join(&delta.facts)
	for f := range newFacts.entryMap().all {
		o.indexFact(f)
	}

	return orderOf(newFacts)
}

// LessOrEqual implements Lattice.
func (o *PartialOrder[E]) LessOrEqual(p *PartialOrder[E]) bool {
	return o.inner().lessOrEqual(p.inner())
}

// Equal implements Lattice.
func (o *PartialOrder[E]) Equal(p *PartialOrder[E]) bool { return o.inner().equal(p.inner()) }

// Clone implements Lattice.
func (o *PartialOrder[E]) Clone() *PartialOrder[E] { return orderOf(o.inner().clone()) }

// IsEmpty implements Lattice. It reports whether nothing was ever added.
func (o *PartialOrder[E]) IsEmpty() bool { return o.Size() == 0 }

// Size returns the number of all adds and removes so far.
func (o *PartialOrder[E]) Size() int { return o.inner().size() }

// Hash implements Lattice. It encodes everything.
func (o *PartialOrder[E]) Hash() uint64 { return o.inner().hash() }

// Digest implements Lattice. With up to 256 adds and removes, it has 8 bytes for each, and with more it has about half a byte for
// each.
func (o *PartialOrder[E]) Digest() []byte { return o.inner().digest(false) }

// Since implements Lattice. If the digest is of at most 256 adds and removes, the returned delta is minimal. Otherwise it is
// all adds and removes of the buckets that differ.
func (o *PartialOrder[E]) Since(digest []byte) (*PartialOrder[E], error) {
	facts, err := o.inner().since(digest)
	return orderOf(facts), err
}

// Parts implements Lattice. It returns each add and each remove as a separate part.
func (o *PartialOrder[E]) Parts() []*PartialOrder[E] { return convert(o.inner().parts(), orderOf[E]) }

// String prints up to 16 elements in the order of All.
func (o *PartialOrder[E]) String() string { return "PartialOrder" + formatItems(o.All()) }

// MarshalJSON writes an array of the elements in the order of All.
func (o *PartialOrder[E]) MarshalJSON() ([]byte, error) { return marshalItems(o.All()) }
