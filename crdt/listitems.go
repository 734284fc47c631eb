package crdt

import (
	"iter"
	"slices"
)

// List and MovableList encode their elements, and call the methods here. Most of these pass the call on to a sequence of
// listItem (sequence.go). Those that edit collect a delta in an editBuilder (sequenceedit.go), whose finish gives the
// insertions their ids.
//
// An id holds either a value or a move (listitem.go). An element keeps the id under which it was inserted, and shows at its
// greatest live move if it has one. In a stored item, element is zero unless the item is a move. In what shownItems yields,
// element is always the element's id. To delete or move an element, an edit also deletes its earlier moves (forgetMoves).

// items is a list of encoded elements. It is the part of a [List] that is not generic, and so is compiled once.
type items struct {
	s any // a *sequence[listItem], or nil for no list. It has no type, so that other packages do not compile sequence again
}

func itemsOf(s *sequence[listItem]) items {
	if s == nil {
		return items{}
	}
	return items{s}
}

// sequenceIn returns the sequence for reading. It is not inlined, for the reason of charsIn.
//
//go:noinline
func sequenceIn(x items) *sequence[listItem] {
	if x.s == nil {
		return &sequence[listItem]{}
	}
	return x.s.(*sequence[listItem])
}

// ownSequence returns the sequence for a change.
func ownSequence(x *items) *sequence[listItem] {
	s := sequenceIn(*x)
	if x.s == nil {
		x.s = s
	}
	return s
}

// placed returns the items for inserting some encoded values.
func placed(values []string) []listItem {
	return convert(values, func(v string) listItem { return listItem{value: v} })
}

// shownItems yields what readers see at n positions from pos on.
func shownItems(s *sequence[listItem], pos, n int) iter.Seq[listItem] {
	return func(yield func(listItem) bool) {
		var read []listItem
		s.positionIndex().each(pos, n, func(r Run) bool {
			read = s.read(read[:0], r)
			return !slices.ContainsFunc(read, func(i listItem) bool { return !yield(i) })
		})
	}
}

// The methods are those of List.

// size is short enough to be inlined despite its call of sequenceIn.
//
//go:noinline
func (x items) size() int { return sequenceIn(x).size() }

func (x items) len() int             { return sequenceIn(x).positionIndex().len() }
func (x items) ids(pos, n int) []Run { return sequenceIn(x).positionIndex().ids(pos, n) }
func (x items) cursor(pos int, before bool) Cursor {
	return sequenceIn(x).positionIndex().cursor(pos, before)
}
func (x items) position(c Cursor) (int, bool)   { return sequenceIn(x).positionIndex().position(c) }
func (x items) lessOrEqual(o items) bool        { return sequenceIn(x).lessOrEqual(sequenceIn(o)) }
func (x items) equal(o items) bool              { return sequenceIn(x).equal(sequenceIn(o)) }
func (x items) clone() items                    { return itemsOf(sequenceIn(x).clone()) }
func (x items) isEmpty() bool                   { return x.s == nil || sequenceIn(x).isEmpty() }
func (x items) hash() uint64                    { return sequenceIn(x).hash() }
func (x items) digest() []byte                  { return sequenceIn(x).digest() }
func (x items) admit(state items, a *Admission) { sequenceIn(x).admit(sequenceIn(state), a) }
func (x items) inverse(delta items) items       { return itemsOf(sequenceIn(x).inverse(sequenceIn(delta))) }
func (x items) inserted() []string              { return x.valuesOf(sequenceIn(x).inserted()) }
func (x items) removed(delta items) []string {
	return x.valuesOf(sequenceIn(x).deletedBy(sequenceIn(delta)))
}
func (x items) parts() []items     { return slices.Collect(converted(sequenceIn(x).parts(1), itemsOf)) }
func (x *items) apply(delta items) { ownSequence(x).apply(sequenceIn(delta)) }

func (x items) at(pos int) (id Dot, value string, ok bool) {
	for i := range shownItems(sequenceIn(x), pos, 1) {
		id = i.element
		value = i.value
		ok = true
	}

	return id, value, ok
}

func (x items) index(id Dot) (pos int, ok bool) {
	s := sequenceIn(x)
	if !readableAt(&s.live, id) {
		return 0, false
	}

	o := s.positionIndex()
	if w := o.moved[id]; w != nil {
		id = w.shown
	}

	return o.position(Cursor{id, true})
}

func (x items) all(yield func(id Dot, value string) bool) {
	shownItems(sequenceIn(x), 0, x.len())(func(i listItem) bool { return yield(i.element, i.value) })
}

func (x items) values() []string {
	values := make([]string, 0, x.len())
	for _, v := range x.all {
		values = append(values, v)
	}
	return values
}

// valuesOf returns the values that the list holds under these ids.
func (x items) valuesOf(ids []Run) (values []string) {
	for _, r := range ids {
		sequenceIn(x).live.inside(r, func(part Run, chunk *span[[]listItem]) {
			for _, i := range elementsOf(chunk, part) {
				if i.readable() {
					values = append(values, i.value)
				}
			}
		})
	}

	return values
}

// moved returns the values of the elements for which a delta adds or deletes a move. It leaves out those that the delta
// deletes.
func (x items) moved(delta items) []string {
	s, d := sequenceIn(x), sequenceIn(delta)
	var ids []Dot

	// d has the items that the delta inserts, and its inverse those that the delta deletes.
	for _, places := range []*sequence[listItem]{d, s.inverse(d)} {
		for _, i := range places.contents {
			ids = append(ids, i.element)
		}
	}

	moved := contextOf(ids)
	return x.valuesOf(moved.minus(d.dead.ids()).runs)
}

func (x items) hides() bool {
	for _, i := range sequenceIn(x).contents {
		if i.hidden {
			return true
		}
	}

	return false
}

func (x items) shape() Shape[string] {
	var contents []Content[string]
	for d, i := range sequenceIn(x).contents {
		if !i.hidden {
			contents = append(contents, Content[string]{d, i.value, i.element})
		}
	}

	return shapeWith(sequenceIn(x), contents)
}

func (x items) reach(draft items) Reach {
	return sequenceIn(x).reach(sequenceIn(draft), func(i listItem) bool { return i.hidden })
}

// prepare fails with bad, if that is set: it is the error of encoding what is inserted.
func (x items) prepare(m *Minter, pos, remove int, insert []string, bad error) (items, error) {
	e := sequenceIn(x).edit()
	e.fail(bad)
	e.splice(pos, remove, placed(insert))

	// splice has deleted the shown ids. For a moved element that is a move, so delete its own id and its other moves too.
	for i := range shownItems(e.state, pos, remove) {
		e.delta.kill(i.element.run())
		e.forgetMoves(i.element)
	}

	delta, err := e.finish(m)
	return itemsOf(delta), err
}

func (x items) prepareMove(m *Minter, from, to int) (items, error) {
	if e := sequenceIn(x).edit(); !e.spans(from, 1) || !e.spans(to, 1) || from == to {
		return items{}, e.err
	}

	id, _, _ := x.at(from)
	move := ListEdit[string]{At: x.cursor(to+boolInt(to > from), false), Move: []Dot{id}} // positions still count the element
	return x.prepareEdits(m, []itemEdit{{ListEdit: move}})
}

// itemEdit is an edit, with the error of encoding what it inserts.
type itemEdit struct {
	ListEdit[string]
	bad error
}

func (x items) prepareEdits(m *Minter, edits []itemEdit) (items, error) {
	e := sequenceIn(x).edit()

	// leaves deletes the earlier moves of an element that is about to be moved or deleted. It returns false if the element
	// is deleted already, or the edit has failed.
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
		inserted := placed(edit.Insert)
		e.fail(edit.bad)

		for _, id := range edit.Move {
			if leaves(id) {
				inserted = append(inserted, listItem{element: id})
			}
		}

		e.insert(edit.At, inserted)
		for _, id := range edit.Delete {
			if leaves(id) {
				e.delta.kill(id.run())
			}
		}
	}

	delta, err := e.finish(m)
	return itemsOf(delta), err
}

// join returns the changes only if it is asked to trace them.
func (x *items) join(delta items, trace bool) (novelty items, changes []ListChange[string]) {
	if !trace {
		return itemsOf(ownSequence(x).join(sequenceIn(delta), nil)), nil
	}

	var log changeLog[listItem]
	novelty = itemsOf(ownSequence(x).join(sequenceIn(delta), &log))
	return novelty, convert(log, itemChange)
}

func (x items) changes(to items) []ListChange[string] {
	return convert(sequenceIn(x).changes(sequenceIn(to)), itemChange)
}

func itemChange(c loggedChange[listItem]) ListChange[string] {
	out := ListChange[string]{Pos: c.at.pos}
	values := &out.Removed
	if c.inserts {
		values = &out.Insert
	}

	for _, i := range c.elements {
		*values, out.IDs = append(*values, i.value), append(out.IDs, i.element)
	}

	return out
}

func (x items) since(digest []byte) (items, error) {
	lacking, err := sequenceIn(x).since(digest)
	return itemsOf(lacking), err
}

func (x items) effect(m *Minter) (items, error) {
	delta, err := sequenceIn(x).effect(m)
	return itemsOf(delta), err
}

func (x items) sign(s Signature) {
	if !x.isEmpty() {
		sequenceIn(x).signature = s
	}
}

func (x items) divide(n func() int, yield func(items) bool) {
	sequenceIn(x).divide(n)(func(piece *sequence[listItem]) bool { return yield(itemsOf(piece)) })
}

func (x items) revert(m *Minter, step items, others []items) (items, error) {
	delta, renamed, err := sequenceIn(x).revert(m, sequenceIn(step))
	if renamed.n > 0 {
		followMoves(delta, &renamed)
		for _, other := range others {
			sequenceIn(other).follow(&renamed)
			followMoves(sequenceIn(other), &renamed)
		}
	}

	return itemsOf(delta), err
}

// followMoves makes the moves in s name the new ids of elements that an undo has restored. It changes items in place, so s
// must have no positionIndex and no hashTree yet.
func followMoves(s *sequence[listItem], renamed *spans[Dot]) {
	for d, i := range s.contents {
		if old := renamed.at(i.element); old != nil {
			elementsOf(s.live.at(d), d.run())[0] = listItem{element: renamedID(old, i.element)}
		}
	}
}
