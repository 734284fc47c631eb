package crdt

import (
	"fmt"
	"iter"
	"slices"
	"sort"
)

// This file has three kinds of values for an ORMap: a register, a counter and a flag. Each is a DotStore (ormap_dotstore.go) that
// keeps its live dots in a dotRows. Their mutators change nothing: they return a Change, which the map joins by Take and
// Drop.

// dotRows maps live dots to values, sorted by actor and counter. Adding a dot after all others of its actor costs O(log actors).
// Adding it elsewhere shifts the dots after it. Dropping an actor's first or last dot moves nothing.
type dotRows[V any] struct {
	rows []dotRow[V] // sorted by actor, none empty
	n    int
}

type dotRow[V any] struct {
	actor    Actor
	counters []uint64
	values   []V // one for each counter
}

func (s *dotRows[V]) row(a Actor) (int, bool) {
	i := sort.Search(len(s.rows), func(i int) bool { return s.rows[i].actor >= a })
	return i, i < len(s.rows) && s.rows[i].actor == a
}

func (s *dotRows[V]) get(d Dot) (v V, ok bool) {
	i, ok := s.row(d.Actor)
	if !ok {
		return v, false
	}

	index, ok := slices.BinarySearch(s.rows[i].counters, d.Counter)
	if !ok {
		return v, false
	}

	return s.rows[i].values[index], true
}

func (s *dotRows[V]) put(d Dot, v V) {
	i, ok := s.row(d.Actor)
	if !ok {
		s.rows = slices.Insert(s.rows, i, dotRow[V]{actor: d.Actor})
	}

	r := &s.rows[i]
	index := len(r.counters)
	if index > 0 && r.counters[index-1] >= d.Counter {
		index, ok = slices.BinarySearch(r.counters, d.Counter)
		if ok {
			return
		}
	}

	r.counters = slices.Insert(r.counters, index, d.Counter)
	r.values = slices.Insert(r.values, index, v)
	s.n++
}

// add appends the row that r has just read; see storeCodec.
func (s *dotRows[V]) add(r reader, row dotRow[V]) {
	s.rows = push(&r, s.rows, row, rowHeaderVarints+1)
	s.n += len(row.counters)
}

func (s *dotRows[V]) drop(d Dot) (v V, ok bool) {
	i, ok := s.row(d.Actor)
	if !ok {
		return v, false
	}

	r := &s.rows[i]
	index, ok := slices.BinarySearch(r.counters, d.Counter)
	if !ok {
		return v, false
	}

	v = r.values[index]
	r.counters, r.values = deleteAt(r.counters, index), deleteAt(r.values, index)
	if len(r.counters) == 0 {
		s.rows = deleteAt(s.rows, i)
	}

	s.n--
	return v, true
}

// deleteAt removes the item at index i. It shifts either the items before it or the items after it, whichever are fewer. So
// emptying a slice in order, from either end, costs O(1) per item.
func deleteAt[S ~[]E, E any](s S, i int) S {
	if i >= len(s)/2 {
		return slices.Delete(s, i, i+1)
	}

	copy(s[1:], s[:i])
	clear(s[:1])
	return s[1:]
}

func (s *dotRows[V]) all() iter.Seq2[Dot, V] {
	return func(yield func(Dot, V) bool) {
		for _, r := range s.rows {
			for i, c := range r.counters {
				if !yield(Dot{r.actor, c}, r.values[i]) {
					return
				}
			}
		}
	}
}

// ValueStore is a multi-value register as a value of an [ORMap]. A write replaces the values that it has seen. Concurrent writes
// are all kept until the next write. Values are not copied and must not be changed. nil reads as empty.
type ValueStore[V any] struct{ dots dotRows[withRaw[V]] }

// Set returns the change that replaces all locally observed values by v, under a fresh dot of m.
func (s *ValueStore[V]) Set(m *Minter, v V) Change[*ValueStore[V]] {
	c := reset(s)
	d := m.Mint()
	c.Context.Add(d)
	c.Live = &ValueStore[V]{}
	c.Live.dots.put(d, canonical(v))

	return c
}

// Clear returns the change that removes all locally observed values.
func (s *ValueStore[V]) Clear() Change[*ValueStore[V]] { return reset(s) }

// AllDots yields the values with their dots, in order.
func (s *ValueStore[V]) AllDots() iter.Seq2[Dot, V] {
	return func(yield func(Dot, V) bool) {
		for d, k := range s.allWithRaw() {
			if !k.raw.isUndecodable() && !yield(d, k.v) {
				return
			}
		}
	}
}

// allWithRaw is like AllDots, but includes the values that this build cannot decode; see rawbytes.go.
func (s *ValueStore[V]) allWithRaw() iter.Seq2[Dot, withRaw[V]] {
	if s == nil {
		return func(func(Dot, withRaw[V]) bool) {}
	}
	return s.dots.all()
}

// All yields the values in the order of their dots. There is one value, or several after concurrent writes.
func (s *ValueStore[V]) All() iter.Seq[V] {
	return func(yield func(V) bool) {
		for _, v := range s.AllDots() {
			if !yield(v) {
				return
			}
		}
	}
}

// New implements DotStore.
func (s *ValueStore[V]) New() *ValueStore[V] { return &ValueStore[V]{} }

// NumDots implements DotStore.
func (s *ValueStore[V]) NumDots() int {
	if s == nil {
		return 0
	}
	return s.dots.n
}

// Dots implements DotStore.
func (s *ValueStore[V]) Dots() iter.Seq[Dot] { return keysOf(s.allWithRaw()) }

// Take implements DotStore.
func (s *ValueStore[V]) Take(src *ValueStore[V], d, newDot Dot) {
	if v, ok := src.dots.get(d); ok {
		s.dots.put(newDot, v)
	}
}

// Drop implements DotStore.
func (s *ValueStore[V]) Drop(d Dot) { s.dots.drop(d) }

// String prints up to 16 values.
func (s *ValueStore[V]) String() string { return "Values" + formatItems(s.All()) }

// MarshalJSON writes an array of the values.
func (s *ValueStore[V]) MarshalJSON() ([]byte, error) { return marshalItems(s.All()) }

// ValueStoreCodec encodes value stores, message ValueStore of crdt.proto.
func ValueStoreCodec[V any](values Codec[V]) Codec[*ValueStore[V]] {
	return storeCodec("ValueStore", codecWithRaw(values), (*ValueStore[V]).allWithRaw,
		func(s *ValueStore[V], r reader, row dotRow[withRaw[V]]) { s.dots.add(r, row) })
}

// CounterStore is a counter as a value of an [ORMap]. Each addition is a dot with its amount, so a reset removes exactly the
// additions that it has seen. Concurrent additions are not lost, as they would be with rows that are joined by the larger number.
// An addition that was reset does not reappear, as it would with one dot for each replica's total.
//
// The price is a dot for each addition since the last reset: about 20 bytes of memory, and 5 bytes when sent. nil reads as zero.
type CounterStore struct {
	dots dotRows[int64]
	sum  uint64 // modulo 2^64
}

// Add returns the change that adds n under a fresh dot of m. n may be negative. If n is 0, the change is empty.
func (s *CounterStore) Add(m *Minter, n int64) (c Change[*CounterStore]) {
	if n == 0 {
		return c
	}

	d := m.Mint()
	c.Context.Add(d)
	c.Live = &CounterStore{}
	c.Live.put(d, n)

	return c
}

// Reset returns the change that removes the locally observed additions.
func (s *CounterStore) Reset() Change[*CounterStore] { return reset(s) }

// Value returns the sum. It is exact while the true sum fits int64. Beyond that, it wraps around modulo 2^64, in the
// same way at every replica. O(1).
func (s *CounterStore) Value() int64 {
	if s == nil {
		return 0
	}
	return int64(s.sum)
}

// AllDots yields the amounts with their dots, in order.
func (s *CounterStore) AllDots() iter.Seq2[Dot, int64] {
	if s == nil {
		return func(func(Dot, int64) bool) {}
	}
	return s.dots.all()
}

func (s *CounterStore) put(d Dot, n int64) {
	s.dots.put(d, n)
	s.sum += uint64(n)
}

// New implements DotStore.
func (s *CounterStore) New() *CounterStore { return &CounterStore{} }

// NumDots implements DotStore.
func (s *CounterStore) NumDots() int {
	if s == nil {
		return 0
	}
	return s.dots.n
}

// Dots implements DotStore.
func (s *CounterStore) Dots() iter.Seq[Dot] { return keysOf(s.AllDots()) }

// Take implements DotStore.
func (s *CounterStore) Take(src *CounterStore, d, newDot Dot) {
	if n, ok := src.dots.get(d); ok {
		s.put(newDot, n)
	}
}

// Drop implements DotStore.
func (s *CounterStore) Drop(d Dot) {
	if n, ok := s.dots.drop(d); ok {
		s.sum -= uint64(n)
	}
}

// String prints the value.
func (s *CounterStore) String() string { return fmt.Sprintf("Counter(%d)", s.Value()) }

// MarshalJSON writes the value.
func (s *CounterStore) MarshalJSON() ([]byte, error) { return fmt.Append(nil, s.Value()), nil }

// CounterStoreCodec encodes counter stores, message CounterStore of crdt.proto.
func CounterStoreCodec() Codec[*CounterStore] {
	amounts := Codec[int64]{
		Append: func(b []byte, n int64) []byte { return appendPacked(b, zigzag(n)) },
		Decode: func(b []byte) (int64, error) {
			r := reader{message: "CounterStore.rows", b: b}
			n := unzigzag(r.varint())
			if n == 0 {
				r.fail("an amount of zero")
			}

			return finished(&r, n)
		},
	}

	return storeCodec("CounterStore", amounts, (*CounterStore).AllDots, func(s *CounterStore, r reader, row dotRow[int64]) {
		s.dots.add(r, row)
		for _, n := range row.values {
			s.sum += uint64(n)
		}
	})
}

// FlagStore is an enable-wins flag as a value of an [ORMap]. A disable removes only the enables that it has seen. nil reads as
// off.
type FlagStore struct{ dots dotRows[struct{}] }

// Enable returns the change that turns the flag on. A fresh dot of m replaces the locally observed dots.
func (s *FlagStore) Enable(m *Minter) Change[*FlagStore] {
	c := reset(s)
	d := m.Mint()
	c.Context.Add(d)
	c.Live = &FlagStore{}
	c.Live.dots.put(d, struct{}{})

	return c
}

// Disable returns the change that turns the flag off. It removes only the locally observed enables.
func (s *FlagStore) Disable() Change[*FlagStore] { return reset(s) }

// Enabled reports whether the flag is on.
func (s *FlagStore) Enabled() bool { return s.NumDots() > 0 }

func (s *FlagStore) allDots() iter.Seq2[Dot, struct{}] {
	if s == nil {
		return func(func(Dot, struct{}) bool) {}
	}
	return s.dots.all()
}

// New implements DotStore.
func (s *FlagStore) New() *FlagStore { return &FlagStore{} }

// NumDots implements DotStore.
func (s *FlagStore) NumDots() int {
	if s == nil {
		return 0
	}
	return s.dots.n
}

// Dots implements DotStore.
func (s *FlagStore) Dots() iter.Seq[Dot] { return keysOf(s.allDots()) }

// Take implements DotStore.
func (s *FlagStore) Take(_ *FlagStore, _, newDot Dot) { s.dots.put(newDot, struct{}{}) }

// Drop implements DotStore.
func (s *FlagStore) Drop(d Dot) { s.dots.drop(d) }

// String prints on or off.
func (s *FlagStore) String() string {
	if s.Enabled() {
		return "Flag(on)"
	}
	return "Flag(off)"
}

// MarshalJSON writes true or false.
func (s *FlagStore) MarshalJSON() ([]byte, error) { return fmt.Append(nil, s.Enabled()), nil }

// FlagStoreCodec encodes flag stores, message FlagStore of crdt.proto.
func FlagStoreCodec() Codec[*FlagStore] {
	return storeCodec("FlagStore", Codec[struct{}]{}, (*FlagStore).allDots,
		func(s *FlagStore, r reader, row dotRow[struct{}]) { s.dots.add(r, row) })
}
