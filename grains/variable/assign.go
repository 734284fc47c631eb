package variable

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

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

// assignByDifference writes what differs from the process's record of what it has written.
//
// The set and the record are two variables, and each may reach another silo without the other: a process
// that moves there must neither leave behind what its predecessor wrote nor write again what somebody
// removed. So a write is on record before it is made, and what is to be taken back is on record as doubtful
// before that, and stays so, to be taken back again when a replica brings another write of it. Now and then
// a run asks all replicas, and the record forgets what none of them holds: see forgetter.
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
		// Also what is doubtful already: that entry may be another run's, who takes it off the record.
		begun.Begun = append(begun.Begun, b)
	}
	back := map[string]encoding{} // to be taken back
	for _, record := range []map[string]struct{}{written, doubtful} {
		for b := range record {
			if has(next, b) {
				continue
			}
			// Another build may have written it. This one leaves alone what it cannot read, or cannot tell from its own output.
			switch e, err := l.sees.codec.Decode([]byte(b)); {
			case err != nil && !unreadable(l.sees.codec, []byte(b)):
				return fmt.Errorf("the record of what a process wrote to %s: %w", h.id, err)
			case err == nil && !has(next, string(e)):
				back[b] = e
			}
		}
	}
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
		if held, err = heldOf(all, h, back); err == nil {
			writing = all
		} else {
			ripe = nil // a replica is away: the run goes on, and the record stays
		}
	}
	if len(ripe) == 0 {
		if held, err = heldOf(ctx, h, back); err != nil {
			return err
		}
	}
	for _, b := range slices.Sorted(maps.Keys(back)) {
		if has(held, b) {
			if op.Remove = append(op.Remove, back[b]); has(written, b) {
				seen = append(seen, b)
			}
		}
		// It stays on record as doubtful though it is removed: what is held may be there by an older
		// write than the one that the record speaks of, which a replica may still bring.
		if has(written, b) {
			begun.Doubted = append(begun.Doubted, b)
		}
	}
	// Before it is removed: were it still on record as written, and this run cut off, it would look as if
	// somebody else had removed it, and never come back.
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
	return f.Forget(ctx, h.id, slices.DeleteFunc(ripe, func(b string) bool { return !has(back, b) || has(held, b) || has(written, b) }))
}

// forgetter is a wire.Recorder that keeps its record short. That of a silo is one.
type forgetter interface {
	// TookBack says that elements were removed that were on record as written, and that the set held.
	TookBack(variable wire.ID, elems []string)
	// Ripe returns the doubtful elements of which no write is under way, if they are more than least.
	Ripe(variable wire.ID, least int) []string
	// Forget takes doubtful elements off the record.
	Forget(ctx context.Context, variable wire.ID, elems []string) error
}

// forgetAtLeast is how many doubtful elements are worth a request to all replicas.
const forgetAtLeast = 32

// heldOf returns those of the elements that the set holds. The process is run again when a replica brings one of them,
// and not when they are removed, as they will be.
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
