package crdt

import (
	"encoding/json"
	"fmt"
	"iter"
)

// List only encodes and decodes elements. The type items (sequence_list_encoded.go) does the work on their encodings, and wraps a sequence
// (sequence.go).

// List is a sequence of values that several writers edit at once. It merges as a [Text] does, and costs the same. Use a
// [MovableList] if elements change their order: two writers who delete an element and insert it elsewhere end up with two copies.
//
// A list holds its elements encoded, so every read returns a copy. An element that this build cannot decode is stored and
// forwarded, but has no position; see [Codec].
type List[T any] struct {
	items items
	codec Codec[T]
}

// ListEdit is an edit that refers to elements by their ids, so it remains valid after other writers have edited the list.
type ListEdit[T any] struct {
	// At is the position at which Insert is inserted. The elements of Move follow it.
	At     Cursor
	Insert []T
	// Move and Delete are ids of elements. Those that are deleted already are skipped. Only a MovableList can move.
	Move, Delete []Dot
}

// ListChange is a change that has been applied at a position. It either removes or inserts. A move is one of each.
type ListChange[T any] struct {
	Pos             int
	Removed, Insert []T
	// IDs are the ids of the removed or inserted elements.
	IDs []Dot
}

// NewList returns an empty list.
func NewList[T any](codec Codec[T]) *List[T] { return &List[T]{codec: codec} }

// AnyList is a *[List] or a *[MovableList] with elements of any type.
type AnyList interface{ core() items }

// ListAs returns a list that reads the elements of another list with its own codec, which must accept the same bytes. Nil gives
// an empty list. The two may share their state, so change neither while the other is in use. ListAs is for the code that
// implements variables, which does not know the element types. Applications do not need it.
func ListAs[T any](l AnyList, codec Codec[T]) *List[T] { return &List[T]{l.core(), codec} }

// core returns the items for reading. l may be nil.
func (l *List[T]) core() items {
	if l == nil {
		return items{}
	}
	return l.items
}

func (l *List[T]) elementCodec() (none Codec[T]) {
	if l == nil {
		return none
	}
	return l.codec
}

// withItems returns a list with l's codec and the given items, or nil if x holds no sequence.
func (l *List[T]) withItems(x items) *List[T] {
	if x.s == nil {
		return nil
	}
	return &List[T]{x, l.elementCodec()}
}

func listValue[T any](codec Codec[T], encoded string) T {
	v, _ := codec.Decode([]byte(encoded)) // cannot fail: the bytes have been decoded before
	return v
}

//go:noinline
func listValues[T any](codec Codec[T], encoded []string) (values []T) {
	for _, e := range encoded {
		values = append(values, listValue(codec, e))
	}
	return values
}

// listEncodings encodes values. It refuses a value that other replicas could not read.
//
//go:noinline
func listEncodings[T any](codec Codec[T], values ...T) ([]string, error) {
	encoded := make([]string, len(values))
	var b []byte
	for n, v := range values {
		mustHaveCodec(codec)
		b = codec.Append(b[:0], v)
		if _, err := codec.Decode(b); err != nil {
			return nil, badEdit("an element cannot be read back (%v): insert another value", err)
		}

		encoded[n] = string(b)
	}

	return encoded, nil
}

// Len returns the number of elements.
func (l *List[T]) Len() int { return l.core().len() }

// Get returns the element at a position, or false if there is none.
func (l *List[T]) Get(pos int) (v T, ok bool) {
	_, encoded, ok := l.core().at(pos)
	if ok {
		v = listValue(l.codec, encoded)
	}
	return v, ok
}

// ID returns the id of the element at a position, or false if there is none.
func (l *List[T]) ID(pos int) (id Dot, ok bool) {
	id, _, ok = l.core().at(pos)
	return id, ok
}

// Index returns the position of the element with an id, or false if it is not in the list.
func (l *List[T]) Index(id Dot) (pos int, ok bool) { return l.core().index(id) }

// All yields the elements in order, with their ids. Do not change the list during the iteration.
func (l *List[T]) All() iter.Seq2[Dot, T] {
	return func(yield func(Dot, T) bool) {
		l.core().all(func(id Dot, encoded string) bool { return yield(id, listValue(l.codec, encoded)) })
	}
}

// Values returns the elements in order.
func (l *List[T]) Values() []T { return listValues(l.elementCodec(), l.core().values()) }

// Splice deletes remove elements at pos, inserts others there, and returns the delta. Each inserted element takes one dot of
// m. Errors: *BadEdit, and *DotReused if the list has one of these dots.
func (l *List[T]) Splice(m *Minter, pos, remove int, insert ...T) (*List[T], error) {
	return l.applyDelta(l.Prepare(m, pos, remove, insert...))
}

func (l *List[T]) applyDelta(delta *List[T], err error) (*List[T], error) {
	l.items.apply(delta.core())
	return delta, err
}

// Prepare returns the delta of Splice, and does not change the list.
func (l *List[T]) Prepare(m *Minter, pos, remove int, insert ...T) (*List[T], error) {
	encoded, encodeErr := listEncodings(l.elementCodec(), insert...)
	delta, err := l.core().prepare(m, pos, remove, encoded, encodeErr)
	return l.withItems(delta), err
}

// PrepareEdits is Prepare for edits that were made against an earlier state. The list must have the ids that they refer to.
func (l *List[T]) PrepareEdits(m *Minter, edits ...ListEdit[T]) (*List[T], error) {
	for _, e := range edits {
		if len(e.Move) > 0 {
			return nil, cannotMove()
		}
	}

	return l.prepareEdits(m, edits)
}

func cannotMove() error { return badEdit("a List cannot move elements: use a MovableList") }

func (l *List[T]) prepareEdits(m *Minter, edits []ListEdit[T]) (*List[T], error) {
	encoded := make([]itemEdit, len(edits))
	for i, e := range edits {
		values, encodeErr := listEncodings(l.elementCodec(), e.Insert...)
		encoded[i] = itemEdit{ListEdit[string]{e.At, values, e.Move, e.Delete}, encodeErr}
	}

	delta, err := l.core().prepareEdits(m, encoded)
	return l.withItems(delta), err
}

// Inserted returns the elements that a delta holds, in the order of [Text.Inserted]. Moves do not count.
func (l *List[T]) Inserted() []T { return listValues(l.elementCodec(), l.core().inserted()) }

// Removed returns the elements of the list that a delta would delete.
func (l *List[T]) Removed(delta *List[T]) []T {
	return listValues(l.elementCodec(), l.core().removed(delta.core()))
}

// Join implements Lattice.
func (l *List[T]) Join(delta *List[T]) *List[T] { return l.JoinTrace(delta, nil) }

// JoinTrace is like Join, but also reports what has changed, after the list has joined the delta. Each change refers to the
// result of those before it. onChange may be nil.
func (l *List[T]) JoinTrace(delta *List[T], onChange func(ListChange[T])) (novelty *List[T]) {
	l.codec = codecOr(l.codec, delta.elementCodec())
	newItems, changes := l.items.join(delta.core(), onChange != nil)
	for _, c := range changes {
		onChange(listChange(l.codec, c))
	}

	return l.withItems(newItems)
}

// Changes returns the changes that turn the list into any other state, in the form that JoinTrace reports. It costs O(n log n).
func (l *List[T]) Changes(target *List[T]) []ListChange[T] {
	var changes []ListChange[T]
	for _, c := range l.core().changes(target.core()) {
		changes = append(changes, listChange(codecOr(l.elementCodec(), target.elementCodec()), c))
	}
	return changes
}

func listChange[T any](codec Codec[T], c ListChange[string]) ListChange[T] {
	return ListChange[T]{c.Pos, listValues(codec, c.Removed), listValues(codec, c.Insert), c.IDs}
}

// String prints the elements, for logs.
func (l *List[T]) String() string { return fmt.Sprint(l.Values()) }

// MarshalJSON writes the elements as an array. The output is for display only, and cannot be decoded.
func (l *List[T]) MarshalJSON() ([]byte, error) {
	return json.Marshal(append([]T{}, l.Values()...))
}

func (l *List[T]) hasUndecodable() bool { return l.core().hasUndecodable() }

// IDs returns the ids of up to n elements, starting at pos.
func (l *List[T]) IDs(pos, n int) []Run { return l.core().ids(pos, n) }

// Cursor returns a cursor at pos that stays attached to the preceding element. pos is clamped to the valid range.
func (l *List[T]) Cursor(pos int) Cursor { return l.core().cursor(pos, false) }

// CursorBefore returns a cursor at pos that stays attached to the following element.
func (l *List[T]) CursorBefore(pos int) Cursor { return l.core().cursor(pos, true) }

// Position returns where a cursor is now, or false if its element has not arrived.
func (l *List[T]) Position(c Cursor) (pos int, ok bool) { return l.core().position(c) }

// LessOrEqual implements Lattice.
func (l *List[T]) LessOrEqual(o *List[T]) bool { return l.core().lessOrEqual(o.core()) }

// Equal implements Lattice.
func (l *List[T]) Equal(o *List[T]) bool { return l.core().equal(o.core()) }

// Clone implements Lattice.
func (l *List[T]) Clone() *List[T] { return l.withItems(l.core().clone()) }

// IsEmpty implements Lattice. It is false after everything was deleted: use Len.
func (l *List[T]) IsEmpty() bool { return l.core().isEmpty() }

// Size implements Lattice. It counts the elements that are not deleted, or the runs of ids if those are more.
func (l *List[T]) Size() int { return l.core().size() }

// Hash implements Lattice. The first call reads the whole state, and later calls read only what has changed.
func (l *List[T]) Hash() uint64 { return l.core().hash() }

// Digest implements Lattice. It has a few bytes for each writer, and for each run of deleted ids.
func (l *List[T]) Digest() []byte { return l.core().digest() }

// Since implements Lattice. The returned delta is minimal. If a writer has used an id twice, repair takes a second digest, whose
// answer is the whole state.
func (l *List[T]) Since(digest []byte) (*List[T], error) {
	missing, err := l.core().since(digest)
	return l.withItems(missing), err
}

// Parts implements Lattice. With over 4,096 parts, or long deleted runs, it returns larger deltas whose join is the state.
func (l *List[T]) Parts() []*List[T] {
	var parts []*List[T]
	for _, part := range l.core().parts() {
		parts = append(parts, l.withItems(part))
	}
	return parts
}

// Effect implements Operation. The ids stay as their writer assigned them; see [Pen].
func (l *List[T]) Effect(m *Minter, replicaState *List[T]) (*List[T], error) {
	if l.IsEmpty() || admitOnly(l, replicaState, m) {
		return nil, nil
	}
	delta, err := l.core().effect(m)
	return l.withItems(delta), err
}

// Signed gives a delta the signature of its writer, and returns it; see [Pen].
func (l *List[T]) Signed(s Signature) *List[T] {
	l.core().sign(s)
	return l
}

func (l *List[T]) admit(state *List[T], a *Admission) { l.core().admit(state.core(), a) }

func (l *List[T]) divide(n func() int) iter.Seq[*List[T]] {
	return func(yield func(*List[T]) bool) {
		l.core().divide(n, func(partial items) bool { return yield(l.withItems(partial)) })
	}
}
