package variable

import (
	"context"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the declarations and handles of the flags, the multi-value register, the grow-only set and the add-wins map.
// All but the map embed a [Handle], and their methods are short forms of its Mutate, Join and Read. The map has operations
// of its own, so that a change needs no copy of the state. Generated code calls the functions that end in Kind and KindBy.

// EWFlagHandle is a handle on an enable-wins flag: if it is enabled and disabled concurrently, it is on.
type EWFlagHandle struct{ Handle[*crdt.EWFlag] }

// EWFlag declares an enable-wins flag.
func EWFlag(name string, options ...Option) Var[*EWFlagHandle] {
	return declare(name, options, func(h Handle[*crdt.EWFlag]) *EWFlagHandle { return &EWFlagHandle{h} })
}

// EWFlagKind returns the kind of an enable-wins flag, for generated code.
func EWFlagKind(v Var[*EWFlagHandle]) wire.Kind { return kindOf(v, newEWFlag()) }

// EWFlagKindBy returns the kind of a family of enable-wins flags, for generated
// code.
func EWFlagKindBy[K comparable](f Family[K, *EWFlagHandle]) wire.Kind { return kindBy(f, newEWFlag()) }

func newEWFlag() *draftLattice[*crdt.EWFlag] {
	l := newDraftLattice(crdt.CodecOf(crdt.DecodeEWFlag))
	l.hasContent, l.answers = (*crdt.EWFlag).On, singleAnswer(askOn, boolCodec, (*crdt.EWFlag).On)
	return l
}

// Enable turns the flag on. It wins over a concurrent Disable.
func (h *EWFlagHandle) Enable(ctx context.Context) error {
	return h.Mutate(withUntrackedRead(ctx), func(f *crdt.EWFlag, as *crdt.Minter) (*crdt.EWFlag, error) { return f.Enable(as), nil })
}

// Disable turns the flag off. It overrides only the Enables that the nearest replica has seen.
func (h *EWFlagHandle) Disable(ctx context.Context) error {
	return h.Mutate(ctx, func(f *crdt.EWFlag, _ *crdt.Minter) (*crdt.EWFlag, error) { return f.Disable(), nil })
}

// On reports whether the flag is on.
func (h *EWFlagHandle) On(ctx context.Context) (on bool, err error) {
	return askFor(ctx, h.base, askOn, boolCodec, (*crdt.EWFlag).On)
}

// DWFlagHandle is a handle on a disable-wins flag: if it is enabled and disabled concurrently, it is off.
type DWFlagHandle struct{ Handle[*crdt.DWFlag] }

// DWFlag declares a disable-wins flag.
func DWFlag(name string, options ...Option) Var[*DWFlagHandle] {
	return declare(name, options, func(h Handle[*crdt.DWFlag]) *DWFlagHandle { return &DWFlagHandle{h} })
}

// DWFlagKind returns the kind of a disable-wins flag, for generated code.
func DWFlagKind(v Var[*DWFlagHandle]) wire.Kind { return kindOf(v, newDWFlag()) }

// DWFlagKindBy returns the kind of a family of disable-wins flags, for
// generated code.
func DWFlagKindBy[K comparable](f Family[K, *DWFlagHandle]) wire.Kind { return kindBy(f, newDWFlag()) }

func newDWFlag() *draftLattice[*crdt.DWFlag] {
	l := newDraftLattice(crdt.CodecOf(crdt.DecodeDWFlag))
	l.hasContent, l.answers = (*crdt.DWFlag).On, singleAnswer(askOn, boolCodec, (*crdt.DWFlag).On)
	return l
}

// Enable turns the flag on. It overrides only the Disables that the nearest replica has seen.
func (h *DWFlagHandle) Enable(ctx context.Context) error {
	return h.Mutate(withUntrackedRead(ctx), func(f *crdt.DWFlag, as *crdt.Minter) (*crdt.DWFlag, error) { return f.Enable(as), nil })
}

// Disable turns the flag off. It wins over a concurrent Enable.
func (h *DWFlagHandle) Disable(ctx context.Context) error {
	return h.Mutate(withUntrackedRead(ctx), func(f *crdt.DWFlag, as *crdt.Minter) (*crdt.DWFlag, error) { return f.Disable(as), nil })
}

// On reports whether the flag is on.
func (h *DWFlagHandle) On(ctx context.Context) (on bool, err error) {
	return askFor(ctx, h.base, askOn, boolCodec, (*crdt.DWFlag).On)
}

// MVRegisterHandle is a handle on a multi-value register: values that were written concurrently are all kept, until a write that
// has seen them replaces them.
type MVRegisterHandle[V any] struct{ Handle[*crdt.MVRegister[V]] }

// MVRegister declares a multi-value register.
func MVRegister[V any](name string, options ...Option) Var[*MVRegisterHandle[V]] {
	return declare(name, options, func(h Handle[*crdt.MVRegister[V]]) *MVRegisterHandle[V] { return &MVRegisterHandle[V]{h} })
}

// MVRegisterKind returns the kind of a multi-value register, for generated code.
func MVRegisterKind[V any](v Var[*MVRegisterHandle[V]], value wire.Codec[V]) wire.Kind {
	l := newMVRegister(value)
	return withValues(kindOf(v, l), l.values)
}

// MVRegisterKindBy returns the kind of a family of multi-value registers, for
// generated code.
func MVRegisterKindBy[K comparable, V any](f Family[K, *MVRegisterHandle[V]], value wire.Codec[V]) wire.Kind {
	l := newMVRegister(value)
	return withValues(kindBy(f, l), l.values)
}

func newMVRegister[V any](value wire.Codec[V]) *draftLattice[*crdt.MVRegister[V]] {
	value = valueCodec(value)
	t := elementTypeOf(value)
	l := newDraftLattice(crdt.MVRegisterCodec(value)).withChecksum(!t.scalar)
	l.values = mvRegisterValues(t)
	return l
}

func withValues(k wire.Kind, values *wire.VariableValues) wire.Kind {
	k.Variable().Values = values
	return k
}

// Set writes v in place of the values that the nearest replica holds.
func (h *MVRegisterHandle[V]) Set(ctx context.Context, v V) error {
	return h.Mutate(withUntrackedRead(ctx), func(r *crdt.MVRegister[V], as *crdt.Minter) (*crdt.MVRegister[V], error) { return r.Set(as, v), nil })
}

// Values returns the values: none before the first write, several after concurrent writes.
func (h *MVRegisterHandle[V]) Values(ctx context.Context) (vs []V, err error) {
	err = h.Read(ctx, func(r *crdt.MVRegister[V]) { vs = r.Values() })
	return vs, err
}

// GSetHandle is a handle on a grow-only set.
type GSetHandle[E comparable] struct {
	//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
	of[E]
	Handle[*crdt.GSet[E]]
}

// GSet declares a grow-only set.
func GSet[E comparable](name string, options ...Option) Var[*GSetHandle[E]] {
	return declare(name, options, func(h Handle[*crdt.GSet[E]]) *GSetHandle[E] { return &GSetHandle[E]{Handle: h} })
}

// GSetKind returns the kind of a grow-only set, for generated code.
func GSetKind[E comparable](v Var[*GSetHandle[E]], elem wire.Codec[E]) wire.Kind {
	return sourceKind(v, elem, asSource(newGSetLattice(elem), flow.GSetElements(elem)))
}

// GSetKindBy returns the kind of a family of grow-only sets, for generated
// code.
func GSetKindBy[K, E comparable](f Family[K, *GSetHandle[E]], elem wire.Codec[E]) wire.Kind {
	return sourceKindBy(f, elem, asSource(newGSetLattice(elem), flow.GSetElements(elem)))
}

func newGSetLattice[E comparable](elem wire.Codec[E]) *draftLattice[*crdt.GSet[E]] {
	l := newDraftLattice(crdt.GSetCodec(elem))
	elemType := elementTypeOf(elem)
	l.answers = setAnswers(elemType, elem, (*crdt.GSet[E]).Encoded)
	l.arguments = elem
	l.mask = elemType.mask

	return l
}

// Add adds elements permanently. It does not read the set first.
func (h *GSetHandle[E]) Add(ctx context.Context, e ...E) error {
	return h.Join(ctx, crdt.NewGSet(wire.Codec[E]{}).Add(e...))
}

// All returns a copy of the elements, as they are now, in an order that is the same for equal sets.
func (h *GSetHandle[E]) All(ctx context.Context) (iter.Seq[E], error) {
	var all []E
	err := h.Read(ctx, func(s *crdt.GSet[E]) { all = slices.Collect(s.All()) })
	return slices.Values(all), err
}

// Contains reports whether the set holds e.
func (h *GSetHandle[E]) Contains(ctx context.Context, e E) (held bool, err error) {
	return askContainsOne[*crdt.GSet[E]](ctx, h.base, e)
}

// ORMapHandle is a handle on an add-wins map of nested CRDTs. The values are dot stores (crdt.DotStore), which can be maps
// themselves. As a source of graphs it is the collection of its keys.
type ORMapHandle[K comparable, S crdt.DotStore[S]] struct {
	//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
	of[K]
	base
}

// ORMap declares an add-wins map:
//
//	var Carts = variable.ORMap[Item, *crdt.CounterStore]("carts")
//
//	err := Carts.On(c).Update(ctx, item, func(n *crdt.CounterStore, as *crdt.Minter) crdt.Change[*crdt.CounterStore] {
//		return n.Add(as, 1)
//	})
func ORMap[K comparable, S crdt.DotStore[S]](name string, options ...Option) Var[*ORMapHandle[K, S]] {
	return newVar(name, options, func(p Place, id wire.ID) *ORMapHandle[K, S] { return &ORMapHandle[K, S]{base: newBase(p, id)} })
}

// ORMapKind returns the kind of an add-wins map, for generated code.
func ORMapKind[K comparable, S crdt.DotStore[S]](v Var[*ORMapHandle[K, S]], keys wire.Codec[K], values wire.Codec[S]) wire.Kind {
	return sourceKind(v, keys, asSource(newORMapLattice(keys, values), flow.ORMapKeys(keys, values)))
}

// ORMapKindBy returns the kind of a family of add-wins maps, for generated
// code.
func ORMapKindBy[F, K comparable, S crdt.DotStore[S]](f Family[F, *ORMapHandle[K, S]], keys wire.Codec[K], values wire.Codec[S]) wire.Kind {
	return sourceKindBy(f, keys, asSource(newORMapLattice(keys, values), flow.ORMapKeys(keys, values)))
}

type ormapLattice[K comparable, S crdt.DotStore[S]] = typedLattice[*crdt.ORMap[K, S], crdt.ORMapOp[K, S]]

func newORMapLattice[K comparable, S crdt.DotStore[S]](keys wire.Codec[K], values wire.Codec[S]) *ormapLattice[K, S] {
	states := crdt.ORMapCodec(keys, values)
	ops := wire.Codec[crdt.ORMapOp[K, S]]{
		Append: func(b []byte, op crdt.ORMapOp[K, S]) []byte { return crdt.AppendORMapOp(b, op, keys, values) },
		Decode: func(b []byte) (crdt.ORMapOp[K, S], error) { return crdt.DecodeORMapOp(b, keys, values) },
	}

	return &ormapLattice[K, S]{
		states: states, ops: ops, needsChecksum: true,
		hasContent: func(m *crdt.ORMap[K, S]) bool { return m.Size() > 0 },
		operations: &typedOperations[*crdt.ORMap[K, S], *crdt.ORMap[K, S], crdt.ORMapOp[K, S]]{
			ops: ops, deltas: states,
			// The handle has prepared the operation already, in Change.
			prepare: prepareNothing[*crdt.ORMap[K, S], crdt.ORMapOp[K, S]],
			admit:   crdt.ORMapOp[K, S].Admit,
			effect:  effectWithDots(crdt.ORMapOp[K, S].Effect),
			rename:  (*crdt.ORMapOp[K, S]).Rename,
			// The caller's function has produced the operation, so the ledger cannot update it. An operation that is empty, or
			// has observed dots, fails with wire.ErrMissed if another transaction has changed the map since it was prepared.
			rebase: func(op crdt.ORMapOp[K, S], past wire.Past) (crdt.ORMapOp[K, S], error) {
				return op, requireUnchanged(past, op.IsZero() || op.Dependent())
			},
		},
	}
}

// Update calls change with the value of k, or nil if k is not in the map, and applies the change that it returns.
// change must not modify the value that it gets, and must not use variables: on a replica it gets the state itself,
// not a copy.
func (h *ORMapHandle[K, S]) Update(ctx context.Context, k K, change func(value S, as *crdt.Minter) crdt.Change[S]) error {
	return h.Change(ctx, func(m *crdt.MapStore[K, S], as *crdt.Minter) crdt.Change[*crdt.MapStore[K, S]] {
		return m.Update(k, func(v S) crdt.Change[S] { return change(v, as) })
	})
}

// Remove removes the values that the nearest replica has under the keys. Concurrent changes by other writers survive.
func (h *ORMapHandle[K, S]) Remove(ctx context.Context, k ...K) error {
	return h.Change(ctx, func(m *crdt.MapStore[K, S], _ *crdt.Minter) crdt.Change[*crdt.MapStore[K, S]] { return m.Remove(k...) })
}

// Change makes one change to the whole map, at any depth. change has the same restrictions as in Update.
func (h *ORMapHandle[K, S]) Change(ctx context.Context, change func(*crdt.MapStore[K, S], *crdt.Minter) crdt.Change[*crdt.MapStore[K, S]]) error {
	l, err := latticeOf[*ormapLattice[K, S]](h.base)
	if err != nil {
		return err
	}

	var op []byte
	err = h.Read(ctx, func(m *crdt.ORMap[K, S]) {
		// In a transaction even an empty change is sent: another transaction may change the map first, and then this one runs
		// again.
		if prepared := m.Prepare(change); !prepared.IsZero() || wire.BlockOf(ctx) != nil {
			op = l.ops.Append(nil, prepared) // encoded under the state's lock, because prepared shares memory with the state
		}
	})
	if err != nil || op == nil {
		return err
	}

	return h.engine.Mutate(ctx, h.id, op)
}

// Read calls use with the map at the nearest replica; use must neither change nor keep it.
func (h *ORMapHandle[K, S]) Read(ctx context.Context, use func(*crdt.ORMap[K, S])) error {
	return read(ctx, h.base, use)
}
