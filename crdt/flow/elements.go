package flow

import (
	"iter"

	"github.com/martinelli-go/martinelli/crdt"
)

// This file describes, for each type of package crdt, which collection a state holds and how a delta changes it. A feed (feed.go)
// uses these descriptions to turn deltas into batches. Lists and texts are in sequences.go.

// Elements describes which collection of E the states of a lattice (a CRDT type) L hold, and how a delta changes it. NewFeed and
// NewFeedBy create feeds from it. It is immutable and safe for concurrent use.
//
// Elements must equal themselves: operators refuse batches with a NaN, or with a value that contains one.
type Elements[L crdt.Lattice[L], E comparable] struct {
	states crdt.Codec[L]
	elem   crdt.Codec[E]
	join   func(state, delta L, emit func(e E, weight int64)) // joins delta into state, and emits each change of a weight
	each   func(state L, emit func(e E, weight int64))        // emits all elements of state
	hash   func(state L) uint64                               // nil if hashing would cost O(n)
}

// Codec returns the codec of the elements. Bind the source with it.
func (e Elements[L, E]) Codec() crdt.Codec[E] { return e.elem }

// SetElements describes the elements of an add-wins set. The weight of each is the number of its dots.
func SetElements[E comparable](elem crdt.Codec[E]) Elements[*crdt.Set[E], E] {
	type emit = func(E, int64)
	return Elements[*crdt.Set[E], E]{
		states: crdt.SetCodec(elem), elem: elem, hash: (*crdt.Set[E]).Hash,
		join: func(s, delta *crdt.Set[E], emit emit) {
			s.JoinTrace(delta, func(e E, _ crdt.Dot) { emit(e, +1) }, func(e E, _ crdt.Dot) { emit(e, -1) })
		},
		each: func(s *crdt.Set[E], emit emit) {
			for e := range s.All() {
				emit(e, int64(len(s.Dots(e))))
			}
		},
	}
}

// RWSetElements describes the elements of a remove-wins set.
func RWSetElements[E comparable](elem crdt.Codec[E]) Elements[*crdt.RWSet[E], E] {
	type emit = func(E, int64)
	return Elements[*crdt.RWSet[E], E]{
		states: crdt.RWSetCodec(elem), elem: elem, hash: (*crdt.RWSet[E]).Hash,
		join: func(s, delta *crdt.RWSet[E], emit emit) {
			s.JoinTrace(delta, func(e E) { emit(e, +1) }, func(e E) { emit(e, -1) })
		},
		each: func(s *crdt.RWSet[E], emit emit) { emitOnce(s.All(), emit) },
	}
}

// GSetElements describes the elements of a grow-only set.
func GSetElements[E comparable](elem crdt.Codec[E]) Elements[*crdt.GSet[E], E] {
	type emit = func(E, int64)
	return Elements[*crdt.GSet[E], E]{
		states: crdt.GSetCodec(elem), elem: elem,
		join: func(s, delta *crdt.GSet[E], emit emit) { s.JoinTrace(delta, func(e E) { emit(e, +1) }) },
		each: func(s *crdt.GSet[E], emit emit) { emitOnce(s.All(), emit) },
	}
}

func emitOnce[E any](all iter.Seq[E], emit func(E, int64)) {
	for e := range all {
		emit(e, +1)
	}
}

// CounterElements describes one element: the counter's value, once any replica has changed the counter. See crdt.CounterOp for
// the codec.
func CounterElements() Elements[*crdt.Counter, int64] {
	number := crdt.Codec[int64]{
		Append: func(b []byte, n int64) []byte { return crdt.CounterOp{N: n}.Append(b) },
		Decode: func(b []byte) (int64, error) {
			op, err := crdt.DecodeCounterOp(b)
			return op.N, err
		},
	}

	return ValueElements(crdt.CodecOf(crdt.DecodeCounter), number, func(c *crdt.Counter) (int64, bool) { return c.Value(), !c.IsEmpty() })
}

// RegisterElements describes one element: the value that was written last, once there is one.
func RegisterElements[V comparable](value crdt.Codec[V]) Elements[*crdt.Register[V], V] {
	return ValueElements(crdt.RegisterCodec(value), value, (*crdt.Register[V]).Get)
}

// ValueElements describes the value of any lattice that shows one value at a time, or none. of returns that value,
// and must be pure.
func ValueElements[L crdt.Lattice[L], V comparable](states crdt.Codec[L], value crdt.Codec[V], of func(L) (V, bool)) Elements[L, V] {
	type emit = func(V, int64)
	each := func(weight int64) func(L, emit) {
		return func(l L, emit emit) {
			if v, ok := of(l); ok {
				emit(v, weight)
			}
		}
	}

	emitAdded, emitRemoved := each(+1), each(-1)
	return Elements[L, V]{
		states: states, elem: value, each: emitAdded, hash: L.Hash,
		join: func(l, delta L, emit emit) {
			emitRemoved(l, emit)
			l.Join(delta)
			emitAdded(l, emit)
		},
	}
}

// RegisterMapElements describes the entries of a map of registers.
func RegisterMapElements[K, V comparable](keys crdt.Codec[K], values crdt.Codec[V]) Elements[*crdt.RegisterMap[K, V], Entry[K, V]] {
	return registerMapElements(crdt.RegisterMapCodec(keys, values), EntryCodec(keys, values))
}

// MergingMapElements describes the entries of a map of crdt.NewMergingMap. An update replaces the whole entry.
func MergingMapElements[K, V comparable](keys crdt.Codec[K], values crdt.Codec[V]) Elements[*crdt.RegisterMap[K, V], Entry[K, V]] {
	return registerMapElements(crdt.MergingMapCodec(keys, values), EntryCodec(keys, values))
}

func registerMapElements[K, V comparable](states crdt.Codec[*crdt.RegisterMap[K, V]],
	elem crdt.Codec[Entry[K, V]]) Elements[*crdt.RegisterMap[K, V], Entry[K, V]] {
	type emit = func(Entry[K, V], int64)
	return Elements[*crdt.RegisterMap[K, V], Entry[K, V]]{
		states: states, elem: elem,
		join: func(m, delta *crdt.RegisterMap[K, V], emit emit) {
			m.JoinTrace(delta, func(k K, v V) { emit(Entry[K, V]{k, v}, +1) }, func(k K, v V) { emit(Entry[K, V]{k, v}, -1) })
		},
		each: func(m *crdt.RegisterMap[K, V], emit emit) {
			for k, v := range m.All() {
				emit(Entry[K, V]{k, v}, +1)
			}
		},
	}
}

// ORMapKeys describes the keys of an add-wins map.
func ORMapKeys[K comparable, S crdt.DotStore[S]](keys crdt.Codec[K], states crdt.Codec[S]) Elements[*crdt.ORMap[K, S], K] {
	e := mapElements(crdt.ORMapCodec(keys, states), keys, (*crdt.ORMap[K, S]).All, (*crdt.ORMap[K, S]).Get, (*crdt.ORMap[K, S]).JoinTrace,
		func(k K, _ S, emit func(K)) { emit(k) })
	e.hash = (*crdt.ORMap[K, S]).Hash
	return e
}

// ORMapElements describes the entries of an add-wins map: one for each V that list yields for the value of a key, as
// (*crdt.SetStore[V]).All does. list must be pure. A change costs what list yields for the keys that it touches.
func ORMapElements[K, V comparable, S crdt.DotStore[S]](keys crdt.Codec[K], states crdt.Codec[S],
	values crdt.Codec[V], list func(S) iter.Seq[V]) Elements[*crdt.ORMap[K, S], Entry[K, V]] {
	return mapElements(crdt.ORMapCodec(keys, states), EntryCodec(keys, values), (*crdt.ORMap[K, S]).All,
		(*crdt.ORMap[K, S]).Get, (*crdt.ORMap[K, S]).JoinTrace, entriesOf[K](list))
}

// GMapElements describes the entries of a grow-only map: one for each V that list yields for the value of a key. list
// must be pure. A change costs what list yields for the keys that it touches.
func GMapElements[K, V comparable, L crdt.Lattice[L]](keys crdt.Codec[K], states crdt.Codec[L],
	values crdt.Codec[V], list func(L) iter.Seq[V]) Elements[*crdt.GMap[K, L], Entry[K, V]] {
	return mapElements(crdt.GMapCodec(keys, states), EntryCodec(keys, values), (*crdt.GMap[K, L]).All,
		(*crdt.GMap[K, L]).Get, (*crdt.GMap[K, L]).JoinTrace, entriesOf[K](list))
}

func entriesOf[K, S, V any](list func(S) iter.Seq[V]) func(K, S, func(Entry[K, V])) {
	return func(k K, s S, emit func(Entry[K, V])) {
		for v := range list(s) {
			emit(Entry[K, V]{k, v})
		}
	}
}

// mapElements describes a map whose join function calls touched with each key before it changes the key's value. It emits the
// elements of the old value with weight -1, and those of the new value with +1. Elements that have not changed cancel out.
func mapElements[M crdt.Lattice[M], K, E comparable, S any](states crdt.Codec[M], elem crdt.Codec[E],
	all func(M) iter.Seq2[K, S], get func(M, K) (S, bool), join func(m, delta M, touched func(K)) M, elementsOf func(K, S, func(E)),
) Elements[M, E] {
	return Elements[M, E]{
		states: states, elem: elem,
		join: func(m, delta M, emit func(E, int64)) {
			touched := map[K]struct{}{}
			each := func(k K, weight int64) {
				if s, ok := get(m, k); ok {
					elementsOf(k, s, func(e E) { emit(e, weight) })
				}
			}

			join(m, delta, func(k K) {
				if _, known := touched[k]; !known {
					touched[k] = struct{}{}
					each(k, -1)
				}
			})

			for k := range touched {
				each(k, +1)
			}
		},
		each: func(m M, emit func(E, int64)) {
			for k, s := range all(m) {
				elementsOf(k, s, func(e E) { emit(e, +1) })
			}
		},
	}
}
