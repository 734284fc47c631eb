package variable

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// dataflow.Move fills a new variable from an old one, and keeps it up to date. This file is the reading half. A Carrier keeps a
// copy of the old variable, and the move passes each delta to it. The source's joinAndDiff method joins the delta and reports which
// elements were added or removed. The Carrier converts those elements, and passes them to the target (move_targets.go), which
// makes the writes.
//
// Each delta is one numbered step. The move records its deltas, and after a restart passes them to Load. That rebuilds the copy
// and the target's counts of converted elements, and writes nothing. A source reports each element with a weight, +1 for an
// addition and -1 for a removal, because an element of a set can have several dots. The Carrier sums the weights, and tells the
// target whether each affected element was present before and is present now.

// MoveSource is the handle of a variable that dataflow.Move can read: a Set, RWSet, GSet, Map, ORMap, Register, Counter or
// GCounter. E is its element type, as in dataflow graphs.
type MoveSource[E any] interface {
	ID() wire.ID
	// joinAndDiff joins a delta into a copy of the variable. It calls report for each element that gains or loses weight; an
	// element is present while its total weight is positive. timestamp is the time of the write, or 0 if the type has no
	// timestamps. key identifies the element in a Go map.
	joinAndDiff(dest wire.Object, delta []byte, report func(e E, key any, weight int, timestamp int64)) error
}

// Carrier turns changes of one variable into writes to another. It is for package dataflow, and not safe for concurrent use.
type Carrier struct {
	// Copy is the state of the old variable, built from the deltas that were passed to Load and Take.
	Copy wire.Copyable
	// Timed reports whether the writes have fixed timestamps, which makes them idempotent. A transaction would give them new
	// timestamps. Other writes must be made exactly once.
	Timed bool
	join  func(delta []byte, step int64, write bool) (func(context.Context) error, error)
}

// Load joins a delta whose writes have already been made.
func (c *Carrier) Load(delta []byte, step int64) error {
	_, err := c.join(delta, step, false)
	return err
}

// Take joins a delta, and returns a function that makes the resulting writes to the new variable. Steps are numbered from 1. They
// serve as the timestamps of a source that has none, and so are earlier than every write of the application.
func (c *Carrier) Take(delta []byte, step int64) (write func(context.Context) error, err error) {
	return c.join(delta, step, true)
}

// NewCarrier returns a Carrier whose copy is empty.
func NewCarrier[A, B any](p Place, source MoveSource[A], dest MoveTarget[B], convert func(A) B) (*Carrier, error) {
	l, err := hostedLattice(newBase(p, source.ID()))
	if err != nil {
		return nil, err
	}

	target, err := dest.target()
	if err != nil {
		return nil, err
	}

	weights := map[any]int{} // by the keys that joinAndDiff reports

	// An element is converted only when it is added, so that its removal retracts the same converted value.
	converted := map[any]any{}
	c := &Carrier{Copy: l.New().(wire.Copyable), Timed: target.hasFixedTimestamps()}
	c.join = func(delta []byte, step int64, write bool) (func(context.Context) error, error) {
		var touched []any
		before := map[any]elementChange{} // change starts at -1 if the element was present, and otherwise at 0
		err := source.joinAndDiff(c.Copy, delta, func(element A, key any, weight int, timestamp int64) {
			if !hasKey(before, key) {
				if timestamp <= 0 {
					timestamp = step
				}
				touched = append(touched, key)
				before[key] = elementChange{value: element, change: -min(weights[key], 1), timestamp: timestamp}
			}

			weights[key] += weight
		})
		if err != nil {
			return nil, err
		}

		changes := make([]elementChange, 0, len(touched))
		for _, key := range touched {
			entry := before[key]
			if weights[key] > 0 && entry.change == 0 {
				converted[key] = convert(entry.value.(A))
			}

			entry.value = converted[key]
			if weights[key] > 0 {
				entry.change++
			} else {
				delete(weights, key)
				delete(converted, key)
				if entry.change == 0 { // It was absent before, and is absent now.
					continue
				}
			}

			changes = append(changes, entry)
		}

		return target.accumulate(changes, write), nil
	}

	return c, nil
}

// elementChange is a change of the old variable, with the element converted.
type elementChange struct {
	value     any
	change    int // +1: added; -1: removed; 0: written again
	timestamp int64
}

// joinInto calls join with the state of a copy and a decoded delta.
func joinInto[L any](h base, dest wire.Object, delta []byte, join func(state, delta L)) error {
	// The Cursor serves only to get the lattice and the typed state from openCursor.
	l, state, err := openCursor[L](h, &Cursor{copy: dest})
	if err != nil {
		return err
	}

	d, err := l.decode(delta)
	if err != nil {
		return fmt.Errorf("variable %s: %w", h.id, err)
	}
	if crdt.Hides(d) { // d has an undecodable value, which would count as transferred, and never be written
		return fmt.Errorf("variable %s has a value that this build cannot read: finish the upgrade", h.id)
	}

	join(state, d)
	return nil
}

// joinAndDiffEncoded implements MoveSource.joinAndDiff for a variable that stores its elements encoded (encoding.go).
func joinAndDiffEncoded[E any](h base, l encodedImpl, elem wire.Codec[E], dest wire.Object, delta []byte, report func(E, any, int, int64)) error {
	return l.joinAndDiff(h, dest, delta, func(e encoding, weight int, timestamp int64) { report(decode(elem, e), e, weight, timestamp) })
}

// joinAndDiffNamed is joinAndDiffEncoded for a set or a register. name is its type in package crdt.
func joinAndDiffNamed[E any](h base, name string, dest wire.Object, delta []byte, report func(E, any, int, int64)) error {
	l, elem, err := implOf[encodedImpl, wire.Codec[E]](h, name)
	if err != nil {
		return err
	}
	return joinAndDiffEncoded(h, l, elem, dest, delta, report)
}

func (s *SetHandle[E]) joinAndDiff(dest wire.Object, delta []byte, report func(E, any, int, int64)) error {
	return joinAndDiffNamed(s.base, "Set", dest, delta, report)
}

func (h *RWSetHandle[E]) joinAndDiff(dest wire.Object, delta []byte, report func(E, any, int, int64)) error {
	return joinAndDiffNamed(h.base, "RWSet", dest, delta, report)
}

func (h *GSetHandle[E]) joinAndDiff(dest wire.Object, delta []byte, report func(E, any, int, int64)) error {
	return joinInto(h.base, dest, delta, func(set, d *crdt.GSet[E]) { set.JoinTrace(d, func(e E) { report(e, e, +1, 0) }) })
}

func (h *ORMapHandle[K, S]) joinAndDiff(dest wire.Object, delta []byte, report func(K, any, int, int64)) error {
	return joinInto(h.base, dest, delta, func(m, d *crdt.ORMap[K, S]) {
		// Each affected key loses its weight before the join if it is present then, and gains it after the join if it is present
		// then.
		touched := map[K]bool{}
		reportIfPresent := func(k K, weight int) {
			if _, present := m.Get(k); present {
				report(k, k, weight, 0)
			}
		}

		m.JoinTrace(d, func(k K) { // called before the key changes
			if !touched[k] {
				touched[k] = true
				reportIfPresent(k, -1)
			}
		})

		for k := range touched {
			reportIfPresent(k, +1)
		}
	})
}

func (h *MapHandle[K, V]) joinAndDiff(dest wire.Object, delta []byte, report func(flow.Entry[K, V], any, int, int64)) error {
	l, codec, err := implOf[mapImpl, entryCodec[K, V]](h.base, mapType)
	if err != nil {
		return err
	}
	return joinAndDiffEncoded(h.base, l, flow.EntryCodec(codec.key, codec.value), dest, delta, report)
}

// joinAndDiffValue implements MoveSource.joinAndDiff for a type with a single value, such as a counter. A change reports the old
// value as removed and the new value as added. An empty state has no value. getValue returns the value and its timestamp.
func joinAndDiffValue[L crdt.Lattice[L], V any](h base, dest wire.Object, delta []byte, report func(V, any, int, int64), getValue func(L) (V, int64)) error {
	return joinInto(h, dest, delta, func(state, d L) {
		old, _ := getValue(state)
		wasEmpty := state.IsEmpty()
		if state.Join(d).IsEmpty() {
			return
		}

		v, timestamp := getValue(state)
		if !wasEmpty {
			report(old, old, -1, timestamp)
		}

		report(v, v, +1, timestamp)
	})
}

func (h *RegisterHandle[V]) joinAndDiff(dest wire.Object, delta []byte, report func(V, any, int, int64)) error {
	return joinAndDiffNamed(h.base, "Register", dest, delta, report)
}

func (h *CounterHandle) joinAndDiff(dest wire.Object, delta []byte, report func(int64, any, int, int64)) error {
	return joinAndDiffValue(h.base, dest, delta, report, func(c *crdt.Counter) (int64, int64) { return c.Value(), 0 })
}

func (h *GCounterHandle) joinAndDiff(dest wire.Object, delta []byte, report func(uint64, any, int, int64)) error {
	return joinAndDiffValue(h.base, dest, delta, report, func(c *crdt.GCounter) (uint64, int64) { return c.Value(), 0 })
}
