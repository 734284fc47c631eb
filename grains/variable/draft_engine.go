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
// drafts.go has the replica's side. The methods of Handle pass states as any, with their reflect.Type, and drafter restores
// the type. So packages that use a Handle compile little generic code.

// draftEngine is what a [Handle] calls. States and deltas are of the type that the handle gives out. The interface names no
// lattice type, so that a package with a handle compiles none: see encoding.go.
type draftEngine interface {
	// empty returns an empty state.
	empty() any
	decode(op []byte) (draft any, err error)
	mutate(ctx context.Context, h base, change draftChange) error
	join(ctx context.Context, h base, delta any) error
	// edit changes a text or a list without copying its state: see edit in sequence.go.
	edit(ctx context.Context, h base, prepare draftChange) error
	watch(ctx context.Context, h base, at *Cursor) iter.Seq2[any, error]
	covers(h base, least any) Condition
}

// draftChange returns the delta of a change of a state.
type draftChange func(state any, as *crdt.Minter) (delta any, err error)

func (t *typed[L, O]) draftEngine() draftEngine { return t.drafting }

// lacksEffect says that the type's drafts are no crdt.Operation, so the ledger cannot make its changes.
func (t *typed[L, O]) lacksEffect() bool { return t.drafting != nil && !performs[L]() }

// given returns a state as a [Handle] gives it out.
func (t *typed[L, O]) given(state L) any {
	if t.toTyped != nil {
		return t.toTyped(state)
	}
	return state
}

// givenType returns the type of what given returns. It is L, except for lists, which hold encodings and give out typed
// elements.
func (t *typed[L, O]) givenType() reflect.Type {
	var none L
	return reflect.TypeOf(t.given(none))
}

// draftEngineAs returns the engine of a lattice, if its handles give out states of that type. Nil stands for any type.
func draftEngineAs(l wire.Lattice, states reflect.Type) (draftEngine, bool) {
	typed, ok := l.(interface {
		draftEngine() draftEngine
		givenType() reflect.Type
	})
	if !ok || typed.draftEngine() == nil || states != nil && typed.givenType() != states {
		return nil, false
	}

	return typed.draftEngine(), true
}

// draftEngineOf returns the engine that the node at hand was given for a variable.
func draftEngineOf(h base, states reflect.Type) (draftEngine, error) {
	l, err := hostedLattice(h)
	if err != nil {
		return nil, err
	}

	d, ok := draftEngineAs(l, states)
	if !ok {
		return nil, &otherType{h.id, states.String(), stateType(l)}
	}

	return d, nil
}

// readTyped is [Handle.Read].
func readTyped(ctx context.Context, h base, states reflect.Type, use func(state any)) error {
	var wrong error
	err := h.engine.Read(ctx, h.id, func(o wire.Object) {
		if state := typedOf(o); reflect.TypeOf(state) == states {
			use(state)
		} else {
			wrong = &otherType{h.id, states.String(), stateType(o)}
		}
	})

	return cmp.Or(err, wrong)
}

// typedOf returns nil for an object of another package.
func typedOf(o wire.Object) any {
	if typed, ok := o.(interface{ Typed() any }); ok {
		return typed.Typed()
	}
	return nil
}

// staleTries is how often Mutate makes a change that a device rejects with wire.ErrStale. Such a change must be made at the
// silos, but has observed changes of the device that were still on their way.
const staleTries = 3

// onlyToWrite returns the context for a write that reads its variable only to replace what is there. A process must not run again
// for that read, because each of its own writes would start the next run.
//
//go:noinline
func onlyToWrite(ctx context.Context) context.Context {
	return wire.WithConcern(ctx, func(wire.Object) bool { return false })
}

// mutateDraft is [Handle.Mutate].
func mutateDraft(ctx context.Context, h base, states reflect.Type, change draftChange) error {
	d, err := draftEngineOf(h, states)
	if err != nil {
		return err
	}

	for try := 1; ; try++ {
		if err := d.mutate(ctx, h, change); try == staleTries || !errors.Is(err, wire.ErrStale) {
			return err
		}
	}
}

// joinDraft is [Handle.Join].
func joinDraft(ctx context.Context, h base, states reflect.Type, delta any) error {
	d, err := draftEngineOf(h, states)
	if err != nil {
		return err
	}
	return d.join(ctx, h, delta)
}

// editDraft is edit for a handle.
func editDraft(ctx context.Context, h base, states reflect.Type, prepare draftChange) error {
	d, err := draftEngineOf(h, states)
	if err != nil {
		return err
	}
	return d.edit(ctx, h, prepare)
}

// covering is [Handle.Covers].
func covering(h base, states reflect.Type, least any) Condition {
	d, err := draftEngineOf(h, states)
	if err != nil {
		return Condition{func(context.Context) error { return err }}
	}
	return d.covers(h, least)
}

// drafter implements draftEngine.
type drafter[L crdt.Lattice[L]] struct {
	of *drafts[L]
	// toHeld turns a delta of a handle into one that the lattice holds. It is nil if both have the same type.
	toHeld func(typed any) L
}

func (d *drafter[L]) hold(typed any) L {
	if d.toHeld != nil {
		return d.toHeld(typed)
	}
	return typed.(L)
}

// typed adapts a handle's change to states and deltas of type L.
func (d *drafter[L]) typed(change draftChange) func(L, *crdt.Minter) (L, error) {
	return func(state L, as *crdt.Minter) (L, error) {
		delta, err := change(d.of.given(state), as)
		return d.hold(delta), err
	}
}

func (d *drafter[L]) empty() any { return d.of.given(crdt.EmptyState(d.of.states)) }

func (d *drafter[L]) decode(op []byte) (any, error) {
	draft, err := d.of.ops.Decode(op)
	return d.of.given(draft), err
}

func (d *drafter[L]) edit(ctx context.Context, h base, prepare draftChange) error {
	return edit(ctx, h, d.typed(prepare))
}

func (d *drafter[L]) watch(ctx context.Context, h base, at *Cursor) iter.Seq2[any, error] {
	return watch(ctx, h, at, values(d.of.given))
}

func (d *drafter[L]) covers(h base, least any) Condition {
	return when(h, d.hold(least).Clone().LessOrEqual)
}

func (d *drafter[L]) mutate(ctx context.Context, h base, change draftChange) error {
	delta, err := d.draft(ctx, h, wire.WriterOf(ctx, h.engine), d.typed(change))
	if err != nil {
		return err
	}
	if delta.IsEmpty() && performs[L]() && wire.BlockOf(ctx) != nil {
		// Send the empty draft too: another block may change the variable first, and then this block has to run again.
		return h.engine.Mutate(ctx, h.id, d.of.ops.Append(nil, delta))
	}

	return d.send(ctx, h, delta)
}

// copyOf returns a copy of the state at the nearest replica.
func copyOf[L crdt.Lattice[L]](ctx context.Context, h base) (state L, err error) {
	err = read(ctx, h, func(held L) { state = held.Clone() })
	return state, err
}

// draft calls change with a copy of the state and a minter for drafts. If the type may contain texts or lists, the minter
// has the crdt.Pen of w, which names what is inserted.
func (d *drafter[L]) draft(ctx context.Context, h base, w wire.Writer, change func(L, *crdt.Minter) (L, error)) (delta L, _ error) {
	state, err := copyOf[L](ctx, h)
	if err != nil {
		return delta, err
	}

	// Without texts and lists no Pen is needed. A type that is no crdt.Operation gets a minter that panics if it is used.
	if !d.of.sequences || !performs[L]() {
		return change(state, crdt.NewDraftOf[L]())
	}

	as := penOf(h.id, w).Draft()
	delta, err = change(state, as)

	// The draft has inserted under a device's Pen. A trial may show that the ledger cannot translate another part of it
	// (Online), so that it must go straight to a replica. A replica accepts no device's names. So the change is made again,
	// with the Pen of no device.
	if err == nil && w.Principal != "" && as.Inserts() && d.of.Sequences(d.of.ops.Append(nil, delta)).Online != "" {
		return d.draft(ctx, h, wire.Writer{}, change)
	}

	return delta, err
}

func (d *drafter[L]) join(ctx context.Context, h base, delta any) error {
	return d.send(ctx, h, d.hold(delta))
}

func (d *drafter[L]) send(ctx context.Context, h base, delta L) error {
	if delta.IsEmpty() {
		return nil
	}
	if err := d.check(ctx, h, delta); err != nil {
		return err
	}

	return sendOperation(ctx, h, d.of.values, d.of.ops.Append(nil, delta))
}

// check refuses a draft that no replica could apply. It runs at the caller, so that the error keeps its type.
func (d *drafter[L]) check(ctx context.Context, h base, draft L) error {
	inBlock := wire.BlockOf(ctx) != nil
	if !performs[L]() {
		if inBlock {
			return &NotInBlock{h.id, fmt.Sprintf("%T", draft)}
		}
		return nil
	}

	err := crdt.CheckDraft(draft, crdt.EmptyState(d.of.states))
	var foreign *crdt.ForeignChange

	// The draft has a change under a replica's id. That is allowed in the first part of a crdt.LexPair, which each delta
	// repeats whole, if the state has the change already. So only then is the state read.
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
	case inBlock && errors.As(err, &noEffect):
		return &NotInBlock{h.id, noEffect.Type}
	case errors.Is(err, crdt.ErrOverflow):
		return fmt.Errorf("variable %s: %w: %w", h.id, err, wire.ErrTooLarge)
	}

	return fmt.Errorf("variable %s: %w", h.id, err)
}
