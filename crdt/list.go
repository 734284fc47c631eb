package crdt

import (
	"fmt"
	"iter"
	"slices"
)

// List is a sequence of values that several writers edit at once. It merges as a [Text] does, and costs the same. Use a
// [MovableList] if elements change their order: two writers who delete an element and insert it elsewhere leave it twice.
//
// A list holds its elements encoded, so every read returns a copy. An element that this build cannot decode is kept and passed
// on, but has no position; see [Codec].
type List[T any] struct {
	s     *sequence[listItem] // may be nil
	codec Codec[T]
}

// ListEdit is an edit that names elements by their ids, so it still fits after others have edited.
type ListEdit[T any] struct {
	// At is where Insert goes, and behind that Move.
	At     Cursor
	Insert []T
	// Move and Delete are ids of elements. Those that are deleted already are skipped. Only a MovableList can move.
	Move, Delete []Dot
}

// ListChange is a change that has happened at a position. It either removes or inserts. A move is one of each.
type ListChange[T any] struct {
	Pos             int
	Removed, Insert []T
	// IDs are those of the removed or inserted elements.
	IDs []Dot
}

// NewList returns an empty list.
func NewList[T any](codec Codec[T]) *List[T] { return &List[T]{codec: codec} }

// core returns the sequence for reading, also of nil.
func (l *List[T]) core() *sequence[listItem] {
	if l == nil || l.s == nil {
		return &sequence[listItem]{}
	}
	return l.s
}

// own returns the sequence for a change.
func (l *List[T]) own() *sequence[listItem] {
	l.s = l.core()
	return l.s
}

func (l *List[T]) elements() (none Codec[T]) {
	if l == nil {
		return none
	}
	return l.codec
}

// with returns a list of the same type, or nil for nil.
func (l *List[T]) with(s *sequence[listItem]) *List[T] {
	if s == nil {
		return nil
	}
	return &List[T]{s, l.elements()}
}

func (l *List[T]) value(i listItem) T {
	v, _ := l.codec.Decode([]byte(i.value)) // it has been decoded before
	return v
}

// items encodes values. It refuses one that other replicas could not read.
func (l *List[T]) items(values ...T) ([]listItem, error) {
	items := make([]listItem, len(values))
	var b []byte
	for n, v := range values {
		mustHave(l.elements())
		b = l.codec.Append(b[:0], v)
		if _, err := l.codec.Decode(b); err != nil {
			return nil, badEdit("an element cannot be read back (%v): insert another value", err)
		}
		items[n].value = string(b)
	}
	return items, nil
}

// shownItems yields what readers see at n positions from pos on.
func shownItems(s *sequence[listItem], pos, n int) iter.Seq[listItem] {
	return func(yield func(listItem) bool) {
		var items []listItem
		s.outline().each(pos, n, func(r Run) bool {
			items = s.read(items[:0], r)
			return !slices.ContainsFunc(items, func(i listItem) bool { return !yield(i) })
		})
	}
}

// Len returns the number of elements.
func (l *List[T]) Len() int { return l.core().outline().len() }

// Get returns the element at a position, or false if there is none.
func (l *List[T]) Get(pos int) (v T, ok bool) {
	for i := range shownItems(l.core(), pos, 1) {
		v, ok = l.value(i), true
	}
	return v, ok
}

// ID returns the id of the element at a position, or false if there is none.
func (l *List[T]) ID(pos int) (id Dot, ok bool) {
	for i := range shownItems(l.core(), pos, 1) {
		id, ok = i.element, true
	}
	return id, ok
}

// Index returns the position of the element with an id, or false if it is not in the list.
func (l *List[T]) Index(id Dot) (pos int, ok bool) {
	if !readableAt(&l.core().live, id) {
		return 0, false
	}
	o := l.core().outline()
	if w := o.moved[id]; w != nil {
		id = w.shown
	}
	return o.position(Cursor{id, true})
}

// All yields the elements in order, with their ids. Do not change the list meanwhile.
func (l *List[T]) All() iter.Seq2[Dot, T] {
	return func(yield func(Dot, T) bool) {
		for i := range shownItems(l.core(), 0, l.Len()) {
			if !yield(i.element, l.value(i)) {
				return
			}
		}
	}
}

// Values returns the elements in order.
func (l *List[T]) Values() []T {
	return slices.Collect(converted(shownItems(l.core(), 0, l.Len()), l.value))
}

// Splice deletes remove elements at pos, inserts others there, and returns the delta. Each inserted element takes one dot of
// m. Errors: *BadEdit, and *DotReused if the list has one of these dots.
func (l *List[T]) Splice(m *Minter, pos, remove int, insert ...T) (*List[T], error) {
	return l.applied(l.Prepare(m, pos, remove, insert...))
}

func (l *List[T]) applied(delta *List[T], err error) (*List[T], error) {
	l.own().apply(delta.core())
	return delta, err
}

// Prepare returns the delta of Splice, and does not change the list.
func (l *List[T]) Prepare(m *Minter, pos, remove int, insert ...T) (*List[T], error) {
	e := l.core().edit()
	items, err := l.items(insert...)
	e.fail(err)
	e.splice(pos, remove, items)
	for i := range shownItems(e.state, pos, remove) {
		e.delta.kill(i.element.run())
		e.forgetMoves(i.element)
	}
	delta, err := e.finish(m)
	return l.with(delta), err
}

// PrepareEdits is Prepare for edits that were made against an earlier state. The list must have the ids that they name.
func (l *List[T]) PrepareEdits(m *Minter, edits ...ListEdit[T]) (*List[T], error) {
	if slices.ContainsFunc(edits, func(e ListEdit[T]) bool { return len(e.Move) > 0 }) {
		return nil, cannotMove()
	}
	return l.prepareEdits(m, edits)
}

func cannotMove() error { return badEdit("a List cannot move elements: use a MovableList") }

func (l *List[T]) prepareEdits(m *Minter, edits []ListEdit[T]) (*List[T], error) {
	e := l.core().edit()
	// leaves has an element leave its places. It is false if the element is deleted already.
	leaves := func(id Dot) bool {
		if i, live := elementAt(&e.state.live, id); !live {
			e.knows(id.run())
		} else if !i.element.IsZero() {
			e.fail(badEdit("%v is a place, not an element: pass what ID or All returns", id))
		}
		if e.err != nil || e.state.dead.at(id) != nil {
			return false
		}
		e.forgetMoves(id)
		return true
	}
	for _, edit := range edits {
		items, err := l.items(edit.Insert...)
		e.fail(err)
		for _, id := range edit.Move {
			if leaves(id) {
				items = append(items, listItem{element: id})
			}
		}
		e.insert(edit.At, items)
		for _, id := range edit.Delete {
			if leaves(id) {
				e.delta.kill(id.run())
			}
		}
	}
	delta, err := e.finish(m)
	return l.with(delta), err
}

// valuesOf returns the values that the list holds under these ids.
func (l *List[T]) valuesOf(ids []Run) (values []T) {
	for _, r := range ids {
		l.core().live.inside(r, func(part Run, chunk *span[[]listItem]) {
			for _, i := range elementsOf(chunk, part) {
				if i.readable() {
					values = append(values, l.value(i))
				}
			}
		})
	}
	return values
}

// Inserted returns the elements that a delta holds, in the order of [Text.Inserted]. Moves do not count.
func (l *List[T]) Inserted() []T { return l.valuesOf(l.core().inserted()) }

// Removed returns the elements of the list that a delta would delete.
func (l *List[T]) Removed(delta *List[T]) []T { return l.valuesOf(l.core().doomed(delta.core())) }

// Join implements Lattice.
func (l *List[T]) Join(delta *List[T]) *List[T] { return l.JoinTrace(delta, nil) }

// JoinTrace is a Join that reports what has changed, after the list has taken the delta. Each change refers to the result of
// those before it. each may be nil.
func (l *List[T]) JoinTrace(delta *List[T], each func(ListChange[T])) (novelty *List[T]) {
	if l.codec = l.codec.or(delta.elements()); each == nil {
		return l.with(l.own().join(delta.core(), nil))
	}
	var log changeLog[listItem]
	novelty = l.with(l.own().join(delta.core(), &log))
	for _, c := range log {
		each(l.change(c))
	}
	return novelty
}

// Changes returns what turns the list into any other state, as JoinTrace reports it. It costs O(n log n).
func (l *List[T]) Changes(to *List[T]) []ListChange[T] {
	either := NewList(l.elements().or(to.elements()))
	return slices.Collect(converted(slices.Values(l.core().changes(to.core())), either.change))
}

func (l *List[T]) change(c loggedChange[listItem]) ListChange[T] {
	out := ListChange[T]{Pos: c.at.pos}
	values := &out.Removed
	if c.inserts {
		values = &out.Insert
	}
	for _, i := range c.elements {
		*values, out.IDs = append(*values, l.value(i)), append(out.IDs, i.element)
	}
	return out
}

// String prints the elements, for logs.
func (l *List[T]) String() string { return fmt.Sprint(l.Values()) }

// MarshalJSON writes the elements as an array. It is for reading and cannot be decoded.
func (l *List[T]) MarshalJSON() ([]byte, error) { return marshalItems(slices.Values(l.Values())) }

func (l *List[T]) hides() bool {
	for _, i := range l.core().contents {
		if i.hidden {
			return true
		}
	}
	return false
}

// IDs returns the ids of the n elements from pos on, as far as there are any.
func (l *List[T]) IDs(pos, n int) []Run { return l.core().outline().ids(pos, n) }

// Cursor returns the cursor at pos that stays behind the element before it. It takes the nearest position that there is.
func (l *List[T]) Cursor(pos int) Cursor { return l.core().outline().cursor(pos, false) }

// CursorBefore returns the cursor at pos that stays before the element behind it.
func (l *List[T]) CursorBefore(pos int) Cursor { return l.core().outline().cursor(pos, true) }

// Position returns where a cursor is now, or false if its element has not arrived.
func (l *List[T]) Position(c Cursor) (pos int, ok bool) { return l.core().outline().position(c) }

// LessOrEqual implements Lattice.
func (l *List[T]) LessOrEqual(o *List[T]) bool { return l.core().lessOrEqual(o.core()) }

// Equal implements Lattice.
func (l *List[T]) Equal(o *List[T]) bool { return l.core().equal(o.core()) }

// Clone implements Lattice.
func (l *List[T]) Clone() *List[T] { return l.with(l.core().clone()) }

// IsEmpty implements Lattice. It is false after everything was deleted: use Len.
func (l *List[T]) IsEmpty() bool { return l == nil || l.core().isEmpty() }

// Size implements Lattice. It counts the elements that are not deleted, or the runs of ids if those are more.
func (l *List[T]) Size() int { return l.core().size() }

// Hash implements Lattice. The first call reads the state, and later ones what has changed.
func (l *List[T]) Hash() uint64 { return l.core().hash() }

// Digest implements Lattice. It has a few bytes for each writer, and for each run of deleted ids.
func (l *List[T]) Digest() []byte { return l.core().digest() }

// Since implements Lattice. The answer is exact. An id that was used twice takes a second exchange, of the whole state.
func (l *List[T]) Since(digest []byte) (*List[T], error) {
	lacking, err := l.core().since(digest)
	return l.with(lacking), err
}

// Parts implements Lattice. With over 4,096 parts, or long deleted runs, it returns larger pieces whose join is the state.
func (l *List[T]) Parts() []*List[T] { return slices.Collect(converted(l.core().parts(1), l.with)) }

// Effect implements Operation. The ids stay as their writer has made them; see [Pen].
func (l *List[T]) Effect(m *Minter, own *List[T]) (*List[T], error) {
	if l.IsEmpty() || visited(l, own, m) {
		return nil, nil
	}
	delta, err := l.core().effect(m)
	return l.with(delta), err
}

// Signed gives a delta the signature of its writer, and returns it; see [Pen].
func (l *List[T]) Signed(s Signature) *List[T] {
	if !l.IsEmpty() {
		l.core().signature = s
	}
	return l
}

func (l *List[T]) admit(state *List[T], a *Admission) { l.core().admit(state.core(), a) }

func (l *List[T]) divide(n func() int) iter.Seq[*List[T]] {
	return converted(l.core().divide(n), l.with)
}
