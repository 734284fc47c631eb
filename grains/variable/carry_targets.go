package variable

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This is the writing half of dataflow.Move. For each delta of the old variable, a Carrier (carry.go) passes the converted
// elements that came or went to a receiver. There is one receiver for sets, one for counters, and one for maps and
// registers. Several old elements may convert to the same new one, so receivers count them.
//
// An elementChange has the converted value, the time of the old variable's write (at), and a change: +1 if the element has
// come, -1 if it has gone, and 0 if it was written again. Sets and counters get differences, which must be written exactly
// once. Maps and registers get writes with fixed times, which may be repeated. Such a time is sent negated, which tells the
// replica to keep it and not to use its clock (keptTime). After a restart the move replays its steps without writing, so that
// the receivers have their counts again.

// MoveTarget is the handle of a variable that dataflow.Move can write: a Set, RWSet, Map, Register, Counter or GCounter. E is
// its element, as in graphs.
type MoveTarget[E any] interface{ target() (target[E], error) }

// target is a receiver whose values are of type E.
type target[E any] struct{ receiver }

// receiver turns changes of the old variable into writes to the new one, and remembers what the move has written. It holds
// values as any, so that it is compiled once.
type receiver interface {
	timed() bool // see Carrier.Timed
	// take notes the changes of one step, and returns a function that writes them. If write is false, they were written
	// before, and the function is not called.
	take(changes []elementChange, write bool) func(context.Context) error
}

// setReceiver keeps an element for as long as any element of the source converts to it.
type setReceiver struct {
	counts map[any]int // by element of the target: how many elements of the source convert to it
	change func(ctx context.Context, add, remove []any) error
}

func (s *SetHandle[E]) target() (target[E], error)   { return setTarget[E](s.base, "Set"), nil }
func (h *RWSetHandle[E]) target() (target[E], error) { return setTarget[E](h.base, "RWSet"), nil }

func setTarget[E any](h base, name string) target[E] {
	return target[E]{&setReceiver{map[any]int{}, func(ctx context.Context, add, remove []any) error {
		return changeSet(ctx, h, name, unboxed[E](add), unboxed[E](remove))
	}}}
}

func unboxed[E any](boxed []any) []E {
	all := make([]E, len(boxed))
	for i, e := range boxed {
		all[i], _ = e.(E)
	}
	return all
}

func (*setReceiver) timed() bool { return false }

func (r *setReceiver) take(changes []elementChange, _ bool) func(context.Context) error {
	var touched, add, remove []any
	was := map[any]bool{}
	for _, c := range changes {
		if !has(was, c.value) {
			touched = append(touched, c.value)
			was[c.value] = r.counts[c.value] > 0
		}
		r.counts[c.value] += c.change
	}

	for _, e := range touched {
		if r.counts[e] <= 0 {
			delete(r.counts, e)
			remove = append(remove, e)
		} else if !was[e] {
			add = append(add, e)
		}
	}

	return func(ctx context.Context) error { return r.change(ctx, add, remove) }
}

// sumReceiver writes a counter. It adds the values that have come, and subtracts those that have gone.
type sumReceiver[N int64 | uint64] func(ctx context.Context, come, gone N) error

func (h *CounterHandle) target() (target[int64], error) {
	return target[int64]{sumReceiver[int64](func(ctx context.Context, come, gone int64) error { return h.Add(ctx, come-gone) })}, nil
}

func (h *GCounterHandle) target() (target[uint64], error) {
	return target[uint64]{sumReceiver[uint64](func(ctx context.Context, come, gone uint64) error {
		if gone > come {
			return fmt.Errorf("variable %s only grows, and what is moved to it has shrunk by %d: move it to a Counter", h.id, gone-come)
		}
		return h.Add(ctx, come-gone)
	})}, nil
}

func (sumReceiver[N]) timed() bool { return false }

func (r sumReceiver[N]) take(changes []elementChange, _ bool) func(context.Context) error {
	var come, gone N
	for _, c := range changes {
		if c.change > 0 {
			come += c.value.(N)
		} else if c.change < 0 {
			gone += c.value.(N)
		}
	}

	return func(ctx context.Context) error {
		if come == gone {
			return nil
		}
		return r(ctx, come, gone)
	}
}

// timedWrite is a write of a register, or of a key of a map, at a given time.
type timedWrite struct {
	key, value encoding
	removes    bool
	at         int64
}

// timedReceiver writes registers with the times of the source's writes. So the later write wins, whether the move or the
// application has made it, and whichever arrives first.
type timedReceiver struct {
	// split encodes an element. A register has only the empty key.
	split func(element any) (key, value encoding)
	write func(context.Context, []timedWrite) error
	keys  map[encoding]*candidates
}

// candidates is the values that elements of the source convert to under one key. Mostly there is one.
type candidates struct {
	counts map[encoding]candidate // by the identity of the value
	value  encoding               // the one that was written
	at     int64                  // of that write
}

// candidate is a value, and how many elements of the source convert to it.
type candidate struct {
	value encoding
	count int
}

func (h *RegisterHandle[V]) target() (target[V], error) {
	l, codec, err := h.open()
	split := func(e any) (_, v encoding) { return "", encode(codec, e.(V)) }

	write := func(ctx context.Context, all []timedWrite) error {
		if all[0].removes { // a register keeps its last value
			return nil
		}
		return l.set(ctx, h.base, all[0].value, -all[0].at)
	}

	return target[V]{&timedReceiver{split, write, map[encoding]*candidates{}}}, err
}

func (h *MapHandle[K, V]) target() (target[flow.Entry[K, V]], error) {
	l, codec, err := engineOf[mapEngine, entryCodec[K, V]](h.base, mapType)
	split := func(e any) (k, v encoding) {
		entry := e.(flow.Entry[K, V])
		return encode(codec.key, entry.Key), encode(codec.value, entry.Value)
	}

	write := func(ctx context.Context, all []timedWrite) error {
		writes := make([]mapWrite, len(all))
		for i, w := range all {
			writes[i] = mapWrite{w.key, w.value, w.removes, -w.at}
		}
		return l.write(ctx, h.base, writes...)
	}

	return target[flow.Entry[K, V]]{&timedReceiver{split, write, map[encoding]*candidates{}}}, err
}

func (*timedReceiver) timed() bool { return true }

func (r *timedReceiver) take(changes []elementChange, write bool) func(context.Context) error {
	var all []timedWrite
	indexOf := map[encoding]int{} // in all

	// What has gone comes first, so that a value which replaces another is the only candidate of its key.
	slices.SortStableFunc(changes, func(a, b elementChange) int { return a.change - b.change })
	for _, one := range changes {
		k, v := r.split(one.value)
		c := r.keys[k]
		if c == nil {
			c = &candidates{counts: map[encoding]candidate{}}
			r.keys[k] = c
		}

		if !c.take(v, one.change, one.at) {
			continue
		}

		if !has(indexOf, k) {
			indexOf[k], all = len(all), append(all, timedWrite{key: k})
		}

		w := &all[indexOf[k]]
		w.value = c.value
		w.removes = len(c.counts) == 0
		w.at = max(w.at, one.at)
	}

	for i, w := range all {
		c := r.keys[w.key]
		if write {
			// The write must win over the move's last write of that key, also if its source's time is older.
			all[i].at = max(w.at, c.at+1)
		}

		c.at = max(c.at, all[i].at)
	}

	return func(ctx context.Context) error { return r.writeAll(ctx, all) }
}

// take counts a value that has come or gone, and says whether the key has to be written. If the written value has gone, any
// other candidate replaces it. Among several candidates, an older write does not replace a newer one.
func (c *candidates) take(v encoding, change int, at int64) bool {
	id := v.identity()
	c.counts[id] = candidate{v, c.counts[id].count + change}

	switch {
	case c.counts[id].count <= 0:
		delete(c.counts, id)
		if !has(c.counts, c.value.identity()) {
			for _, other := range c.counts {
				c.value = other.value
				break
			}
		}

		return true
	// Another element of the source still converts to v, or v is older than the written value.
	case change < 0 || len(c.counts) > 1 && at < c.at:
		return false
	}

	c.value = v
	return true
}

// writeAll makes one write, or several if that would be too large.
func (r *timedReceiver) writeAll(ctx context.Context, all []timedWrite) error {
	if len(all) == 0 {
		return nil
	}
	if err := r.write(ctx, all); len(all) == 1 || !errors.Is(err, wire.ErrTooLarge) {
		return err
	}
	if err := r.writeAll(ctx, all[:len(all)/2]); err != nil {
		return err
	}

	return r.writeAll(ctx, all[len(all)/2:])
}
