package crdt

import (
	"cmp"
	"slices"
)

// A delta of a sequence lacks the elements that it deletes, and a deleted id is never restored. So undo has three stages:
//
//   - Record calls inverse before the state joins the delta. The result is an undo step: the elements that are about to be
//     deleted, and the ids that are about to be inserted.
//   - Undo calls revert, which turns the step into a new edit. The edit deletes those ids, and inserts those elements under new
//     ids.
//   - The other steps may still refer to the old ids. followRenames gives them the new ids.
//
// Lists do the same through the type items (sequence_list_encoded.go). In a list, a move is an id too, so reverting a move deletes its id,
// and restores the previous move.

// Sequence is implemented by *[Text], *[List] and *[MovableList].
type Sequence[L any] interface {
	Lattice[L]
	// inverse returns the step that undoes a delta which the receiver has not joined yet.
	inverse(delta L) (step L)
	// revert returns the delta of a step, or nil. It updates the other steps with the new ids of the elements that it restores.
	revert(m *Minter, step L, others []L) (delta L, err error)
}

// History undoes the changes of one writer to a text or a list, and leaves the changes of other writers alone. An undo is a new
// change: it deletes what the writer has inserted, and inserts again what the writer has deleted, under new ids. A move is undone
// unless somebody has moved the element since.
//
// A History holds deleted text, in memory only. Its zero value is ready for use. It is not safe for concurrent use.
//
// Record must see the state before the change. So in the Mutate of a variable, use Prepare and not Splice:
//
//	delta, err := list.Prepare(as, 0, 1)
//	history.Record(list, delta, false) // a later Mutate returns history.Undo(list, as)
//	return delta, err
type History[L Sequence[L]] struct {
	// Limit is how many steps can be undone. 0 means 1,000.
	Limit int

	// A step is a sequence without placements (positions in the tree; see sequence.go): its dead ids are to be deleted, and its live
	// elements are to be restored. So the join of two steps undoes both.
	undo, redo []L
	canMerge   bool // the last call was Record, so the next Record may merge
}

// Record records a change by the writer, and clears the redo stack. Call it with the result of Prepare, before state joins that
// delta. If merge is set, this change and the previously recorded change are undone together.
func (h *History[L]) Record(state, delta L, merge bool) {
	if delta.IsEmpty() {
		return
	}

	if step := state.inverse(delta); merge && h.canMerge {
		h.undo[len(h.undo)-1].Join(step)
	} else {
		h.undo = append(h.undo, step)
	}

	if excess := len(h.undo) - cmp.Or(max(h.Limit, 0), 1000); excess > 0 {
		clear(h.undo[:excess])
		h.undo = h.undo[excess:]
	}

	h.redo = nil
	h.canMerge = true
}

// Undo returns the delta that undoes the last step. It does not change state: join the delta, and send it. Steps that no longer
// have an effect, because of other writers' edits, are skipped. The delta is nil if no step is left, or if m has no unused dots.
func (h *History[L]) Undo(state L, m *Minter) (delta L) { return h.step(state, m, &h.undo, &h.redo) }

// Redo returns the delta that reverts the last Undo, in the same way.
func (h *History[L]) Redo(state L, m *Minter) (delta L) { return h.step(state, m, &h.redo, &h.undo) }

// CanUndo reports whether there is a step to undo.
func (h *History[L]) CanUndo() bool { return len(h.undo) > 0 }

// CanRedo reports whether there is a step to redo.
func (h *History[L]) CanRedo() bool { return len(h.redo) > 0 }

// step reverts the newest step of src that still has an effect, and pushes the inverse of the resulting delta onto dest.
func (h *History[L]) step(state L, m *Minter, src, dest *[]L) (none L) {
	h.canMerge = false
	for last := len(*src) - 1; last >= 0; last-- {
		delta, err := state.revert(m, (*src)[last], slices.Concat((*src)[:last], *dest))
		if err != nil {
			break
		}

		*src = slices.Delete(*src, last, last+1)
		if !delta.IsEmpty() {
			*dest = append(*dest, state.inverse(delta))
			return delta
		}
	}

	return none
}

// inverse returns the step that undoes a delta which s has not joined yet. The step holds the elements that the delta deletes,
// and has the ids that the delta inserts as dead.
func (s *sequence[E]) inverse(delta *sequence[E]) *sequence[E] {
	step := &sequence[E]{}
	for d := range delta.dead.all {
		step.copyElements(s, d.Run)
	}

	for chunk := range delta.live.all {
		step.markDead(chunk.Run)
	}

	return step
}

// revert returns the delta that carries out a step. It first deletes the step's dead ids that are still live, and the moves
// of those elements. Then it inserts the step's elements again, under new ids. renamed maps each restored run of old ids to
// its first new id.
func (s *sequence[E]) revert(m *Minter, step *sequence[E]) (delta *sequence[E], renamed spans[Dot], err error) {
	e := s.edit()
	o := s.positionIndex()
	for d := range step.dead.all {
		s.live.inside(d.Run, func(r Run, _ *span[[]E]) {
			e.delta.markDead(r)
			for id := r.head(); len(o.moved) > 0 && id.Counter <= r.To; id.Counter++ {
				e.deleteMoves(id)
			}
		})
	}

	// Ids that were typed consecutively (see chained), with nothing between them, are restored as one run, directly before their
	// old ids. The runs must not depend on how this replica's positionIndex happens to be split into leaves.
	var last *indexNode
	for d, element := range step.contents {
		switch leaf := o.leaf(d); {
		case leaf == nil || s.dead.at(d) == nil || !e.mayMoveBack(element.movedElement(), step):
			// Not restored: the id is not reachable, is not deleted, or is a move that must not be restored.
		case last != nil && last.Actor == d.Actor && renamed.last().To+1 == d.Counter &&
			(leaf == last || o.next(last, forwards, anyNode) == leaf && anchorAt(s.placements.at(d), d) == chained(d)):
			renamed.last().To++ // d follows the id before it directly, in the same leaf or the next
			last = leaf
		default:
			renamed.insert(d.run(), Dot{})
			last = leaf
		}
	}

	for old := range renamed.all {
		var elements []E
		step.live.inside(old.Run, func(r Run, chunk *span[[]E]) { elements = append(elements, elementsOf(chunk, r)...) })
		e.insert(Cursor{old.head(), true}, elements)
	}

	delta, err = e.finish(m)
	if err != nil || renamed.n == 0 {
		return delta, spans[Dot]{}, err
	}

	next := delta.placements.first[0].head() // finish has numbered the insertions consecutively, in this order
	for old := range renamed.all {
		old.v = next
		next.Counter += old.length()
	}

	return delta, renamed, nil
}

// mayMoveBack reports whether a step may restore an earlier move of the element id. It may if the step restores the element too.
// Otherwise the element must stay live, and have no moves but those that the step deletes. It is true for the zero id, which
// stands for an item that is not a move.
func (e *editBuilder[E]) mayMoveBack(id Dot, step *sequence[E]) bool {
	if id.IsZero() || step.live.at(id) != nil {
		return true
	}
	if w := e.state.positionIndex().moved[id]; w != nil && !w.moves.ids().LessOrEqual(step.dead.ids()) {
		return false
	}

	return e.state.live.at(id) != nil && step.dead.at(id) == nil
}

// followRenames updates the step s after another step has restored elements under new ids. Where s deletes an old id, it now
// deletes the new one too.
func (s *sequence[E]) followRenames(renamed *spans[Dot]) {
	if renamed.n == 0 {
		return
	}

	for _, dead := range s.dead.ids().runs {
		renamed.inside(dead, func(r Run, old *span[Dot]) { s.markDead(runOf(renamedID(old, r.head()), int(r.length()))) })
	}
}

func renamedID(old *span[Dot], d Dot) Dot {
	return Dot{old.v.Actor, old.v.Counter + d.Counter - old.From}
}

func (t *Text) inverse(delta *Text) *Text { return textOf(charsIn(t).inverse(charsIn(delta))) }

func (t *Text) revert(m *Minter, step *Text, others []*Text) (*Text, error) {
	delta, renamed, err := charsIn(t).revert(m, charsIn(step))
	for _, other := range others {
		charsIn(other).followRenames(&renamed)
	}
	return textOf(delta), err
}

func (l *List[T]) inverse(delta *List[T]) *List[T] {
	return l.withItems(l.core().inverse(delta.core()))
}

func (l *List[T]) revert(m *Minter, step *List[T], others []*List[T]) (*List[T], error) {
	delta, err := l.core().revert(m, step.core(), itemsOfAll(others))
	return l.withItems(delta), err
}

func (l *MovableList[T]) inverse(delta *MovableList[T]) *MovableList[T] {
	return movableOf(l.asList().inverse(delta.asList()))
}

func (l *MovableList[T]) revert(m *Minter, step *MovableList[T], others []*MovableList[T]) (*MovableList[T], error) {
	delta, err := l.core().revert(m, step.core(), itemsOfAll(others))
	return movableOf(l.asList().withItems(delta)), err
}

func itemsOfAll[L AnyList](lists []L) []items {
	all := make([]items, len(lists))
	for i, l := range lists {
		all[i] = l.core()
	}
	return all
}
