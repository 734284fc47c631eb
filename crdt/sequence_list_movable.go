package crdt

import "iter"

// MovableList is a [List] whose elements can be moved. An element keeps its id when it moves. If several writers move it at
// the same time, it ends up at one of these positions, once. A deletion wins over a concurrent move.
//
// Each move leaves a few bytes in the state. Cursors and the method IDs refer to the id at which an element is currently visible.
// That id stays behind when the element moves.
type MovableList[T any] List[T]

// NewMovableList returns an empty list.
func NewMovableList[T any](codec Codec[T]) *MovableList[T] { return movableOf(NewList(codec)) }

func (l *MovableList[T]) asList() *List[T]        { return (*List[T])(l) }
func (l *MovableList[T]) core() items             { return l.asList().core() }
func movableOf[T any](l *List[T]) *MovableList[T] { return (*MovableList[T])(l) }

func movableResult[T any](l *List[T], err error) (*MovableList[T], error) { return movableOf(l), err }

// Move moves the element at position from to position to, counted after the move, and returns the delta. It takes one dot of m.
// It returns the same errors as Splice.
func (l *MovableList[T]) Move(m *Minter, from, to int) (*MovableList[T], error) {
	delta, err := l.PrepareMove(m, from, to)
	return movableResult(l.asList().applyDelta(delta.asList(), err))
}

// PrepareMove returns the delta of Move, and does not change the list.
func (l *MovableList[T]) PrepareMove(m *Minter, from, to int) (*MovableList[T], error) {
	delta, err := l.core().prepareMove(m, from, to)
	return movableOf(l.asList().withItems(delta)), err
}

// PrepareEdits is like [List.PrepareEdits], but also supports moves.
func (l *MovableList[T]) PrepareEdits(m *Minter, edits ...ListEdit[T]) (*MovableList[T], error) {
	return movableResult(l.asList().prepareEdits(m, edits))
}

// Moved returns the elements of the list that a delta would move, or whose moves it would undo.
func (l *MovableList[T]) Moved(delta *MovableList[T]) []T {
	return listValues(l.asList().elementCodec(), l.core().moved(delta.core()))
}

// Len is like [List.Len].
func (l *MovableList[T]) Len() int { return l.asList().Len() }

// Get is like [List.Get].
func (l *MovableList[T]) Get(pos int) (v T, ok bool) { return l.asList().Get(pos) }

// ID is like [List.ID].
func (l *MovableList[T]) ID(pos int) (id Dot, ok bool) { return l.asList().ID(pos) }

// Index is like [List.Index].
func (l *MovableList[T]) Index(id Dot) (pos int, ok bool) { return l.asList().Index(id) }

// All is like [List.All].
func (l *MovableList[T]) All() iter.Seq2[Dot, T] { return l.asList().All() }

// Values is like [List.Values].
func (l *MovableList[T]) Values() []T { return l.asList().Values() }

// Splice is like [List.Splice].
func (l *MovableList[T]) Splice(m *Minter, pos, remove int, insert ...T) (*MovableList[T], error) {
	return movableResult(l.asList().Splice(m, pos, remove, insert...))
}

// Prepare is like [List.Prepare].
func (l *MovableList[T]) Prepare(m *Minter, pos, remove int, insert ...T) (*MovableList[T], error) {
	return movableResult(l.asList().Prepare(m, pos, remove, insert...))
}

// Inserted is like [List.Inserted].
func (l *MovableList[T]) Inserted() []T { return l.asList().Inserted() }

// Removed is like [List.Removed].
func (l *MovableList[T]) Removed(delta *MovableList[T]) []T {
	return l.asList().Removed(delta.asList())
}

// Join is like [List.Join].
func (l *MovableList[T]) Join(delta *MovableList[T]) *MovableList[T] {
	return movableOf(l.asList().Join(delta.asList()))
}

// JoinTrace is like [List.JoinTrace].
func (l *MovableList[T]) JoinTrace(delta *MovableList[T], onChange func(ListChange[T])) (novelty *MovableList[T]) {
	return movableOf(l.asList().JoinTrace(delta.asList(), onChange))
}

// Changes is like [List.Changes].
func (l *MovableList[T]) Changes(target *MovableList[T]) []ListChange[T] {
	return l.asList().Changes(target.asList())
}

// String is like [List.String].
func (l *MovableList[T]) String() string { return l.asList().String() }

// MarshalJSON is like [List.MarshalJSON].
func (l *MovableList[T]) MarshalJSON() ([]byte, error) { return l.asList().MarshalJSON() }

func (l *MovableList[T]) hasUndecodable() bool { return l.asList().hasUndecodable() }

// IDs is like [List.IDs].
func (l *MovableList[T]) IDs(pos, n int) []Run { return l.asList().IDs(pos, n) }

// Cursor is like [List.Cursor].
func (l *MovableList[T]) Cursor(pos int) Cursor { return l.asList().Cursor(pos) }

// CursorBefore is like [List.CursorBefore].
func (l *MovableList[T]) CursorBefore(pos int) Cursor { return l.asList().CursorBefore(pos) }

// Position is like [List.Position].
func (l *MovableList[T]) Position(c Cursor) (pos int, ok bool) { return l.asList().Position(c) }

// LessOrEqual is like [List.LessOrEqual].
func (l *MovableList[T]) LessOrEqual(o *MovableList[T]) bool {
	return l.asList().LessOrEqual(o.asList())
}

// Equal is like [List.Equal].
func (l *MovableList[T]) Equal(o *MovableList[T]) bool { return l.asList().Equal(o.asList()) }

// Clone is like [List.Clone].
func (l *MovableList[T]) Clone() *MovableList[T] { return movableOf(l.asList().Clone()) }

// IsEmpty is like [List.IsEmpty].
func (l *MovableList[T]) IsEmpty() bool { return l.asList().IsEmpty() }

// Size is like [List.Size].
func (l *MovableList[T]) Size() int { return l.asList().Size() }

// Hash is like [List.Hash].
func (l *MovableList[T]) Hash() uint64 { return l.asList().Hash() }

// Digest is like [List.Digest].
func (l *MovableList[T]) Digest() []byte { return l.asList().Digest() }

// Since is like [List.Since].
func (l *MovableList[T]) Since(digest []byte) (*MovableList[T], error) {
	return movableResult(l.asList().Since(digest))
}

// Parts is like [List.Parts].
func (l *MovableList[T]) Parts() []*MovableList[T] {
	return convert(l.asList().Parts(), movableOf[T])
}

// Effect is like [List.Effect].
func (l *MovableList[T]) Effect(m *Minter, replicaState *MovableList[T]) (*MovableList[T], error) {
	return movableResult(l.asList().Effect(m, replicaState.asList()))
}

// Signed is like [List.Signed].
func (l *MovableList[T]) Signed(s Signature) *MovableList[T] { return movableOf(l.asList().Signed(s)) }

func (l *MovableList[T]) admit(state *MovableList[T], a *Admission) {
	l.asList().admit(state.asList(), a)
}

func (l *MovableList[T]) divide(n func() int) iter.Seq[*MovableList[T]] {
	return func(yield func(*MovableList[T]) bool) {
		l.core().divide(n, func(partial items) bool { return yield(movableOf(l.asList().withItems(partial))) })
	}
}

// Append is like [List.Append].
func (l *MovableList[T]) Append(b []byte) []byte { return l.asList().Append(b) }

// Shape is like [List.Shape].
func (l *MovableList[T]) Shape() Shape[T] { return l.asList().Shape() }
