package rules

import (
	"context"
	"errors"
	"math"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file contains the rules about variables and views. Read and Write allow whole requests. The rules that perItemRule
// creates, such as Add and Remove, allow a write item by item. Package variable decodes the operation into the items that it adds
// and removes, and each of those items needs a rule that allows it.

// Read allows reading, watching and holding a variable. For a stream it allows reading events. For a saga it allows Status, Data
// and Wait of a run. For a room of package presence it allows seeing the other participants, and for a store of package files it
// allows downloading.
func Read[K comparable, T any](v Declared[K, T], who Who[K]) Rule {
	name, _, _ := v.Declaration()
	return keyedRule[K, any]("Read", name, readActions, who)
}

func readActions(k wire.Kind) ([]action, error) {
	switch {
	case k.Events() != nil:
		return []action{"Events"}, nil
	case k.Presence() != nil:
		return []action{"Watch"}, nil
	case k.Grain() != nil:
		return []action{"Status", "Data", "Wait"}, nil
	case k.Variable() != nil && !k.Variable().Family: // reading it as the source of a view reveals the same data
		return []action{actionRead, actionFollow}, nil
	}

	return []action{actionRead}, nil
}

// List allows listing the keys of a family of variables, and holding any range of its keys on a device (see [Prefix]).
func List[K comparable, H any](f variable.Family[K, H], who Who[Single]) Rule {
	return keyedRule[Single, any]("List", f.Name, fixedActions(actionList), who)
}

// Write allows every change of a variable, of any type. For a store of package files it allows uploading, replacing and deleting.
func Write[K comparable, H any](v Declared[K, H], who Who[K]) Rule {
	name, _, _ := v.Declaration()
	return keyedRule[K, any]("Write", name, writeActions, who)
}

func writeActions(k wire.Kind) ([]action, error) {
	if k.Variable() == nil && k.Files() == nil {
		return nil, errors.New("that is not a variable. Use Publish for a stream, and Start for a saga")
	}
	return []action{actionWrite}, nil
}

// perItemRule returns a rule about the items that writes add or remove.
//
//go:noinline
func perItemRule[K comparable, H, E, Added, Removed any](name string, v Declared[K, H], a action,
	who Who[K], which []Which[K, E], items func(context.Context) ([]Added, []Removed, error)) Rule {
	kind, _, _ := v.Declaration()
	r := keyedRule(name, kind, fixedActions(a), who, which...)
	r.items = func(ctx context.Context) (added, removed []any, err error) {
		typedAdded, typedRemoved, err := items(ctx)
		return boxed(typedAdded), boxed(typedRemoved), err
	}

	return r
}

func boxed[E any](values []E) []any {
	boxes := make([]any, len(values))
	for i, e := range values {
		boxes[i] = e
	}
	return boxes
}

// Set is the handle of a variable.Set, an RWSet or a GSet.
type Set[E any] interface {
	Add(context.Context, ...E) error
}

// Add allows adding elements to a set. A write of several elements is refused unless each is allowed.
func Add[K, E comparable, H Set[E]](v Declared[K, H], who Who[K], which ...Which[K, E]) Rule {
	return perItemRule("Add", v, actionAdd, who, which, variable.Elements[E])
}

// Remove allows removing elements from a set.
func Remove[K, E comparable, H Set[E]](v Declared[K, H], who Who[K], which ...Which[K, E]) Rule {
	return perItemRule("Remove", v, actionRemove, who, which, variable.Elements[E])
}

// Counter is the handle of a variable.Counter, a GCounter or a BoundedCounter.
type Counter[N int64 | uint64] interface {
	Add(context.Context, N) error
}

// Increment allows adding to a counter. The amount is never negative.
func Increment[K comparable, N int64 | uint64, H Counter[N]](v Declared[K, H], who Who[K], which ...Which[K, int64]) Rule {
	return perItemRule("Increment", v, actionAdd, who, which, amounts)
}

// Decrement allows subtracting from a counter. The amount is positive.
func Decrement[K comparable, N int64 | uint64, H Counter[N]](v Declared[K, H], who Who[K], which ...Which[K, int64]) Rule {
	return perItemRule("Decrement", v, actionRemove, who, which, amounts)
}

func amounts(ctx context.Context) (added, subtracted []int64, err error) {
	switch n, err := variable.Amount(ctx); {
	case n >= 0:
		return []int64{n}, nil, err
	case n == math.MinInt64:
		return nil, nil, errors.New("the amount is more than an int64 holds")
	default:
		return nil, []int64{-n}, err
	}
}

// Register is the handle of a variable.Register or an MVRegister.
type Register[V any] interface {
	Set(context.Context, V) error
}

// Assign allows setting a register.
func Assign[K comparable, V any, H Register[V]](v Declared[K, H], who Who[K], which ...Which[K, V]) Rule {
	return perItemRule("Assign", v, actionAdd, who, which, func(ctx context.Context) (set, none []V, err error) {
		value, err := variable.Assigned[V](ctx)
		return []V{value}, nil, err
	})
}

// Put allows setting entries of a variable.Map, whether or not their keys have a value. It does not allow an [Update].
//
// Which sees each new entry, and not the one that it replaces. So put the owner of an entry into its key.
func Put[K, M comparable, V any](v Declared[K, *variable.MapHandle[M, V]], who Who[K], which ...Which[K, flow.Entry[M, V]]) Rule {
	return perItemRule("Put", v, actionAdd, who, which, variable.Entries[M, V])
}

// Delete allows removing keys from a variable.Map.
func Delete[K, M comparable, V any](v Declared[K, *variable.MapHandle[M, V]], who Who[K], which ...Which[K, M]) Rule {
	return perItemRule("Delete", v, actionRemove, who, which, variable.Entries[M, V])
}

// Sequence is the handle of a variable.List or a MovableList, or of a Text if E is string.
type Sequence[E any] interface {
	Append(context.Context, ...E) error
}

// Insert allows inserting into a text or a list. Moving an element requires Cut too. Neither rule applies in a client's
// transaction.
func Insert[K comparable, E any, H Sequence[E]](v Declared[K, H], who Who[K], which ...Which[K, E]) Rule {
	return perItemRule("Insert", v, actionAdd, who, which, edits[E])
}

// Cut allows removing from a text or a list.
func Cut[K comparable, E any, H Sequence[E]](v Declared[K, H], who Who[K], which ...Which[K, E]) Rule {
	return perItemRule("Cut", v, actionRemove, who, which, edits[E])
}

func edits[E any](ctx context.Context) (added, removed []any, err error) {
	// Each element of a text or a list has an id, which its writer chooses. Until a transaction commits, its writer could use the
	// same ids elsewhere, and thereby move the elements that other writers have attached to those ids.
	if wire.AskedOf(ctx).InBlock {
		return nil, nil, errors.New("an edit in an atomic block requires rules.Write. Use a group, or a grain's method")
	}

	e, err := variable.Edited[E](ctx)
	added = boxed(append(e.Inserted, e.Moved...))
	removed = boxed(append(e.Removed, e.Moved...))

	if e.Inserts {
		added = append(added, opaqueItem{})
	}
	if e.Cuts {
		removed = append(removed, opaqueItem{})
	}

	return added, removed, err
}

// Follow allows reading and holding a whole view, with all its groups and pages.
func Follow[E any](view flow.Node[E], who Who[Single]) Rule {
	return keyedRule[Single, any]("Follow", view.Spec().Name, fixedActions(actionFollow), who)
}

// Group allows reading and holding one group of a view, and its pages: see dataflow.In. The request's key is the group's key.
func Group[K comparable, E any](view flow.Node[flow.Entry[K, E]], who Who[K]) Rule {
	return newRule[K, any]("Group", view.Spec().Name, fixedActions(actionGroup), who, nil, func(ctx context.Context, _ string) (K, bool) {
		return dataflow.GroupOf(ctx, view)
	})
}
