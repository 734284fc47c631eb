package variable

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This is the writing half of dataflow.Move. For each delta of the old variable, a Carrier (move.go) converts the added and
// removed elements, and passes them to a targetWriter. There is one for sets, one for counters, and one for maps and
// registers. Several old elements may convert to the same new element, so the writers count them.
//
// An elementChange holds the converted value, the timestamp of the old variable's write, and a change: +1 if the element was
// added, -1 if it was removed, and 0 if it was written again. Sets and counters get differences, which must be written exactly
// once. Maps and registers get writes with fixed timestamps, which may be repeated. Such a timestamp is sent negated, which tells
// the replica to keep it instead of using its clock (chooseTimestamp). After a restart the move replays its steps, one for each
// delta, without writing, to rebuild the writers' counts.

// MoveTarget is the handle of a variable that dataflow.Move can write: a Set, RWSet, Map, Register, Counter or GCounter. E is its
// element type, as in dataflow graphs.
type MoveTarget[E any] interface{ target() (target[E], error) }

// target is a targetWriter whose values are of type E.
type target[E any] struct{ targetWriter }

// targetWriter turns changes of the old variable into writes to the new one, and remembers what the move has written. It holds
// values as any, so that it is compiled once.
type targetWriter interface {
	hasFixedTimestamps() bool // see Carrier.Timed
	// accumulate records the changes of one step, and returns a function that writes them. If write is false, they have already
	// been written, and the function is not called.
	accumulate(changes []elementChange, write bool) func(context.Context) error
}

// setWriter keeps an element for as long as any element of the source converts to it.
type setWriter struct {
	counts map[any]int // by element of the target: how many elements of the source convert to it
	change func(ctx context.Context, add, remove []any) error
}

func (s *SetHandle[E]) target() (target[E], error)   { return setTarget[E](s.base, "Set"), nil }
func (h *RWSetHandle[E]) target() (target[E], error) { return setTarget[E](h.base, "RWSet"), nil }

func setTarget[E any](h base, name string) target[E] {
	return target[E]{&setWriter{map[any]int{}, func(ctx context.Context, add, remove []any) error {
		return changeSet(ctx, h, name, unboxAll[E](add), unboxAll[E](remove))
	}}}
}

func unboxAll[E any](boxed []any) []E {
	all := make([]E, len(boxed))
	for i, e := range boxed {
		all[i], _ = e.(E)
	}
	return all
}

func (*setWriter) hasFixedTimestamps() bool { return false }

func (r *setWriter) accumulate(changes []elementChange, _ bool) func(context.Context) error {
	var touched, add, remove []any
	wasPresent := map[any]bool{}
	for _, c := range changes {
		if !hasKey(wasPresent, c.value) {
			touched = append(touched, c.value)
			wasPresent[c.value] = r.counts[c.value] > 0
		}
		r.counts[c.value] += c.change
	}

	for _, e := range touched {
		if r.counts[e] <= 0 {
			delete(r.counts, e)
			remove = append(remove, e)
		} else if !wasPresent[e] {
			add = append(add, e)
		}
	}

	return func(ctx context.Context) error { return r.change(ctx, add, remove) }
}

// counterWriter writes a counter. It adds the values that were added to the source, and subtracts the values that were removed.
type counterWriter[N int64 | uint64] func(ctx context.Context, added, removed N) error

func (h *CounterHandle) target() (target[int64], error) {
	return target[int64]{counterWriter[int64](func(ctx context.Context, added, removed int64) error { return h.Add(ctx, added-removed) })}, nil
}

func (h *GCounterHandle) target() (target[uint64], error) {
	return target[uint64]{counterWriter[uint64](func(ctx context.Context, added, removed uint64) error {
		if removed > added {
			return fmt.Errorf("variable %s only grows, and what is moved to it has shrunk by %d: move it to a Counter", h.id, removed-added)
		}
		return h.Add(ctx, added-removed)
	})}, nil
}

func (counterWriter[N]) hasFixedTimestamps() bool { return false }

func (r counterWriter[N]) accumulate(changes []elementChange, _ bool) func(context.Context) error {
	var added, removed N
	for _, c := range changes {
		if c.change > 0 {
			added += c.value.(N)
		} else if c.change < 0 {
			removed += c.value.(N)
		}
	}

	return func(ctx context.Context) error {
		if added == removed {
			return nil
		}
		return r(ctx, added, removed)
	}
}

// timestampedWrite is a write of a register, or of a key of a map, with a fixed timestamp.
type timestampedWrite struct {
	key, value encoding
	isRemoval  bool
	timestamp  int64
}

// timestampedWriter writes registers with the timestamps of the source's writes. So the later write wins, whether the move or the
// application has made it, and whichever arrives first.
type timestampedWriter struct {
	// split encodes an element as a key and a value. A register has only the empty key.
	split func(element any) (key, value encoding)
	write func(context.Context, []timestampedWrite) error
	keys  map[encoding]*candidates
}

// candidates holds the values that elements of the source convert to under one key. Usually there is only one.
type candidates struct {
	counts    map[encoding]candidate // by encoding.identity of the value
	value     encoding               // the value that was last written
	timestamp int64                  // the timestamp of that write
}

// candidate is a value, and how many elements of the source convert to it.
type candidate struct {
	value encoding
	count int
}

func (h *RegisterHandle[V]) target() (target[V], error) {
	l, codec, err := h.open()
	split := func(e any) (_, v encoding) { return "", encode(codec, e.(V)) }

	write := func(ctx context.Context, all []timestampedWrite) error {
		if all[0].isRemoval { // a register keeps its last value
			return nil
		}
		return l.set(ctx, h.base, all[0].value, -all[0].timestamp)
	}

	return target[V]{&timestampedWriter{split, write, map[encoding]*candidates{}}}, err
}

func (h *MapHandle[K, V]) target() (target[flow.Entry[K, V]], error) {
	l, codec, err := implOf[mapImpl, entryCodec[K, V]](h.base, mapType)
	split := func(e any) (k, v encoding) {
		entry := e.(flow.Entry[K, V])
		return encode(codec.key, entry.Key), encode(codec.value, entry.Value)
	}

	write := func(ctx context.Context, all []timestampedWrite) error {
		writes := make([]mapWrite, len(all))
		for i, w := range all {
			writes[i] = mapWrite{w.key, w.value, w.isRemoval, -w.timestamp}
		}
		return l.write(ctx, h.base, writes...)
	}

	return target[flow.Entry[K, V]]{&timestampedWriter{split, write, map[encoding]*candidates{}}}, err
}

func (*timestampedWriter) hasFixedTimestamps() bool { return true }

func (r *timestampedWriter) accumulate(changes []elementChange, write bool) func(context.Context) error {
	var writes []timestampedWrite
	indexOf := map[encoding]int{} // by key: the index in writes

	// Removals come first, so that a value which replaces another is the only candidate for its key.
	slices.SortStableFunc(changes, func(a, b elementChange) int { return a.change - b.change })
	for _, change := range changes {
		k, v := r.split(change.value)
		c := r.keys[k]
		if c == nil {
			c = &candidates{counts: map[encoding]candidate{}}
			r.keys[k] = c
		}

		if !c.accumulate(v, change.change, change.timestamp) {
			continue
		}

		if !hasKey(indexOf, k) {
			indexOf[k], writes = len(writes), append(writes, timestampedWrite{key: k})
		}

		w := &writes[indexOf[k]]
		w.value = c.value
		w.isRemoval = len(c.counts) == 0
		w.timestamp = max(w.timestamp, change.timestamp)
	}

	for i, w := range writes {
		c := r.keys[w.key]
		if write {
			// The write must win over the move's last write of that key, even if its timestamp in the source is older.
			writes[i].timestamp = max(w.timestamp, c.timestamp+1)
		}

		c.timestamp = max(c.timestamp, writes[i].timestamp)
	}

	return func(ctx context.Context) error { return r.writeAll(ctx, writes) }
}

// accumulate counts an added or removed value, and reports whether the key has to be written. If the written value was removed,
// any other candidate replaces it. Among several candidates, a write with an older timestamp does not replace the written value.
func (c *candidates) accumulate(v encoding, change int, timestamp int64) bool {
	id := v.identity()
	c.counts[id] = candidate{v, c.counts[id].count + change}

	switch {
	case c.counts[id].count <= 0:
		delete(c.counts, id)
		if !hasKey(c.counts, c.value.identity()) {
			for _, other := range c.counts {
				c.value = other.value
				break
			}
		}

		return true
	// Another element of the source still converts to v, or v is older than the written value.
	case change < 0 || len(c.counts) > 1 && timestamp < c.timestamp:
		return false
	}

	c.value = v
	return true
}

// writeAll sends the writes as one operation, or as several if one would be too large.
func (r *timestampedWriter) writeAll(ctx context.Context, writes []timestampedWrite) error {
	if len(writes) == 0 {
		return nil
	}
	if err := r.write(ctx, writes); len(writes) == 1 || !errors.Is(err, wire.ErrTooLarge) {
		return err
	}
	if err := r.writeAll(ctx, writes[:len(writes)/2]); err != nil {
		return err
	}

	return r.writeAll(ctx, writes[len(writes)/2:])
}
