package crdt

import (
	"cmp"
	"slices"
)

// A delta of a sequence lacks the elements that it deletes, and a deleted id never comes back. So undo takes three steps:
//
//  - Record calls inverse before the state joins the delta. That makes a step: the elements that are about to be deleted,
//    and the ids that are about to be inserted.
//  - Undo calls revert, which makes a new edit of the step. It deletes those ids, and inserts those elements under new ids.
//  - The other steps may still name the old ids. follow gives them the new ones.
//
// Lists do the same through items (listitems.go). There a move is an id too, so reverting a move deletes its id, and
// restores the move before it.

// Sequence is implemented by *[Text], *[List] and *[MovableList].
type Sequence[L any] interface {
	Lattice[L]
	// inverse returns the step that takes back a delta which the receiver has not joined yet.
	inverse(delta L) (step L)
	// revert returns the delta of a step, or nil. It tells the other steps the new ids of what it restores.
	revert(m *Minter, step L, others []L) (delta L, err error)
}

// History takes back the changes of one writer to a text or a list, and leaves those of others alone. An undo is a new
// change: it deletes what the writer has inserted, and inserts again what the writer has deleted, under new ids. A move is
// taken back unless somebody has moved the element since.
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

	// A step is a sequence without places: its dead ids are to be deleted, and its live elements to be restored. So the join
	// of two steps takes back both.
	undo, redo []L
	open       bool // the last call was Record, so the next Record may merge
}

// Record notes a change of the writer, and forgets what could be redone. Call it with the result of Prepare, before state
// joins that. With merge, this change and the one that was recorded just before are undone together.
func (h *History[L]) Record(state, delta L, merge bool) {
	if delta.IsEmpty() {
		return
	}

	if step := state.inverse(delta); merge && h.open {
		h.undo[len(h.undo)-1].Join(step)
	} else {
		h.undo = append(h.undo, step)
	}

	if over := len(h.undo) - cmp.Or(max(h.Limit, 0), 1000); over > 0 {
		clear(h.undo[:over])
		h.undo = h.undo[over:]
	}

	h.redo = nil
	h.open = true
}

// Undo returns the delta that takes back the last step. It does not change state: join the delta, and send it. Steps of which
// others have left nothing are skipped. The delta is nil if no step is left, or if m has no unused dots.
func (h *History[L]) Undo(state L, m *Minter) (delta L) { return h.step(state, m, &h.undo, &h.redo) }

// Redo returns the delta that takes back the last Undo, in the same way.
func (h *History[L]) Redo(state L, m *Minter) (delta L) { return h.step(state, m, &h.redo, &h.undo) }

// CanUndo says whether there is a step to undo.
func (h *History[L]) CanUndo() bool { return len(h.undo) > 0 }

// CanRedo says whether there is a step to redo.
func (h *History[L]) CanRedo() bool { return len(h.redo) > 0 }

// step reverts the newest step of from that still has an effect, and pushes the inverse of that delta on to.
func (h *History[L]) step(state L, m *Minter, from, to *[]L) (none L) {
	h.open = false
	for last := len(*from) - 1; last >= 0; last-- {
		delta, err := state.revert(m, (*from)[last], slices.Concat((*from)[:last], *to))
		if err != nil {
			break
		}

		*from = slices.Delete(*from, last, last+1)
		if !delta.IsEmpty() {
			*to = append(*to, state.inverse(delta))
			return delta
		}
	}

	return none
}

// inverse returns the step that takes back a delta which s has not joined yet. The step holds the elements that the delta
// deletes, and has the ids that the delta inserts as dead.
func (s *sequence[E]) inverse(delta *sequence[E]) *sequence[E] {
	step := &sequence[E]{}
	for d := range delta.dead.all {
		step.copyElements(s, d.Run)
	}

	for chunk := range delta.live.all {
		step.kill(chunk.Run)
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
			e.delta.kill(r)
			for id := r.head(); len(o.moved) > 0 && id.Counter <= r.To; id.Counter++ {
				e.forgetMoves(id)
			}
		})
	}

	// Chained ids with nothing between them come back as one run, directly before their old places. The runs must not depend
	// on how this replica's positionIndex happens to be split into leaves.
	var last *indexNode
	for d, element := range step.contents {
		switch leaf := o.leaf(d); {
		case leaf == nil || s.dead.at(d) == nil || !e.mayMoveBack(element.moves(), step):
			// Not restored: the id is not in the order, is not deleted, or is a move that must not come back.
		case last != nil && last.Actor == d.Actor && renamed.last().To+1 == d.Counter &&
			(leaf == last || o.next(last, forwards, anyNode) == leaf && anchorAt(s.places.at(d), d) == chained(d)):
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

	next := delta.places.first[0].head() // finish has numbered the insertions consecutively, in this order
	for old := range renamed.all {
		old.v = next
		next.Counter += old.length()
	}

	return delta, renamed, nil
}

// mayMoveBack says whether a step may restore an earlier move of the element id. It may if the step restores the element
// too. Otherwise the element must stay live, and have no moves but those that the step deletes. It is true for the zero id,
// which stands for an item that is no move.
func (e *editBuilder[E]) mayMoveBack(id Dot, step *sequence[E]) bool {
	if id.IsZero() || step.live.at(id) != nil {
		return true
	}
	if w := e.state.positionIndex().moved[id]; w != nil && !w.places.ids().LessOrEqual(step.dead.ids()) {
		return false
	}

	return e.state.live.at(id) != nil && step.dead.at(id) == nil
}

// follow updates the step s after another step has restored elements under new ids. Where s deletes an old id, it now
// deletes the new one too.
func (s *sequence[E]) follow(renamed *spans[Dot]) {
	if renamed.n == 0 {
		return
	}

	for _, dead := range s.dead.ids().runs {
		renamed.inside(dead, func(r Run, old *span[Dot]) { s.kill(runOf(renamedID(old, r.head()), int(r.length()))) })
	}
}

func renamedID(old *span[Dot], d Dot) Dot {
	return Dot{old.v.Actor, old.v.Counter + d.Counter - old.From}
}

func (t *Text) inverse(delta *Text) *Text { return textOf(charsIn(t).inverse(charsIn(delta))) }

func (t *Text) revert(m *Minter, step *Text, others []*Text) (*Text, error) {
	delta, renamed, err := charsIn(t).revert(m, charsIn(step))
	for _, other := range others {
		charsIn(other).follow(&renamed)
	}
	return textOf(delta), err
}

func (l *List[T]) inverse(delta *List[T]) *List[T] { return l.with(l.core().inverse(delta.core())) }

func (l *List[T]) revert(m *Minter, step *List[T], others []*List[T]) (*List[T], error) {
	delta, err := l.core().revert(m, step.core(), itemsOfAll(others))
	return l.with(delta), err
}

func (l *MovableList[T]) inverse(delta *MovableList[T]) *MovableList[T] {
	return movableOf(l.list().inverse(delta.list()))
}

func (l *MovableList[T]) revert(m *Minter, step *MovableList[T], others []*MovableList[T]) (*MovableList[T], error) {
	delta, err := l.core().revert(m, step.core(), itemsOfAll(others))
	return movableOf(l.list().with(delta)), err
}

func itemsOfAll[L AnyList](lists []L) []items {
	all := make([]items, len(lists))
	for i, l := range lists {
		all[i] = l.core()
	}
	return all
}
