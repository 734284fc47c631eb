package variable

import (
	"context"
	"errors"
	"iter"
	"reflect"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the typed handles of List and MovableList, which share listHandle. Most changes go through edit: it prepares a
// delta on the state at the nearest replica, without a copy, and sends that delta (sequence.go). Append and Watch go through the
// listImpl (list_impl.go), which works on encoded elements. If its place is an edge.Refusal, a handle shows only a device's
// refused change.

// ListHandle is a handle on a list that several writers edit at once. It may hold equal elements.
//
// Positions refer to the list as the nearest replica has it at that moment. An edit outside the list fails with a *crdt.BadEdit.
type ListHandle[E any] struct {
	listHandle[*crdt.List[E], E]
	flow.Of[E]
}

// MovableListHandle is a [ListHandle] whose elements can be moved. An element that two writers move concurrently ends up in one
// of the two positions. A removal wins over a move.
type MovableListHandle[E any] struct {
	listHandle[*crdt.MovableList[E], E]
	flow.Of[E]
}

// List declares a list.
func List[E any](name string, options ...Option) Var[*ListHandle[E]] {
	return declare(name, options, func(h Handle[*crdt.List[E]]) *ListHandle[E] {
		return &ListHandle[E]{listHandle: listHandle[*crdt.List[E], E]{h}}
	})
}

// MovableList declares a list whose elements can be moved.
func MovableList[E any](name string, options ...Option) Var[*MovableListHandle[E]] {
	return declare(name, options, func(h Handle[*crdt.MovableList[E]]) *MovableListHandle[E] {
		return &MovableListHandle[E]{listHandle: listHandle[*crdt.MovableList[E], E]{h}}
	})
}

// ListKind returns the kind of a list, for generated code.
func ListKind[E any](v Var[*ListHandle[E]], elem wire.Codec[E]) wire.Kind {
	elem = valueCodec(elem)
	return sourceKind(v, rowCodec(elem), newList(elem, elementTypeOf(elem), typedList(elem)))
}

// ListKindBy returns the kind of a family of lists, for generated code.
func ListKindBy[K comparable, E any](f Family[K, *ListHandle[E]], elem wire.Codec[E]) wire.Kind {
	elem = valueCodec(elem)
	return sourceKindBy(f, rowCodec(elem), newList(elem, elementTypeOf(elem), typedList(elem)))
}

// MovableListKind returns the kind of a movable list, for generated code.
func MovableListKind[E any](v Var[*MovableListHandle[E]], elem wire.Codec[E]) wire.Kind {
	elem = valueCodec(elem)
	return sourceKind(v, rowCodec(elem), newMovableList(elem, elementTypeOf(elem), typedMovableList(elem)))
}

// MovableListKindBy returns the kind of a family of movable lists, for generated code.
func MovableListKindBy[K comparable, E any](f Family[K, *MovableListHandle[E]], elem wire.Codec[E]) wire.Kind {
	elem = valueCodec(elem)
	return sourceKindBy(f, rowCodec(elem), newMovableList(elem, elementTypeOf(elem), typedMovableList(elem)))
}

//go:noinline
func typedList[E any](elem wire.Codec[E]) func(crdt.AnyList) any {
	return func(l crdt.AnyList) any { return crdt.ListAs(l, elem) }
}

//go:noinline
func typedMovableList[E any](elem wire.Codec[E]) func(crdt.AnyList) any {
	return func(l crdt.AnyList) any { return (*crdt.MovableList[E])(crdt.ListAs(l, elem)) }
}

// anyList is a crdt.List or a crdt.MovableList.
type anyList[L, E any] interface {
	crdt.AnyList
	sequence[L, E, crdt.ListChange[E]]
	Values() []E
	All() iter.Seq2[crdt.Dot, E]
	Inserted() []E
	Prepare(as *crdt.Minter, pos, remove int, insert ...E) (L, error)
	PrepareEdits(as *crdt.Minter, edits ...crdt.ListEdit[E]) (L, error)
}

// listHandle has the methods that ListHandle and MovableListHandle share.
type listHandle[L anyList[L, E], E any] struct {
	Handle[L]
}

// listImpl is the part of a list's implementation that works on encodings, without the Go type of the elements.
type listImpl interface {
	append(ctx context.Context, h base, elements []encoding) error
	watchEdits(ctx context.Context, h base, cursor *Cursor) iter.Seq2[[]crdt.ListChange[encoding], error]
	// codec returns the typed codec.
	codec() any
}

//go:noinline
func (h *listHandle[L, E]) open() (l listImpl, elem wire.Codec[E], err error) {
	d, err := draftImplOf(h.base, reflect.TypeOf((*L)(nil)).Elem())
	if err != nil {
		return nil, elem, err
	}

	l, ok := d.(listImpl)
	if !ok {
		return nil, elem, &typeMismatchError{h.id, "a list", "variable.Of"}
	}

	return l, l.codec().(wire.Codec[E]), nil
}

func (h *listHandle[L, E]) edit(ctx context.Context, prepare func(list L, minter *crdt.Minter) (L, error)) error {
	return editDraft(ctx, h.base, reflect.TypeOf((*L)(nil)).Elem(), boxedChange(prepare))
}

// All returns the elements, in order. If the handle's place is an edge.Refusal, it returns the elements that the refused change
// has inserted.
func (h *listHandle[L, E]) All(ctx context.Context) (iter.Seq[E], error) {
	var all []E
	elementsOf := L.Values
	if h.showsRefusedChange() {
		elementsOf = L.Inserted
	}

	err := h.Read(ctx, func(list L) { all = elementsOf(list) })
	return slices.Values(all), err
}

// Len returns the number of elements.
func (h *listHandle[L, E]) Len(ctx context.Context) (n int, err error) {
	err = h.Read(ctx, func(list L) { n = list.Len() })
	return n, err
}

// Insert inserts elements at pos, as one change.
func (h *listHandle[L, E]) Insert(ctx context.Context, pos int, elements ...E) error {
	return h.edit(ctx, func(list L, minter *crdt.Minter) (L, error) { return list.Prepare(minter, pos, 0, elements...) })
}

// Append inserts elements at the end, as one change. It does not transfer the list.
func (h *listHandle[L, E]) Append(ctx context.Context, elements ...E) error {
	l, elem, err := h.open()
	if err != nil {
		return err
	}
	return l.append(ctx, h.base, encodeAll(elem, elements))
}

// Remove removes n elements at pos. Prefer RemoveFunc if others may have changed the list since it was read.
func (h *listHandle[L, E]) Remove(ctx context.Context, pos, n int) error {
	return h.edit(ctx, func(list L, minter *crdt.Minter) (L, error) { return list.Prepare(minter, pos, n) })
}

// RemoveFunc removes all elements that match. match must not use variables.
func (h *listHandle[L, E]) RemoveFunc(ctx context.Context, match func(E) bool) error {
	return h.edit(ctx, func(list L, minter *crdt.Minter) (L, error) {
		var ids []crdt.Dot
		for id, e := range list.All() {
			if match(e) {
				ids = append(ids, id)
			}
		}

		return list.PrepareEdits(minter, crdt.ListEdit[E]{Delete: ids})
	})
}

// Watch yields insertions and removals; see [Cursor]. Apply them one after another, beginning with an empty list. A move is
// a removal and an insertion with the same id.
func (h *listHandle[L, E]) Watch(ctx context.Context, cursor *Cursor) iter.Seq2[[]crdt.ListChange[E], error] {
	l, elem, err := h.open()
	if err != nil {
		return failedWatch[[]crdt.ListChange[E]](err)
	}

	return func(yield func([]crdt.ListChange[E], error) bool) {
		l.watchEdits(ctx, h.base, cursor)(func(encoded []crdt.ListChange[encoding], err error) bool {
			var all []crdt.ListChange[E]
			for _, c := range encoded {
				all = append(all, crdt.ListChange[E]{Pos: c.Pos, Removed: decodeAll(elem, c.Removed), Insert: decodeAll(elem, c.Insert), IDs: c.IDs})
			}
			return yield(all, err)
		})
	}
}

// Move moves the element at from, so that it is at to. Prefer MoveFunc if others may have changed the list since it was read.
func (h *MovableListHandle[E]) Move(ctx context.Context, from, to int) error {
	return h.edit(ctx, func(list *crdt.MovableList[E], minter *crdt.Minter) (*crdt.MovableList[E], error) {
		return list.PrepareMove(minter, from, to)
	})
}

// ErrNoElement means that a list has no element that matches.
var ErrNoElement = errors.New("the list has no such element: read it again")

// MoveFunc moves the first element that matches, so that it is at to, or last in a shorter list. match must not use variables.
// Without such an element it fails with [ErrNoElement].
func (h *MovableListHandle[E]) MoveFunc(ctx context.Context, match func(E) bool, to int) error {
	return h.edit(ctx, func(list *crdt.MovableList[E], minter *crdt.Minter) (*crdt.MovableList[E], error) {
		from := slices.IndexFunc(list.Values(), match)
		if from < 0 {
			return nil, ErrNoElement
		}
		return list.PrepareMove(minter, from, min(to, list.Len()-1))
	})
}
