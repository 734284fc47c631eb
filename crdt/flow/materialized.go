package flow

import (
	"fmt"
	"iter"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
)

// Materialized is a reader's copy of a node's collection, kept up to date from snapshots and changes. The zero value
// is not usable. It is not safe for concurrent use.
type Materialized[E any] struct{ boxed materialized }

// NewMaterialized returns an empty collection of a node whose elements have codec c.
func NewMaterialized[E any](c crdt.Codec[E]) *Materialized[E] {
	return &Materialized[E]{materialized{weights{codec: boxedCodec(c)}}}
}

// Apply applies a change. It returns the elements that entered the collection and those that left it, each in the
// order of the batch. It costs O(change). Errors: *BatchError and *WeightError; nothing has changed then.
func (m *Materialized[E]) Apply(batch []byte) (added, removed []E, err error) {
	entered, left, err := m.boxed.apply(batch)
	return unboxed[E](entered), unboxed[E](left), err
}

// Reset replaces the collection by that of snapshots, which come from Operator.Snapshot. It returns the elements
// that entered and those that left, each in the order of their encodings. Errors wrap a *BatchError or a
// *WeightError; nothing has changed then.
func (m *Materialized[E]) Reset(snapshots [][]byte) (added, removed []E, err error) {
	entered, left, err := m.boxed.reset(snapshots)
	return unboxed[E](entered), unboxed[E](left), err
}

// All yields the elements, in no order; see Sorted. Do not change the collection meanwhile.
func (m *Materialized[E]) All() iter.Seq[E] { return m.Narrowed("") }

// Narrowed is like All, but may omit elements whose encodings do not begin with prefix, which saves decoding them. It is meant
// for hosts.
func (m *Materialized[E]) Narrowed(prefix string) iter.Seq[E] {
	return func(yield func(E) bool) {
		for key, w := range m.boxed.view.byKey {
			if keyedByEncoding(m.boxed.view.codec) && !strings.HasPrefix(key.(string), prefix) {
				continue
			}
			if w > 0 && !yield(as[E](elementOf(m.boxed.view.codec, key))) {
				return
			}
		}
	}
}

// Sorted returns the elements in the order of their encodings, so equal collections give the same order. It costs O(n
// log n), and encodes each element.
func (m *Materialized[E]) Sorted() []E {
	if m.Len() == 0 {
		return []E{}
	}
	return unboxed[E](m.boxed.difference(m.boxed.view, weights{}))
}

// Len returns how many elements are in the collection.
func (m *Materialized[E]) Len() int { return m.boxed.view.positive }

// Contains reports whether e is in the collection.
func (m *Materialized[E]) Contains(e E) bool { return m.boxed.view.weight(e) > 0 }

// Weight returns the weight of e (see [Weighted]), or 0 if e is not in the collection.
func (m *Materialized[E]) Weight(e E) int64 { return max(0, m.boxed.view.weight(e)) }

// unboxed converts boxed elements to their type. It returns nil if there are none.
func unboxed[E any](boxed []any) []E {
	if len(boxed) == 0 {
		return nil
	}

	all := make([]E, len(boxed))
	for i, e := range boxed {
		all[i] = as[E](e)
	}

	return all
}

// materialized is a Materialized of boxed elements.
type materialized struct{ view weights }

func (m *materialized) apply(batch []byte) (added, removed []any, err error) {
	items, err := decodeInput(nil, batch, m.view.codec)
	if err == nil {
		err = m.view.checkRange(items)
	}

	if err != nil {
		return nil, nil, err
	}

	// Two items may decode to one element, for example if two values in an earlier version of the type migrate to the same value.
	// Additions come first, so that such an element does not leave and enter in one change.
	for _, it := range items {
		if it.Weight > 0 && m.view.addDistinct(it.Elem, it.Weight) > 0 {
			added = append(added, it.Elem)
		}
	}

	for _, it := range items {
		if it.Weight < 0 && m.view.addDistinct(it.Elem, it.Weight) < 0 {
			removed = append(removed, it.Elem)
		}
	}

	return added, removed, nil
}

func (m *materialized) reset(snapshots [][]byte) (added, removed []any, err error) {
	next := weights{codec: m.view.codec}
	for i, batch := range snapshots {
		items, err := decodeInput(nil, batch, m.view.codec)
		if err == nil {
			err = next.checkRange(items)
		}

		if err != nil {
			return nil, nil, fmt.Errorf("flow: snapshot batch %d of %d: %w", i+1, len(snapshots), err)
		}

		for _, it := range items {
			next.add(it.Elem, it.Weight)
		}
	}

	old := m.view
	m.view = next
	return m.difference(next, old), m.difference(old, next), nil
}

// difference returns the elements of a that are not in b, in the order of their encodings.
func (m *materialized) difference(a, b weights) []any {
	var elems []any
	for key, w := range a.byKey {
		if w > 0 && b.byKey[key] <= 0 {
			elems = append(elems, elementOf(a.codec, key))
		}
	}

	sortByBytes(elems, m.view.codec)
	return elems
}
