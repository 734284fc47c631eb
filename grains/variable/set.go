package variable

import (
	"context"
	"iter"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// SetHandle is a handle on an add-wins set: an element that is added and removed concurrently stays in the set.
//
// The package comment describes what its methods cost and which errors they return. Elements given to one call change together:
// no replica shows some of them without the others.
type SetHandle[E comparable] struct {
	//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
	of[E]
	base
}

// Set declares an add-wins set.
func Set[E comparable](name string, options ...Option) Var[*SetHandle[E]] {
	return newVar(name, options, func(p Place, id wire.ID) *SetHandle[E] { return &SetHandle[E]{base: newBase(p, id)} })
}

// SetKind returns the kind of a set, for generated code.
func SetKind[E comparable](v Var[*SetHandle[E]], elem wire.Codec[E]) wire.Kind {
	return sourceKind(v, elem, newSet(elem, elementTypeOf(elem)))
}

// SetKindBy returns the kind of a family of sets, for generated code.
func SetKindBy[K, E comparable](f Family[K, *SetHandle[E]], elem wire.Codec[E]) wire.Kind {
	return sourceKindBy(f, elem, newSet(elem, elementTypeOf(elem)))
}

func (s *SetHandle[E]) open() (addWinsImpl, wire.Codec[E], error) {
	return implOf[addWinsImpl, wire.Codec[E]](s.base, "Set")
}

// Add adds elements. Elements that are already in the set are added again, so that a concurrent removal does not
// remove them.
func (s *SetHandle[E]) Add(ctx context.Context, e ...E) error { return s.Change(ctx, e, nil) }

// Remove removes the elements as the nearest replica has them. An element that another writer adds concurrently stays in the set.
func (s *SetHandle[E]) Remove(ctx context.Context, e ...E) error { return s.Change(ctx, nil, e) }

// Assign makes the set hold the elements of seq: it adds what is missing and removes the rest. In the turn of a process it
// changes only what differs from the process's last Assign of this set, so that the additions and removals of other writers are
// preserved.
func (s *SetHandle[E]) Assign(ctx context.Context, seq iter.Seq[E]) error {
	l, elem, err := s.open()
	if err != nil {
		return err
	}

	var all []encoding
	for e := range seq {
		all = append(all, encode(elem, e))
	}

	return l.assign(ctx, s.base, all)
}

// All returns a copy of the elements, as they are now, in an order that is the same for equal sets.
func (s *SetHandle[E]) All(ctx context.Context) (iter.Seq[E], error) {
	return allOfSet[E](ctx, s.base, "Set")
}

// Contains reports whether the set holds e.
func (s *SetHandle[E]) Contains(ctx context.Context, e E) (held bool, err error) {
	return setContains(ctx, s.base, "Set", e)
}

// Len returns the number of elements.
func (s *SetHandle[E]) Len(ctx context.Context) (n int, err error) {
	l, _, err := s.open()
	if err != nil {
		return 0, err
	}
	return l.len(ctx, s.base)
}

// Change removes and adds elements in one write. The removals come first, so an element that is in both lists ends up in the set.
func (s *SetHandle[E]) Change(ctx context.Context, add, remove []E) error {
	return changeSet(ctx, s.base, "Set", add, remove)
}

// RWSetHandle is a handle on a remove-wins set: an element that is added and removed concurrently is not in the set.
type RWSetHandle[E comparable] struct {
	//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
	of[E]
	base
}

// RWSet declares a remove-wins set. A removed element costs as much as one that is present; see [crdt.RWSet].
func RWSet[E comparable](name string, options ...Option) Var[*RWSetHandle[E]] {
	return newVar(name, options, func(p Place, id wire.ID) *RWSetHandle[E] { return &RWSetHandle[E]{base: newBase(p, id)} })
}

// RWSetKind returns the kind of a remove-wins set, for generated code.
func RWSetKind[E comparable](v Var[*RWSetHandle[E]], elem wire.Codec[E]) wire.Kind {
	return sourceKind(v, elem, newRWSet(elem, elementTypeOf(elem)))
}

// RWSetKindBy returns the kind of a family of remove-wins sets, for generated
// code.
func RWSetKindBy[K, E comparable](f Family[K, *RWSetHandle[E]], elem wire.Codec[E]) wire.Kind {
	return sourceKindBy(f, elem, newRWSet(elem, elementTypeOf(elem)))
}

// Add adds elements. It overrides only the removals that the nearest replica has seen.
func (h *RWSetHandle[E]) Add(ctx context.Context, e ...E) error { return h.Change(ctx, e, nil) }

// Remove removes elements. It wins over concurrent additions.
func (h *RWSetHandle[E]) Remove(ctx context.Context, e ...E) error { return h.Change(ctx, nil, e) }

// Change removes and adds elements in one write. An element that is in both lists ends up in the set.
func (h *RWSetHandle[E]) Change(ctx context.Context, add, remove []E) error {
	return changeSet(ctx, h.base, "RWSet", add, remove)
}

// All returns a copy of the elements, as they are now, in an order that is the same for equal sets.
func (h *RWSetHandle[E]) All(ctx context.Context) (iter.Seq[E], error) {
	return allOfSet[E](ctx, h.base, "RWSet")
}

// Contains reports whether the set holds e.
func (h *RWSetHandle[E]) Contains(ctx context.Context, e E) (held bool, err error) {
	return setContains(ctx, h.base, "RWSet", e)
}

// setImpl is the non-generic implementation of a Set or an RWSet: see encoding.go.
type setImpl interface {
	collectionImpl
	change(ctx context.Context, h base, add, remove []encoding) error
	all(ctx context.Context, h base) ([]encoding, error)
	contains(ctx context.Context, h base, e encoding) (bool, error)
	// describeWrite implements [Elements].
	describeWrite(ctx context.Context, request *wire.Asked) (added, removed []encoding, err error)
}

// addWinsImpl adds the methods that only a Set has.
type addWinsImpl interface {
	setImpl
	len(ctx context.Context, h base) (int, error)
	assign(ctx context.Context, h base, elements []encoding) error
}

func changeSet[E any](ctx context.Context, h base, name string, add, remove []E) error {
	l, elem, err := implOf[setImpl, wire.Codec[E]](h, name)
	if err != nil {
		return err
	}
	return l.change(ctx, h, encodeAll(elem, add), encodeAll(elem, remove))
}

func allOfSet[E any](ctx context.Context, h base, name string) (iter.Seq[E], error) {
	var all []encoding
	l, elem, err := implOf[setImpl, wire.Codec[E]](h, name)
	if err == nil {
		all, err = l.all(ctx, h)
	}

	return decodeEach(elem, all), err
}

func setContains[E any](ctx context.Context, h base, name string, e E) (bool, error) {
	l, elem, err := implOf[setImpl, wire.Codec[E]](h, name)
	if err != nil {
		return false, err
	}
	return l.contains(ctx, h, encode(elem, e))
}
