package variable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This is the caller's side of a [Handle], on whichever node the application runs. Mutate copies the state, runs the
// application's change on the copy under a placeholder identity, checks the resulting draft, and sends it as the operation.
// draft_lattice.go has the replica's side. The methods of Handle pass states as any, with their reflect.Type, and typedDraftImpl
// restores the type. So packages that use a Handle compile little generic code.

// draftImpl is the interface that a [Handle] calls. States and deltas are of the type that the handle exposes. The interface
// names no lattice type, so that a package with a handle does not have to compile one: see encoding.go.
type draftImpl interface {
	// empty returns an empty state.
	empty() any
	decode(op []byte) (draft any, err error)
	mutate(ctx context.Context, h base, change draftChange) error
	join(ctx context.Context, h base, delta any) error
	// edit changes a text or a list without copying its state: see edit in sequence.go.
	edit(ctx context.Context, h base, prepare draftChange) error
	watch(ctx context.Context, h base, cursor *Cursor) iter.Seq2[any, error]
	covers(h base, least any) Condition
}

// draftChange computes the delta of a change to a state. The minter allocates the dots of the change.
type draftChange func(state any, as *crdt.Minter) (delta any, err error)

func (t *typedLattice[L, O]) draftImpl() draftImpl { return t.handleImpl }

// lacksEffect reports whether the type uses drafts that do not implement crdt.Operation, so that the ledger cannot apply its
// changes.
func (t *typedLattice[L, O]) lacksEffect() bool { return t.handleImpl != nil && !isOperation[L]() }

// handleState returns a state in the form that a [Handle] exposes.
func (t *typedLattice[L, O]) handleState(state L) any {
	if t.toTyped != nil {
		return t.toTyped(state)
	}
	return state
}

// handleStateType returns the type of handleState's result. It is L, except for lists, which store encodings and expose typed
// elements.
func (t *typedLattice[L, O]) handleStateType() reflect.Type {
	var zero L
	return reflect.TypeOf(t.handleState(zero))
}

// draftImplAs returns the draftImpl of a lattice, if its handles expose states of the given type. A nil type matches any type.
func draftImplAs(l wire.Lattice, states reflect.Type) (draftImpl, bool) {
	typed, ok := l.(interface {
		draftImpl() draftImpl
		handleStateType() reflect.Type
	})
	if !ok || typed.draftImpl() == nil || states != nil && typed.handleStateType() != states {
		return nil, false
	}

	return typed.draftImpl(), true
}

// draftImplOf returns the draftImpl that is registered for a variable on this node.
func draftImplOf(h base, states reflect.Type) (draftImpl, error) {
	l, err := hostedLattice(h)
	if err != nil {
		return nil, err
	}

	d, ok := draftImplAs(l, states)
	if !ok {
		return nil, &typeMismatchError{h.id, states.String(), stateType(l)}
	}

	return d, nil
}

// readTyped implements [Handle.Read].
func readTyped(ctx context.Context, h base, states reflect.Type, use func(state any)) error {
	var typeErr error
	err := h.engine.Read(ctx, h.id, func(o wire.Object) {
		if state := typedOf(o); reflect.TypeOf(state) == states {
			use(state)
		} else {
			typeErr = &typeMismatchError{h.id, states.String(), stateType(o)}
		}
	})

	return cmp.Or(err, typeErr)
}

// typedOf returns the state of an object in the form that a [Handle] exposes, or nil for an object of another package.
func typedOf(o wire.Object) any {
	if typed, ok := o.(interface{ Typed() any }); ok {
		return typed.Typed()
	}
	return nil
}

// maxStaleAttempts is the number of attempts that Mutate makes at a change that a device rejects with wire.ErrStale. Such a
// change cannot be made offline and must be applied at the silos, but has observed changes of the device that were still in
// flight.
const maxStaleAttempts = 3

// withUntrackedRead returns the context for a write that reads its variable only to replace the current value. A process must not
// run again because of that read, or each of its own writes would trigger the next run.
//
//go:noinline
func withUntrackedRead(ctx context.Context) context.Context {
	// The filter selects the changes that make the process run again, and accepts none.
	return wire.WithConcern(ctx, func(wire.Object) bool { return false })
}

// mutateDraft implements [Handle.Mutate].
func mutateDraft(ctx context.Context, h base, states reflect.Type, change draftChange) error {
	d, err := draftImplOf(h, states)
	if err != nil {
		return err
	}

	for attempt := 1; ; attempt++ {
		if err := d.mutate(ctx, h, change); attempt == maxStaleAttempts || !errors.Is(err, wire.ErrStale) {
			return err
		}
	}
}

// joinDraft implements [Handle.Join].
func joinDraft(ctx context.Context, h base, states reflect.Type, delta any) error {
	d, err := draftImplOf(h, states)
	if err != nil {
		return err
	}
	return d.join(ctx, h, delta)
}

// editDraft calls draftImpl.edit for a handle's variable.
func editDraft(ctx context.Context, h base, states reflect.Type, prepare draftChange) error {
	d, err := draftImplOf(h, states)
	if err != nil {
		return err
	}
	return d.edit(ctx, h, prepare)
}

// coversCondition implements [Handle.Covers].
func coversCondition(h base, states reflect.Type, least any) Condition {
	d, err := draftImplOf(h, states)
	if err != nil {
		return Condition{func(context.Context) error { return err }}
	}
	return d.covers(h, least)
}

// typedDraftImpl implements draftImpl.
type typedDraftImpl[L crdt.Lattice[L]] struct {
	lattice *draftLattice[L]
	// toStored converts a handle's delta to the type that the lattice stores. It is nil if both types are the same.
	toStored func(typed any) L
}

func (d *typedDraftImpl[L]) storedForm(typed any) L {
	if d.toStored != nil {
		return d.toStored(typed)
	}
	return typed.(L)
}

// adaptChange adapts a handle's change to states and deltas of type L.
func (d *typedDraftImpl[L]) adaptChange(change draftChange) func(L, *crdt.Minter) (L, error) {
	return func(state L, minter *crdt.Minter) (L, error) {
		delta, err := change(d.lattice.handleState(state), minter)
		return d.storedForm(delta), err
	}
}

func (d *typedDraftImpl[L]) empty() any {
	return d.lattice.handleState(crdt.EmptyState(d.lattice.states))
}

func (d *typedDraftImpl[L]) decode(op []byte) (any, error) {
	draft, err := d.lattice.ops.Decode(op)
	return d.lattice.handleState(draft), err
}

func (d *typedDraftImpl[L]) edit(ctx context.Context, h base, prepare draftChange) error {
	return edit(ctx, h, d.adaptChange(prepare))
}

func (d *typedDraftImpl[L]) watch(ctx context.Context, h base, cursor *Cursor) iter.Seq2[any, error] {
	return watch(ctx, h, cursor, valueStep(d.lattice.handleState))
}

func (d *typedDraftImpl[L]) covers(h base, least any) Condition {
	return conditionOf(h, d.storedForm(least).Clone().LessOrEqual)
}

func (d *typedDraftImpl[L]) mutate(ctx context.Context, h base, change draftChange) error {
	delta, err := d.draft(ctx, h, wire.WriterOf(ctx, h.engine), d.adaptChange(change))
	if err != nil {
		return err
	}
	if delta.IsEmpty() && isOperation[L]() && wire.BlockOf(ctx) != nil {
		// Send the empty draft too: another transaction may change the variable first, and then this transaction has to run
		// again.
		return h.engine.Mutate(ctx, h.id, d.lattice.ops.Append(nil, delta))
	}

	return d.send(ctx, h, delta)
}

// copyOf returns a copy of the state at the nearest replica.
func copyOf[L crdt.Lattice[L]](ctx context.Context, h base) (state L, err error) {
	err = read(ctx, h, func(stored L) { state = stored.Clone() })
	return state, err
}

// draft calls change with a copy of the state and a minter for drafts. If the type may contain texts or lists, the minter has the
// id allocator (crdt.Pen) of w, which provides the ids of insertions.
func (d *typedDraftImpl[L]) draft(ctx context.Context, h base, w wire.Writer, change func(L, *crdt.Minter) (L, error)) (delta L, _ error) {
	state, err := copyOf[L](ctx, h)
	if err != nil {
		return delta, err
	}

	// Without texts and lists no id allocator is needed. A type that is not a crdt.Operation gets a minter that panics if it is
	// used.
	if !d.lattice.hasSequences || !isOperation[L]() {
		return change(state, crdt.NewDraftOf[L]())
	}

	minter := idAllocatorOf(h.id, w).Draft()
	delta, err = change(state, minter)

	// The draft has inserted items with a device's id allocator. A dry run may show that the ledger cannot translate another
	// part of the draft (Online), so that it must go straight to a replica. Replicas do not accept ids from a device's id
	// allocator. So the change is made again, with an allocator that belongs to no device.
	if err == nil && w.Principal != "" && minter.Inserts() && d.lattice.Sequences(d.lattice.ops.Append(nil, delta)).Online != "" {
		return d.draft(ctx, h, wire.Writer{}, change)
	}

	return delta, err
}

func (d *typedDraftImpl[L]) join(ctx context.Context, h base, delta any) error {
	return d.send(ctx, h, d.storedForm(delta))
}

func (d *typedDraftImpl[L]) send(ctx context.Context, h base, delta L) error {
	if delta.IsEmpty() {
		return nil
	}
	if err := d.check(ctx, h, delta); err != nil {
		return err
	}

	return sendOperation(ctx, h, d.lattice.values, d.lattice.ops.Append(nil, delta))
}

// check refuses a draft that no replica could apply. It runs at the caller, so that the error keeps its type.
func (d *typedDraftImpl[L]) check(ctx context.Context, h base, draft L) error {
	inTransaction := wire.BlockOf(ctx) != nil
	if !isOperation[L]() {
		if inTransaction {
			return &NotInBlock{h.id, fmt.Sprintf("%T", draft)}
		}
		return nil
	}

	err := crdt.CheckDraft(draft, crdt.EmptyState(d.lattice.states))
	var foreign *crdt.ForeignChange

	// The draft contains a change under a replica's id. That is allowed in the first component of a crdt.LexPair, which each
	// delta repeats in full, provided that the state already has the change. The state is read only in this case.
	if errors.As(err, &foreign) {
		state, readErr := copyOf[L](ctx, h)
		if readErr != nil {
			return readErr
		}
		err = crdt.CheckDraft(draft, state)
	}

	var noEffect *crdt.NoEffect
	switch {
	case err == nil:
		return nil
	case inTransaction && errors.As(err, &noEffect):
		return &NotInBlock{h.id, noEffect.Type}
	case errors.Is(err, crdt.ErrOverflow):
		return fmt.Errorf("variable %s: %w: %w", h.id, err, wire.ErrTooLarge)
	}

	return fmt.Errorf("variable %s: %w", h.id, err)
}
