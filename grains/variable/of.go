package variable

import (
	"context"
	"fmt"
	"reflect"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Handle is a handle on a variable of any lattice: a type of package crdt, a struct of them, or a type of your own.
//
//	var Roads = variable.Of[*crdt.Graph[City]]("roads")
//
//	err := Roads.On(c).Mutate(ctx, func(g *crdt.Graph[City], as *crdt.Minter) (*crdt.Graph[City], error) {
//		return g.AddEdge(as, "Ghent", "Bruges")
//	})
//
// A change is made on this node, on a copy of the state. The result is a draft (package crdt): a delta without a replica id. It
// is sent to a replica, which puts its own id and time into it. So a lattice whose deltas carry dots, per-replica counts or
// timestamps must be a [crdt.Operation]. All types of package crdt are, and so are generated structs. Any other lattice can be a
// variable too, if its deltas need no identity. But it cannot be part of another lattice, nor be changed in a transaction: see
// [crdt.NoEffect] and [NotInBlock].
//
// Make deltas only with the minter, replica id and time of the draft, which Mutate provides. Any other delta is refused with a
// *crdt.ForeignChange, and so is a state in place of a delta.
type Handle[L crdt.Lattice[L]] struct{ base }

// Of declares a variable of the lattice L.
func Of[L crdt.Lattice[L]](name string, options ...Option) Var[*Handle[L]] {
	return declare(name, options, func(h Handle[L]) *Handle[L] { return &h })
}

// declare declares a variable whose handle wraps a plain Handle.
func declare[L crdt.Lattice[L], H any](name string, options []Option, wrap func(Handle[L]) H) Var[H] {
	return newVar(name, options, func(p Place, id wire.ID) H { return wrap(Handle[L]{newBase(p, id)}) })
}

// OfKind returns the kind of a variable that Of declares, for generated code. The codec also creates the empty state.
func OfKind[L crdt.Lattice[L]](v Var[*Handle[L]], codec wire.Codec[L]) wire.Kind {
	return kindOf(v, newOf(codec))
}

// OfKindBy returns the kind of a family of variables that Of declares, for
// generated code.
func OfKindBy[K comparable, L crdt.Lattice[L]](f Family[K, *Handle[L]], codec wire.Codec[L]) wire.Kind {
	return kindBy(f, newOf(codec))
}

func kindOf[H any](v Var[H], l wire.Lattice) wire.Kind {
	return v.options.kind(v.Name, wire.VariableKind{Lattice: l})
}

func kindBy[K comparable, H any](f Family[K, H], l wire.Lattice) wire.Kind {
	return f.options.kind(f.Name, wire.VariableKind{Lattice: l, Family: true, Problem: f.keys.declarationErr})
}

// Value returns a copy of the state at the nearest replica.
//
//go:noinline
func (h *Handle[L]) Value(ctx context.Context) (l L, err error) {
	err = h.Read(ctx, func(state L) { l = state.Clone() })
	return l, err
}

// Read calls use with the state at the nearest replica. If that is this node, the state is not copied. use must not change or
// keep it. It must not use variables either, because this variable is locked meanwhile.
//
//go:noinline
func (h *Handle[L]) Read(ctx context.Context, use func(L)) error {
	return readTyped(ctx, h.base, reflect.TypeOf((*L)(nil)).Elem(), func(state any) { use(state.(L)) })
}

// Mutate calls change with a copy of the state. change uses the type's mutators on the copy and returns the join of
// their deltas, or nil for no change. Mutate sends that delta. If change returns an error, nothing is sent, and
// Mutate returns the error as it is.
//
// Pass the minter "as" to mutators that take a minter, as.Actor to those that take a replica id, and [crdt.DraftTime] to those
// that take a time. The replica that applies the delta puts its own id and time in their place. If the lattice is not a
// [crdt.Operation], the minter panics when it is used, and as.Actor is 0, which is not a valid replica id.
//
// The copy does not show how much of a bounded counter the replica may take (its rights). as.Actor may take the whole value in
// the copy, and Mutate returns a *crdt.NoRights if the replica has less.
//
// Mutate needs a copy of the state, which comes over the network if this node is not a replica. See Join for deltas that need no
// state. On an edge node, change may be called again if its delta cannot be applied offline, and has to go to the silos.
func (h *Handle[L]) Mutate(ctx context.Context, change func(l L, as *crdt.Minter) (delta L, err error)) error {
	return mutateDraft(ctx, h.base, reflect.TypeOf((*L)(nil)).Elem(), boxedChange(change))
}

//go:noinline
func boxedChange[L any](change func(L, *crdt.Minter) (L, error)) draftChange {
	return func(state any, as *crdt.Minter) (any, error) { return change(state.(L), as) }
}

// Join sends a delta that was created without the state: either a delta of a type whose deltas need no identity, or a draft that
// mutators created from an empty state with crdt.NewDraft. If the delta has a change under another replica id, nothing is sent,
// and the error is a *crdt.ForeignChange.
func (h *Handle[L]) Join(ctx context.Context, delta L) error {
	return joinDraft(ctx, h.base, reflect.TypeOf((*L)(nil)).Elem(), delta)
}

// NotInBlock is the error of changing a variable in a transaction if its lattice cannot put another replica's id and time into a
// change (crdt.Operation). That is needed because the ledger applies the changes of a transaction when it commits.
//
// errors.As finds it in the error of the change, and in the error that txn.Atomic returns on the same node. If a grain's method
// on another silo returns it, only its text arrives, as for all errors except those of package grains and of the package of
// the grain's interface.
type NotInBlock struct {
	Variable wire.ID
	Type     string
}

// Error names the type and explains what to do.
func (e *NotInBlock) Error() string {
	return fmt.Sprintf("variable %s cannot be changed in a transaction: %v, or change it after the transaction", e.Variable, &crdt.NoEffect{Type: e.Type})
}

// NotEverywhere is the error of changing a variable in a transaction while the builds of some silos do not have it, as in the
// rolling upgrade that introduces the variable. Outside of transactions it can be changed meanwhile, unless it is [Global].
// errors.As finds it in the same errors as a [NotInBlock]. Its field Variable is the declared name, and Silos has the addresses
// of those silos.
type NotEverywhere = wire.NotEverywhere
