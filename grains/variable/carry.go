package variable

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// dataflow.Move fills a new variable from an old one, and keeps it up to date. This file is the reading half. A Carrier
// keeps a copy of the old variable, and the move gives it each delta. The source's trace method joins the delta and reports
// which elements came or went. The Carrier converts those, and hands them to the target (carry_targets.go), which makes the
// writes.
//
// Each delta is one numbered step. The move records its deltas, and after a restart gives them to Load. That rebuilds the copy
// and the target's counts, and writes nothing. A source reports weights, and not just elements, because a set holds an element
// by several dots. The Carrier adds the weights up, and passes on whether each touched element was present before and is now.

// MoveSource is the handle of a variable that dataflow.Move can read: a Set, RWSet, GSet, Map, ORMap, Register, Counter or
// GCounter. E is its element, as in graphs.
type MoveSource[E any] interface {
	ID() wire.ID
	// trace joins a delta into a copy of the variable. It calls tell for each element that gains or loses weight; an element
	// is present while its total weight is positive. at is the time of the write, or 0 if the type has no times. key stands
	// for the element in a Go map.
	trace(into wire.Object, delta []byte, tell func(e E, key any, weight int, at int64)) error
}

// Carrier turns changes of one variable into writes to another. It is for package dataflow, and not safe for concurrent use.
type Carrier struct {
	// Copy is the old variable as far as it was given to Load and Take.
	Copy wire.Copyable
	// Timed says that the writes have fixed times, so that repeating them changes nothing. An atomic block would give them new
	// ones. Other writes must be made once.
	Timed bool
	join  func(delta []byte, step int64, write bool) (func(context.Context) error, error)
}

// Load joins a delta whose writes were made before.
func (c *Carrier) Load(delta []byte, step int64) error {
	_, err := c.join(delta, step, false)
	return err
}

// Take joins a delta, and returns a function that makes the resulting writes to the new variable. Steps grow from 1. They
// stand for the times of a source that has none, and so are earlier than every write of the application.
func (c *Carrier) Take(delta []byte, step int64) (write func(context.Context) error, err error) {
	return c.join(delta, step, true)
}

// NewCarrier returns a carrier whose copy is empty.
func NewCarrier[A, B any](p Place, from MoveSource[A], to MoveTarget[B], convert func(A) B) (*Carrier, error) {
	l, err := hostedLattice(at(p, from.ID()))
	if err != nil {
		return nil, err
	}

	target, err := to.target()
	if err != nil {
		return nil, err
	}

	weights := map[any]int{} // by the keys that trace tells

	// An element is converted only when it comes, so that it takes away the same value when it goes.
	converted := map[any]any{}
	c := &Carrier{Copy: l.New().(wire.Copyable), Timed: target.timed()}
	c.join = func(delta []byte, step int64, write bool) (func(context.Context) error, error) {
		var touched []any
		before := map[any]elementChange{} // change starts at -1 if the element was present, and else at 0
		err := from.trace(c.Copy, delta, func(a A, key any, weight int, at int64) {
			if !has(before, key) {
				if at <= 0 {
					at = step
				}
				touched = append(touched, key)
				before[key] = elementChange{value: a, change: -min(weights[key], 1), at: at}
			}

			weights[key] += weight
		})
		if err != nil {
			return nil, err
		}

		changes := make([]elementChange, 0, len(touched))
		for _, key := range touched {
			one := before[key]
			if weights[key] > 0 && one.change == 0 {
				converted[key] = convert(one.value.(A))
			}

			one.value = converted[key]
			if weights[key] > 0 {
				one.change++
			} else {
				delete(weights, key)
				delete(converted, key)
				if one.change == 0 { // It was absent before, and is absent now.
					continue
				}
			}

			changes = append(changes, one)
		}

		return target.take(changes, write), nil
	}

	return c, nil
}

// elementChange is a change of the old variable, with the element converted.
type elementChange struct {
	value  any
	change int // +1: it has come; -1: it has gone; 0: it was written again
	at     int64
}

// joinInto calls join with the state of a copy and a decoded delta.
func joinInto[L any](h base, into wire.Object, delta []byte, join func(state, delta L)) error {
	// The Cursor serves only to get the lattice and the typed state from open.
	l, state, err := open[L](h, &Cursor{copy: into})
	if err != nil {
		return err
	}

	d, err := l.decode(delta)
	if err != nil {
		return fmt.Errorf("variable %s: %w", h.id, err)
	}
	if crdt.Hides(d) { // it would count as carried over, and never be written
		return fmt.Errorf("variable %s has a value that this build cannot read: finish the upgrade", h.id)
	}

	join(state, d)
	return nil
}

// traceEncoded implements MoveSource.trace for a variable that holds encodings.
func traceEncoded[E any](h base, l engine, elem wire.Codec[E], into wire.Object, delta []byte, tell func(E, any, int, int64)) error {
	return l.trace(h, into, delta, func(e encoding, weight int, at int64) { tell(decode(elem, e), e, weight, at) })
}

// traceNamed is traceEncoded for a set or a register. name is its type in package crdt.
func traceNamed[E any](h base, name string, into wire.Object, delta []byte, tell func(E, any, int, int64)) error {
	l, elem, err := engineOf[engine, wire.Codec[E]](h, name)
	if err != nil {
		return err
	}
	return traceEncoded(h, l, elem, into, delta, tell)
}

func (s *SetHandle[E]) trace(into wire.Object, delta []byte, tell func(E, any, int, int64)) error {
	return traceNamed(s.base, "Set", into, delta, tell)
}

func (h *RWSetHandle[E]) trace(into wire.Object, delta []byte, tell func(E, any, int, int64)) error {
	return traceNamed(h.base, "RWSet", into, delta, tell)
}

func (h *GSetHandle[E]) trace(into wire.Object, delta []byte, tell func(E, any, int, int64)) error {
	return joinInto(h.base, into, delta, func(set, d *crdt.GSet[E]) { set.JoinTrace(d, func(e E) { tell(e, e, +1, 0) }) })
}

func (h *ORMapHandle[K, S]) trace(into wire.Object, delta []byte, tell func(K, any, int, int64)) error {
	return joinInto(h.base, into, delta, func(m, d *crdt.ORMap[K, S]) {
		// Each touched key loses its weight before the join, if it is held then, and gains it afterwards, if it is held
		// then.
		touched := map[K]bool{}
		weigh := func(k K, weight int) {
			if _, held := m.Get(k); held {
				tell(k, k, weight, 0)
			}
		}

		m.JoinTrace(d, func(k K) { // before it changes
			if !touched[k] {
				touched[k] = true
				weigh(k, -1)
			}
		})

		for k := range touched {
			weigh(k, +1)
		}
	})
}

func (h *MapHandle[K, V]) trace(into wire.Object, delta []byte, tell func(flow.Entry[K, V], any, int, int64)) error {
	l, codec, err := engineOf[mapEngine, entryCodec[K, V]](h.base, mapType)
	if err != nil {
		return err
	}
	return traceEncoded(h.base, l, flow.EntryCodec(codec.key, codec.value), into, delta, tell)
}

// traceValue implements MoveSource.trace for a type with one value, such as a counter. A change reports the old value as
// gone and the new one as come. An empty state has no value. of returns the value and its time.
func traceValue[L crdt.Lattice[L], V any](h base, into wire.Object, delta []byte, tell func(V, any, int, int64), of func(L) (V, int64)) error {
	return joinInto(h, into, delta, func(state, d L) {
		old, _ := of(state)
		first := state.IsEmpty()
		if state.Join(d).IsEmpty() {
			return
		}

		v, at := of(state)
		if !first {
			tell(old, old, -1, at)
		}

		tell(v, v, +1, at)
	})
}

func (h *RegisterHandle[V]) trace(into wire.Object, delta []byte, tell func(V, any, int, int64)) error {
	return traceNamed(h.base, "Register", into, delta, tell)
}

func (h *CounterHandle) trace(into wire.Object, delta []byte, tell func(int64, any, int, int64)) error {
	return traceValue(h.base, into, delta, tell, func(c *crdt.Counter) (int64, int64) { return c.Value(), 0 })
}

func (h *GCounterHandle) trace(into wire.Object, delta []byte, tell func(uint64, any, int, int64)) error {
	return traceValue(h.base, into, delta, tell, func(c *crdt.GCounter) (uint64, int64) { return c.Value(), 0 })
}
