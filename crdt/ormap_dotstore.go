package crdt

import (
	"encoding/json"
	"fmt"
	"iter"
	"strings"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// DotStore is the state of a dot-based type without its causal context: the live dots, and the value that each of them holds.
// The values of an [ORMap] are dot stores, so values at any depth share the one context of the map.
//
// To use your own type as a value of maps, give it these six methods and a Codec, which does not encode a context. S
// is the pointer type itself. nil is the store without dots, and can be read. A store has no Join: the map decides
// dot by dot, and calls Take and Drop of its stores. A mutator does not change the store. It returns a [Change],
// which the map joins.
//
// The name and the idea come from "Delta State Replicated Data Types" (Almeida, Shoker, Baquero, 2018), section 7, where a causal
// type is a dot store with a context. Here, the value that a dot holds never changes while the dot is live. So the dots alone
// decide what to join, what is new, and what a digest must contain.
type DotStore[S any] interface {
	// New returns a store without dots. It is also called on nil.
	New() S
	// NumDots returns the number of live dots. O(1).
	NumDots() int
	// Dots yields each live dot once, in order. The store does not change meanwhile.
	Dots() iter.Seq[Dot]
	// Take copies the value that the dot d holds in src into this store, under the live dot newDot. d must be live in src, and
	// newDot must not be live in this store. Except when a draft (see [Operation]) or an operation takes effect, newDot is equal to d.
	// Take does not change src.
	Take(src S, d, newDot Dot)
	// Drop removes a live dot, and its value.
	Drop(d Dot)
	// String prints the value for logs.
	String() string
}

// Change is the delta that a mutator of a [DotStore] would make. The zero Change changes nothing.
type Change[S any] struct {
	// Context contains exactly the fresh dots of Live and the observed dots that the change removes.
	Context Context
	// Live holds the fresh dots, or is nil if there are none.
	Live S
}

// removalOf returns a change that removes the given dots.
func removalOf[S DotStore[S]](dots iter.Seq[Dot]) (c Change[S]) {
	for d := range dots {
		c.Context.push(Run{d.Actor, d.Counter, d.Counter})
	}
	return c
}

// reset returns a change that removes all dots of a store. It contains only the observed dots.
func reset[S DotStore[S]](s S) Change[S] {
	if s.NumDots() == 0 {
		return Change[S]{}
	}
	return removalOf[S](s.Dots())
}

// SetStore is a [Set] as a value of an [ORMap]. It is add-wins and costs the same as a Set, but uses the map's context. nil reads
// as empty.
type SetStore[E comparable] struct{ set Set[E] }

// Len returns the number of distinct elements.
func (s *SetStore[E]) Len() int { return s.inner().Len() }

// Contains reports whether e is in the set.
func (s *SetStore[E]) Contains(e E) bool { return s.inner().Contains(e) }

// All yields each element once, in the order of its oldest live dot.
func (s *SetStore[E]) All() iter.Seq[E] { return s.inner().All() }

// AllDots yields each live dot and its element, in order.
func (s *SetStore[E]) AllDots() iter.Seq2[Dot, E] { return s.inner().AllDots() }

func (s *SetStore[E]) inner() *Set[E] {
	if s == nil {
		return nil
	}
	return &s.set
}

// Add returns the change that adds the elements under fresh dots of m; see Set.Add.
func (s *SetStore[E]) Add(m *Minter, es ...E) Change[*SetStore[E]] {
	return s.Apply(m, SetOp[E]{Add: es})
}

// Remove returns the change that removes the elements.
func (s *SetStore[E]) Remove(es ...E) Change[*SetStore[E]] {
	return s.Apply(nil, SetOp[E]{Remove: es})
}

// Clear returns the change that removes all elements.
func (s *SetStore[E]) Clear() Change[*SetStore[E]] { return reset(s) }

// Apply prepares a set operation on this store and returns its change. m may be nil if the operation adds nothing.
func (s *SetStore[E]) Apply(m *Minter, op SetOp[E]) (c Change[*SetStore[E]]) {
	delta := s.inner().Prepare(op).Effect(m)
	if delta == nil {
		return c
	}

	c.Context = delta.ctx
	if delta.live.size() > 0 {
		c.Live = &SetStore[E]{Set[E]{live: delta.live}}
	}

	return c
}

// New implements DotStore.
func (s *SetStore[E]) New() *SetStore[E] { return &SetStore[E]{} }

// NumDots implements DotStore.
func (s *SetStore[E]) NumDots() int { return s.inner().Size() }

// Dots implements DotStore.
func (s *SetStore[E]) Dots() iter.Seq[Dot] { return keysOf(s.allWithRaw()) }

// allWithRaw yields each live dot with its element, including elements that this build cannot decode; see rawbytes.go.
func (s *SetStore[E]) allWithRaw() iter.Seq2[Dot, withRaw[E]] { return s.inner().allWithRaw }

// Take implements DotStore.
func (s *SetStore[E]) Take(src *SetStore[E], d, newDot Dot) {
	if e, ok := src.set.live.get(d); ok {
		s.set.live.indexIfLarge()
		s.set.live.insert(newDot, e)
		s.set.setRaw(newDot, src.set.rawByDot[d])
	}
}

// Drop implements DotStore.
func (s *SetStore[E]) Drop(d Dot) {
	s.set.live.indexIfLarge()
	s.set.live.remove(d)
	s.set.setRaw(d, nil)
}

// String prints up to 16 elements and the number of elements.
func (s *SetStore[E]) String() string {
	return fmt.Sprintf("Set(%d)%s", s.Len(), formatItems(s.All()))
}

// MarshalJSON writes an array of the elements.
func (s *SetStore[E]) MarshalJSON() ([]byte, error) { return marshalItems(s.All()) }

// SetStoreCodec encodes set stores, message SetStore of crdt.proto.
func SetStoreCodec[E comparable](elements Codec[E]) Codec[*SetStore[E]] {
	return storeCodec("SetStore", codecWithRaw(elements), (*SetStore[E]).allWithRaw, func(s *SetStore[E], r reader, row dotRow[withRaw[E]]) {
		flat := s.set.live.flat()
		n := len(row.counters)
		if len(flat)+n > max(1, cap(flat)) { // meter.Grow is slices.Grow, counted against the memory limit for untrusted input
			s.set.live.ext = &storeExtension[E]{flat: meter.Grow(r.b, flat, max(n, len(flat)))}
			s.set.live.single[0] = dotElement[E]{}
		}

		for i, k := range row.values {
			d := Dot{row.actor, row.counters[i]}
			s.set.live.insert(d, k.v)
			s.set.setRaw(d, k.raw)
		}
	})
}

// keysOf yields the first value of each pair.
func keysOf[A, B any](seq iter.Seq2[A, B]) iter.Seq[A] {
	return func(yield func(A) bool) {
		for a := range seq {
			if !yield(a) {
				return
			}
		}
	}
}

// maxPrintedItems is the maximum number of items in the String of a state.
const maxPrintedItems = 16

// formatItems formats the first items as [a b c …].
func formatItems[T any](items iter.Seq[T]) string {
	var shown []string
	for v := range items {
		if len(shown) == maxPrintedItems {
			shown = append(shown, "…")
			break
		}
		shown = append(shown, fmt.Sprint(v))
	}

	return "[" + strings.Join(shown, " ") + "]"
}

// formatPairs formats entries as key:value.
func formatPairs[K, V any](entries iter.Seq2[K, V]) iter.Seq[string] {
	return func(yield func(string) bool) {
		for k, v := range entries {
			if !yield(fmt.Sprintf("%v:%v", k, v)) {
				return
			}
		}
	}
}

func marshalItems[T any](items iter.Seq[T]) ([]byte, error) {
	out := []T{}
	for v := range items {
		out = append(out, v)
	}
	return json.Marshal(out)
}

// jsonEntry is an entry of a map in JSON. Its key may be of any type.
type jsonEntry[K, V any] struct {
	Key   K `json:"key"`
	Value V `json:"value"`
}

func marshalPairs[K, V any](items iter.Seq2[K, V]) ([]byte, error) {
	out := []jsonEntry[K, V]{}
	for k, v := range items {
		out = append(out, jsonEntry[K, V]{k, v})
	}
	return json.Marshal(out)
}
