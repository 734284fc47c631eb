package variable

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// SetHandle.Assign makes a set contain exactly the given elements. An ordinary caller reads the set and writes the difference. A
// dataflow process calls Assign in each turn, and must not undo the additions and removals of other writers. So it compares the
// elements with its record (wire.Recorder) of the elements that it has assigned in earlier turns. In that record an element is
// either written or uncertain. It is uncertain if its addition has begun or it is being retracted (removed because the process no
// longer assigns it), so that a replica may or may not have it.
//
// A wire.OutputChange updates the record. Begun marks elements as uncertain before an addition, and Doubted does so before a
// removal. Written marks them as written, after the addition. The record stores each element as encoded by the build that wrote
// it.

// assign implements [SetHandle.Assign].
func (l *setLattice) assign(ctx context.Context, h base, elements []encoding) error {
	next := make(map[string]encoding, len(elements))
	for _, e := range elements {
		next[string(e)] = e
	}

	if recorder, ok := h.engine.(wire.Recorder); ok {
		return l.assignByDifference(ctx, h, recorder, next)
	}

	current, err := l.all(ctx, h)
	if err != nil {
		return err
	}

	var remove []encoding
	for _, e := range current {
		if hasKey(next, string(e)) {
			delete(next, string(e))
		} else {
			remove = append(remove, e)
		}
	}

	return l.change(ctx, h, slices.Sorted(maps.Values(next)), remove)
}

func hasKey[K comparable, V any](m map[K]V, k K) bool {
	_, ok := m[k]
	return ok
}

// assignByDifference writes the difference between next and the process's record of what it has written.
//
// The set and the record are two variables, and either may reach another silo before the other does. A process that moves to that
// silo must neither leave behind elements that its predecessor wrote, nor add again elements that another writer removed. So the
// order is:
//
//  1. Record the elements to add and those to retract as uncertain.
//  2. Change the set.
//  3. Record the added elements as written.
//
// A retracted element stays uncertain, so that it is removed again if another addition of it arrives from a replica. Occasionally
// a turn asks all replicas, and the record forgets the uncertain elements that no replica has: see recordPruner.
func (l *setLattice) assignByDifference(ctx context.Context, h base, recorder wire.Recorder, next map[string]encoding) error {
	written, uncertain, err := recorder.Outputs(ctx, h.id)
	if err != nil {
		return err
	}

	var op crdt.SetOp[encoding]
	var beforeWrite, afterWrite wire.OutputChange // the updates of the record
	for _, b := range slices.Sorted(maps.Keys(next)) {
		if hasKey(written, b) {
			continue
		}

		op.Add = append(op.Add, next[b])
		afterWrite.Written = append(afterWrite.Written, b)

		// Record it even if it is already uncertain: that entry may belong to another turn, which may delete it from the record.
		beforeWrite.Begun = append(beforeWrite.Begun, b)
	}

	retract := map[string]encoding{} // the elements to retract
	for _, record := range []map[string]struct{}{written, uncertain} {
		for b := range record {
			if hasKey(next, b) {
				continue
			}

			// Another build may have written the element. This build leaves it alone if it cannot decode it, or cannot
			// distinguish it from its own output.
			switch e, err := l.elemType.codec.Decode([]byte(b)); {
			case err != nil && !validInOtherBuild(l.elemType.codec, []byte(b)):
				return fmt.Errorf("the record of what a process wrote to %s: %w", h.id, err)
			case err == nil && !hasKey(next, string(e)):
				retract[b] = e
			}
		}
	}

	// forgettable lists uncertain elements that may be forgotten if no replica has them. retracted lists written elements that the
	// set contains, and that this turn removes. present is the part of retract that the set contains.
	var forgettable, retracted []string
	pruner, canForget := recorder.(recordPruner)
	if canForget && len(op.Add) > 0 { // the record grows only with additions
		forgettable = pruner.Ripe(h.id, max(minUncertainToForget, len(written)))
	}

	var present map[string]struct{}
	writeCtx := ctx
	if len(forgettable) > 0 {
		// The write goes to all replicas too, and also delivers earlier removals that only one replica has.
		allCtx := WithLevel(ctx, All)
		present, err = presentElements(allCtx, h, retract)
		if err == nil {
			writeCtx = allCtx
		} else {
			forgettable = nil // a replica is unavailable: the turn continues, and nothing is forgotten
		}
	}

	if len(forgettable) == 0 {
		present, err = presentElements(ctx, h, retract)
		if err != nil {
			return err
		}
	}

	for _, b := range slices.Sorted(maps.Keys(retract)) {
		if hasKey(present, b) {
			op.Remove = append(op.Remove, retract[b])
			if hasKey(written, b) {
				retracted = append(retracted, b)
			}
		}

		// The element stays in the record as uncertain although it is removed. The set may contain it because of an addition that
		// is older than the recorded one, and the recorded addition may still arrive from a replica.
		if hasKey(written, b) {
			beforeWrite.Doubted = append(beforeWrite.Doubted, b)
		}
	}

	// The record is updated before the removal. If the turn were interrupted with a removed element still recorded as written, it
	// would look as if another writer had removed the element, and the process would never add it again.
	if len(beforeWrite.Begun)+len(beforeWrite.Doubted) > 0 {
		if err := recorder.RecordOutputs(ctx, h.id, beforeWrite); err != nil {
			return err
		}
	}

	if err := l.change(writeCtx, h, op.Add, op.Remove); err != nil {
		return err
	}

	if canForget {
		pruner.TookBack(h.id, retracted)
	}

	if len(afterWrite.Written) == 0 {
		return nil
	}
	if err := recorder.RecordOutputs(ctx, h.id, afterWrite); err != nil || len(forgettable) == 0 {
		return err
	}

	// Forget only the elements that are not in the current output, that no replica had, and that were not recorded as written.
	return pruner.Forget(ctx, h.id, slices.DeleteFunc(forgettable, func(b string) bool {
		return !hasKey(retract, b) || hasKey(present, b) || hasKey(written, b)
	}))
}

// recordPruner is a wire.Recorder that can drop uncertain elements from its record. The turn of a process on a silo implements
// it.
type recordPruner interface {
	// TookBack reports the retraction of elements that were recorded as written, and that the set contained.
	TookBack(variable wire.ID, elems []string)
	// Ripe returns the uncertain elements that are safe to forget because no write of them can still arrive, provided that there
	// are more than threshold. Those are the elements that TookBack has reported, and any that have been uncertain for long
	// enough.
	Ripe(variable wire.ID, threshold int) []string
	// Forget deletes uncertain elements from the record.
	Forget(ctx context.Context, variable wire.ID, elems []string) error
}

// minUncertainToForget is the number of uncertain elements that justifies a request to all replicas.
const minUncertainToForget = 32

// presentElements returns those of the elements that the set contains. The read makes the process run again when one of these
// elements arrives from a replica, but not when they are removed, which the caller does next.
func presentElements(ctx context.Context, h base, elements map[string]encoding) (map[string]struct{}, error) {
	present := map[string]struct{}{}
	if len(elements) == 0 {
		return present, nil
	}

	keys := slices.Sorted(maps.Keys(elements))
	encodings := make([]encoding, len(keys))
	for i, b := range keys {
		encodings[i] = elements[b]
	}

	// The filter selects the changes that make the process run again. novelty is the part of a delta that was new to the replica.
	ctx = wire.WithConcern(ctx, func(novelty wire.Object) bool {
		set, ok := novelty.(interface{ state() *crdt.Set[encoding] })
		return !ok || slices.ContainsFunc(encodings, set.state().Contains)
	})

	contains, err := askContainsEach[*crdt.Set[encoding]](ctx, h, encodings)
	if err != nil {
		return nil, err
	}

	for i, b := range keys {
		if contains[i] {
			present[b] = struct{}{}
		}
	}

	return present, nil
}
