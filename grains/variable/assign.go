package variable

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// SetHandle.Assign makes a set hold given elements. An ordinary caller reads the set and writes the difference. A dataflow
// process calls Assign in each turn, and must leave alone what others have added or removed. So it compares with its record
// (wire.Recorder) of its own earlier output. On that record an element is written, or doubtful: its addition was begun, or
// it is being retracted, so some replica may or may not have it.
//
// A wire.OutputChange changes the record. Begun and Doubted make elements doubtful, before an addition and before a removal.
// Written makes them written, after the addition. The record has each element in the bytes of the build that has written it.

// assign is [SetHandle.Assign].
func (l *setLattice) assign(ctx context.Context, h base, elements []encoding) error {
	next := make(map[string]encoding, len(elements))
	for _, e := range elements {
		next[string(e)] = e
	}

	if r, ok := h.engine.(wire.Recorder); ok {
		return l.assignByDifference(ctx, h, r, next)
	}

	last, err := l.all(ctx, h)
	if err != nil {
		return err
	}

	var remove []encoding
	for _, e := range last {
		if has(next, string(e)) {
			delete(next, string(e))
		} else {
			remove = append(remove, e)
		}
	}

	return l.change(ctx, h, slices.Sorted(maps.Values(next)), remove)
}

func has[K comparable, V any](m map[K]V, k K) bool {
	_, ok := m[k]
	return ok
}

// assignByDifference writes the difference between next and the process's record of what it has written.
//
// The set and the record are two variables, and each may reach another silo without the other. A process that moves to that
// silo must neither leave behind what its predecessor wrote, nor add again what somebody else removed. So the order is:
//
//  1. Record the elements to add and those to retract as doubtful.
//  2. Change the set.
//  3. Record the added elements as written.
//
// A retracted element stays doubtful, so that it is removed again if a replica brings another addition of it. Now and then a
// turn asks all replicas, and the record forgets the doubtful elements that none of them holds: see forgetter.
func (l *setLattice) assignByDifference(ctx context.Context, h base, r wire.Recorder, next map[string]encoding) error {
	written, doubtful, err := r.Outputs(ctx, h.id)
	if err != nil {
		return err
	}

	var op crdt.SetOp[encoding]
	var begun, done wire.OutputChange // before the write, and after it
	for _, b := range slices.Sorted(maps.Keys(next)) {
		if has(written, b) {
			continue
		}

		op.Add = append(op.Add, next[b])
		done.Written = append(done.Written, b)

		// Also if it is doubtful already: that entry may belong to another turn, which may take it off the record.
		begun.Begun = append(begun.Begun, b)
	}

	retract := map[string]encoding{} // to be taken back
	for _, record := range []map[string]struct{}{written, doubtful} {
		for b := range record {
			if has(next, b) {
				continue
			}

			// Another build may have written it. This one leaves alone what it cannot read, or cannot tell from its own output.
			switch e, err := l.elemType.codec.Decode([]byte(b)); {
			case err != nil && !unreadable(l.elemType.codec, []byte(b)):
				return fmt.Errorf("the record of what a process wrote to %s: %w", h.id, err)
			case err == nil && !has(next, string(e)):
				retract[b] = e
			}
		}
	}

	// ripe are doubtful elements that may be forgotten if no replica holds them. seen are written elements that the set
	// holds, and that this turn removes. held is the part of retract that the set holds.
	var ripe, seen []string
	f, forgets := r.(forgetter)
	if forgets && len(op.Add) > 0 { // only then the record grows
		ripe = f.Ripe(h.id, max(forgetAtLeast, len(written)))
	}

	var held map[string]struct{}
	writing := ctx
	if len(ripe) > 0 {
		// The write goes to all too, and takes along earlier removals that only one replica has.
		all := WithLevel(ctx, All)
		held, err = heldOf(all, h, retract)
		if err == nil {
			writing = all
		} else {
			ripe = nil // a replica is away: the turn goes on, and the record stays
		}
	}

	if len(ripe) == 0 {
		held, err = heldOf(ctx, h, retract)
		if err != nil {
			return err
		}
	}

	for _, b := range slices.Sorted(maps.Keys(retract)) {
		if has(held, b) {
			op.Remove = append(op.Remove, retract[b])
			if has(written, b) {
				seen = append(seen, b)
			}
		}

		// The element stays on record as doubtful although it is removed. The set may hold it by an older addition
		// than the recorded one, and a replica may still bring the recorded one.
		if has(written, b) {
			begun.Doubted = append(begun.Doubted, b)
		}
	}

	// The record comes before the removal. If the turn were cut off with a removed element still on record as written, it
	// would look as if somebody else had removed the element, and the process would never add it again.
	if len(begun.Begun)+len(begun.Doubted) > 0 {
		if err := r.RecordOutputs(ctx, h.id, begun); err != nil {
			return err
		}
	}

	if err := l.change(writing, h, op.Add, op.Remove); err != nil {
		return err
	}

	if forgets {
		f.TookBack(h.id, seen)
	}

	if len(done.Written) == 0 {
		return nil
	}
	if err := r.RecordOutputs(ctx, h.id, done); err != nil || len(ripe) == 0 {
		return err
	}

	// Forget only the ripe elements that are no output now, that no replica has held, and that were not on record as
	// written.
	return f.Forget(ctx, h.id, slices.DeleteFunc(ripe, func(b string) bool { return !has(retract, b) || has(held, b) || has(written, b) }))
}

// forgetter is a wire.Recorder that can drop doubtful elements from its record. The turn of a process on a silo implements
// it.
type forgetter interface {
	// TookBack reports the removal of elements that were on record as written, and that the set held.
	TookBack(variable wire.ID, elems []string)
	// Ripe returns the doubtful elements of which no write can still arrive, if they are more than least. Those are the
	// elements that TookBack has reported, and any that have been doubtful for long enough.
	Ripe(variable wire.ID, least int) []string
	// Forget takes doubtful elements off the record.
	Forget(ctx context.Context, variable wire.ID, elems []string) error
}

// forgetAtLeast is how many doubtful elements are worth a request to all replicas.
const forgetAtLeast = 32

// heldOf returns those of the elements that the set holds. The read makes the process run again when a replica brings one of
// these elements, but not when they are removed, which the caller does next.
func heldOf(ctx context.Context, h base, of map[string]encoding) (map[string]struct{}, error) {
	held := map[string]struct{}{}
	if len(of) == 0 {
		return held, nil
	}

	texts := slices.Sorted(maps.Keys(of))
	some := make([]encoding, len(texts))
	for i, b := range texts {
		some[i] = of[b]
	}

	ctx = wire.WithConcern(ctx, func(learned wire.Object) bool {
		set, ok := learned.(interface{ state() *crdt.Set[encoding] })
		return !ok || slices.ContainsFunc(some, set.state().Contains)
	})

	all, err := holdsOf[*crdt.Set[encoding]](ctx, h, some)
	if err != nil {
		return nil, err
	}

	for i, b := range texts {
		if all[i] {
			held[b] = struct{}{}
		}
	}

	return held, nil
}
