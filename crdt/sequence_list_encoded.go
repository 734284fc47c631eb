package crdt

import (
	"iter"
	"slices"
)

// List and MovableList encode their elements, and call the methods here. Most of the methods delegate to a sequence of listItem
// (sequence.go). The editing methods collect a delta in an editBuilder (sequence_edit.go), whose finish gives the insertions their
// ids.
//
// An id holds either a value or a move (sequence_list_item.go). An element keeps the id under which it was inserted, and is
// visible at the live move with the greatest id, if it has one. In a stored item, element is zero unless the item is a move. In
// the items that visibleItems yields, element is always the element's id. To delete or move an element, an edit also deletes its
// earlier moves (deleteMoves).

// items is a list of encoded elements. It is the part of a [List] that is not generic, and so is compiled once.
type items struct {
	s any // a *sequence[listItem], or nil for no list. It is untyped, so that other packages do not compile sequence again
}

func itemsOf(s *sequence[listItem]) items {
	if s == nil {
		return items{}
	}
	return items{s}
}

// sequenceIn returns the sequence for reading. It is not inlined, for the same reason as charsIn.
//
//go:noinline
func sequenceIn(x items) *sequence[listItem] {
	if x.s == nil {
		return &sequence[listItem]{}
	}
	return x.s.(*sequence[listItem])
}

// mutableSequence returns the sequence for modification, and creates it if necessary.
func mutableSequence(x *items) *sequence[listItem] {
	s := sequenceIn(*x)
	if x.s == nil {
		x.s = s
	}
	return s
}

// valueItems returns the items for inserting some encoded values.
func valueItems(values []string) []listItem {
	return convert(values, func(v string) listItem { return listItem{value: v} })
}

// visibleItems yields the items that readers see at n positions, starting at pos.
func visibleItems(s *sequence[listItem], pos, n int) iter.Seq[listItem] {
	return func(yield func(listItem) bool) {
		var buffer []listItem
		s.positionIndex().each(pos, n, func(r Run) bool {
			buffer = s.read(buffer[:0], r)
			return !slices.ContainsFunc(buffer, func(i listItem) bool { return !yield(i) })
		})
	}
}

// The following methods correspond to those of List.

// size is marked noinline, because it is short enough to be inlined despite its call of sequenceIn.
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
func (x items) parts() []items     { return slices.Collect(convertSeq(sequenceIn(x).parts(1), itemsOf)) }
func (x *items) apply(delta items) { mutableSequence(x).apply(sequenceIn(delta)) }

func (x items) at(pos int) (id Dot, value string, ok bool) {
	for i := range visibleItems(sequenceIn(x), pos, 1) {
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
		id = w.visibleAt
	}

	return o.position(Cursor{id, true})
}

func (x items) all(yield func(id Dot, value string) bool) {
	visibleItems(sequenceIn(x), 0, x.len())(func(i listItem) bool { return yield(i.element, i.value) })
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

// moved returns the values of the elements for which a delta adds or deletes a move. It leaves out the elements that the delta
// deletes.
func (x items) moved(delta items) []string {
	s, d := sequenceIn(x), sequenceIn(delta)
	var ids []Dot

	// d has the items that the delta inserts, and its inverse has the items that the delta deletes.
	for _, changed := range []*sequence[listItem]{d, s.inverse(d)} {
		for _, i := range changed.contents {
			ids = append(ids, i.element)
		}
	}

	moved := contextOf(ids)
	return x.valuesOf(moved.minus(d.dead.ids()).runs)
}

func (x items) hasUndecodable() bool {
	for _, i := range sequenceIn(x).contents {
		if i.undecodable {
			return true
		}
	}

	return false
}

func (x items) shape() Shape[string] {
	var contents []Content[string]
	for d, i := range sequenceIn(x).contents {
		if !i.undecodable {
			contents = append(contents, Content[string]{d, i.value, i.element})
		}
	}

	return shapeWith(sequenceIn(x), contents)
}

func (x items) summarize(draft items) Reach {
	return sequenceIn(x).summarize(sequenceIn(draft), func(i listItem) bool { return i.undecodable })
}

// prepare returns the delta of a splice. It fails with encodeErr, the error from encoding the inserted values, if that is not
// nil.
func (x items) prepare(m *Minter, pos, remove int, insert []string, encodeErr error) (items, error) {
	e := sequenceIn(x).edit()
	e.fail(encodeErr)
	e.splice(pos, remove, valueItems(insert))

	// splice has deleted the visible ids. For a moved element, the visible id is a move, so delete the element's own id and its
	// other moves too.
	for i := range visibleItems(e.state, pos, remove) {
		e.delta.markDead(i.element.run())
		e.deleteMoves(i.element)
	}

	delta, err := e.finish(m)
	return itemsOf(delta), err
}

func (x items) prepareMove(m *Minter, from, to int) (items, error) {
	if e := sequenceIn(x).edit(); !e.checkRange(from, 1) || !e.checkRange(to, 1) || from == to {
		return items{}, e.err
	}

	id, _, _ := x.at(from)
	move := ListEdit[string]{At: x.cursor(to+boolInt(to > from), false), Move: []Dot{id}} // positions still include the element being moved
	return x.prepareEdits(m, []itemEdit{{ListEdit: move}})
}

// itemEdit is an edit, together with any error from encoding the values that it inserts.
type itemEdit struct {
	ListEdit[string]
	encodeErr error
}

func (x items) prepareEdits(m *Minter, edits []itemEdit) (items, error) {
	e := sequenceIn(x).edit()

	// detach deletes the earlier moves of an element that is about to be moved or deleted. It returns false if the element is
	// deleted already, or the edit has failed.
	detach := func(id Dot) bool {
		if i, live := elementAt(&e.state.live, id); !live {
			e.checkKnown(id.run())
		} else if !i.element.IsZero() {
			e.fail(badEdit("%v is a place, not an element: pass what ID or All returns", id))
		}

		if e.err != nil || e.state.dead.at(id) != nil {
			return false
		}

		e.deleteMoves(id)
		return true
	}

	for _, edit := range edits {
		inserted := valueItems(edit.Insert)
		e.fail(edit.encodeErr)

		for _, id := range edit.Move {
			if detach(id) {
				inserted = append(inserted, listItem{element: id})
			}
		}

		e.insert(edit.At, inserted)
		for _, id := range edit.Delete {
			if detach(id) {
				e.delta.markDead(id.run())
			}
		}
	}

	delta, err := e.finish(m)
	return itemsOf(delta), err
}

// join joins a delta and returns the part of it that was new. It also returns the changes if withChanges is set.
func (x *items) join(delta items, withChanges bool) (novelty items, changes []ListChange[string]) {
	if !withChanges {
		return itemsOf(mutableSequence(x).join(sequenceIn(delta), nil)), nil
	}

	var log changeLog[listItem]
	novelty = itemsOf(mutableSequence(x).join(sequenceIn(delta), &log))
	return novelty, convert(log, itemChange)
}

func (x items) changes(target items) []ListChange[string] {
	return convert(sequenceIn(x).changes(sequenceIn(target)), itemChange)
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
	missing, err := sequenceIn(x).since(digest)
	return itemsOf(missing), err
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
	sequenceIn(x).divide(n)(func(partial *sequence[listItem]) bool { return yield(itemsOf(partial)) })
}

func (x items) revert(m *Minter, step items, others []items) (items, error) {
	delta, renamed, err := sequenceIn(x).revert(m, sequenceIn(step))
	if renamed.n > 0 {
		followMoves(delta, &renamed)
		for _, other := range others {
			sequenceIn(other).followRenames(&renamed)
			followMoves(sequenceIn(other), &renamed)
		}
	}

	return itemsOf(delta), err
}

// followMoves makes the moves in s refer to the new ids of elements that an undo has restored. It changes items in place, so s
// must have no positionIndex and no hashTree yet.
func followMoves(s *sequence[listItem], renamed *spans[Dot]) {
	for d, i := range s.contents {
		if old := renamed.at(i.element); old != nil {
			elementsOf(s.live.at(d), d.run())[0] = listItem{element: renamedID(old, i.element)}
		}
	}
}
