package crdt

import "iter"

// MovableList is a [List] whose elements can be moved. An element keeps its id when it moves. If several writers move it at
// the same time, it ends up at one of these positions, once. A deletion wins over a concurrent move.
//
// Each move leaves a few bytes in the state. Cursors and the method IDs name places, which do not move with their elements.
type MovableList[T any] List[T]

// NewMovableList returns an empty list.
func NewMovableList[T any](codec Codec[T]) *MovableList[T] { return movableOf(NewList(codec)) }

func (l *MovableList[T]) list() *List[T]          { return (*List[T])(l) }
func (l *MovableList[T]) core() items             { return l.list().core() }
func movableOf[T any](l *List[T]) *MovableList[T] { return (*MovableList[T])(l) }

func movableResult[T any](l *List[T], err error) (*MovableList[T], error) { return movableOf(l), err }

// Move moves the element at from, so that its position is to afterwards, and returns the delta. It takes one dot of m. The
// errors are those of Splice.
func (l *MovableList[T]) Move(m *Minter, from, to int) (*MovableList[T], error) {
	delta, err := l.PrepareMove(m, from, to)
	return movableResult(l.list().applied(delta.list(), err))
}

// PrepareMove returns the delta of Move, and does not change the list.
func (l *MovableList[T]) PrepareMove(m *Minter, from, to int) (*MovableList[T], error) {
	delta, err := l.core().prepareMove(m, from, to)
	return movableOf(l.list().with(delta)), err
}

// PrepareEdits is as [List.PrepareEdits], and can move.
func (l *MovableList[T]) PrepareEdits(m *Minter, edits ...ListEdit[T]) (*MovableList[T], error) {
	return movableResult(l.list().prepareEdits(m, edits))
}

// Moved returns the elements of the list that a delta would move, or whose moves it would take back.
func (l *MovableList[T]) Moved(delta *MovableList[T]) []T {
	return listValues(l.list().elements(), l.core().moved(delta.core()))
}

// Len is as [List.Len].
func (l *MovableList[T]) Len() int { return l.list().Len() }

// Get is as [List.Get].
func (l *MovableList[T]) Get(pos int) (v T, ok bool) { return l.list().Get(pos) }

// ID is as [List.ID].
func (l *MovableList[T]) ID(pos int) (id Dot, ok bool) { return l.list().ID(pos) }

// Index is as [List.Index].
func (l *MovableList[T]) Index(id Dot) (pos int, ok bool) { return l.list().Index(id) }

// All is as [List.All].
func (l *MovableList[T]) All() iter.Seq2[Dot, T] { return l.list().All() }

// Values is as [List.Values].
func (l *MovableList[T]) Values() []T { return l.list().Values() }

// Splice is as [List.Splice].
func (l *MovableList[T]) Splice(m *Minter, pos, remove int, insert ...T) (*MovableList[T], error) {
	return movableResult(l.list().Splice(m, pos, remove, insert...))
}

// Prepare is as [List.Prepare].
func (l *MovableList[T]) Prepare(m *Minter, pos, remove int, insert ...T) (*MovableList[T], error) {
	return movableResult(l.list().Prepare(m, pos, remove, insert...))
}

// Inserted is as [List.Inserted].
func (l *MovableList[T]) Inserted() []T { return l.list().Inserted() }

// Removed is as [List.Removed].
func (l *MovableList[T]) Removed(delta *MovableList[T]) []T { return l.list().Removed(delta.list()) }

// Join is as [List.Join].
func (l *MovableList[T]) Join(delta *MovableList[T]) *MovableList[T] {
	return movableOf(l.list().Join(delta.list()))
}

// JoinTrace is as [List.JoinTrace].
func (l *MovableList[T]) JoinTrace(delta *MovableList[T], each func(ListChange[T])) (novelty *MovableList[T]) {
	return movableOf(l.list().JoinTrace(delta.list(), each))
}

// Changes is as [List.Changes].
func (l *MovableList[T]) Changes(to *MovableList[T]) []ListChange[T] {
	return l.list().Changes(to.list())
}

// String is as [List.String].
func (l *MovableList[T]) String() string { return l.list().String() }

// MarshalJSON is as [List.MarshalJSON].
func (l *MovableList[T]) MarshalJSON() ([]byte, error) { return l.list().MarshalJSON() }

func (l *MovableList[T]) hides() bool { return l.list().hides() }

// IDs is as [List.IDs].
func (l *MovableList[T]) IDs(pos, n int) []Run { return l.list().IDs(pos, n) }

// Cursor is as [List.Cursor].
func (l *MovableList[T]) Cursor(pos int) Cursor { return l.list().Cursor(pos) }

// CursorBefore is as [List.CursorBefore].
func (l *MovableList[T]) CursorBefore(pos int) Cursor { return l.list().CursorBefore(pos) }

// Position is as [List.Position].
func (l *MovableList[T]) Position(c Cursor) (pos int, ok bool) { return l.list().Position(c) }

// LessOrEqual is as [List.LessOrEqual].
func (l *MovableList[T]) LessOrEqual(o *MovableList[T]) bool { return l.list().LessOrEqual(o.list()) }

// Equal is as [List.Equal].
func (l *MovableList[T]) Equal(o *MovableList[T]) bool { return l.list().Equal(o.list()) }

// Clone is as [List.Clone].
func (l *MovableList[T]) Clone() *MovableList[T] { return movableOf(l.list().Clone()) }

// IsEmpty is as [List.IsEmpty].
func (l *MovableList[T]) IsEmpty() bool { return l.list().IsEmpty() }

// Size is as [List.Size].
func (l *MovableList[T]) Size() int { return l.list().Size() }

// Hash is as [List.Hash].
func (l *MovableList[T]) Hash() uint64 { return l.list().Hash() }

// Digest is as [List.Digest].
func (l *MovableList[T]) Digest() []byte { return l.list().Digest() }

// Since is as [List.Since].
func (l *MovableList[T]) Since(digest []byte) (*MovableList[T], error) {
	return movableResult(l.list().Since(digest))
}

// Parts is as [List.Parts].
func (l *MovableList[T]) Parts() []*MovableList[T] {
	return convert(l.list().Parts(), movableOf[T])
}

// Effect is as [List.Effect].
func (l *MovableList[T]) Effect(m *Minter, own *MovableList[T]) (*MovableList[T], error) {
	return movableResult(l.list().Effect(m, own.list()))
}

// Signed is as [List.Signed].
func (l *MovableList[T]) Signed(s Signature) *MovableList[T] { return movableOf(l.list().Signed(s)) }

func (l *MovableList[T]) admit(state *MovableList[T], a *Admission) { l.list().admit(state.list(), a) }

func (l *MovableList[T]) divide(n func() int) iter.Seq[*MovableList[T]] {
	return func(yield func(*MovableList[T]) bool) {
		l.core().divide(n, func(piece items) bool { return yield(movableOf(l.list().with(piece))) })
	}
}

// Append is as [List.Append].
func (l *MovableList[T]) Append(b []byte) []byte { return l.list().Append(b) }

// Shape is as [List.Shape].
func (l *MovableList[T]) Shape() Shape[T] { return l.list().Shape() }
