package crdt

import (
	"cmp"
	"strings"
)

// This file makes listItem an element of a sequence (see interface element), and implements the moves of a MovableList.
//
// An element's id is the id at which it was first inserted, and that id holds its value permanently. A move inserts a new id,
// whose item refers to the element, and deletes the ids of the earlier moves that it has seen. So concurrent moves all stay, as
// in a multi-value register. Readers see the element at the greatest id among its live moves, or at its own id if there is none.
//
// The sequence calls updateVisibility for the ids whose item arrives or is deleted, and for the ids that become reachable
// (visible is false for a deletion). It calls resolveMoves once after each delta. Both change what readers see through
// positionIndex.setVisible. In between, o.pendingMoves lists the elements whose moveState has changed.

// listItem is what an id of a list holds: either a value, as its writer encoded it, or the id of the element that has moved
// to this id. The items that read returns have both the value and the element's id.
type listItem struct {
	value       string
	element     Dot
	undecodable bool // this build cannot decode the value
}

// moveState is the state that a positionIndex keeps for an element that has been moved.
type moveState struct {
	moves     spans[struct{}] // the ids of its live moves, if they are reachable
	visibleAt Dot             // the id at which readers see it, or zero if it is not visible
}

func (i listItem) compare(o listItem) int {
	return cmp.Or(i.element.Compare(o.element), strings.Compare(i.value, o.value))
}

func (i listItem) appendHashed(b []byte) []byte {
	return append(appendPacked(i.element.appendFixed(b), uint64(len(i.value))), i.value...)
}

func (listItem) hashBlockSize() uint64 { return 8 }
func (i listItem) movedElement() Dot   { return i.element }
func (i listItem) readable() bool      { return i.element.IsZero() && !i.undecodable }

func readableAt(live *spans[[]listItem], d Dot) bool {
	i, ok := elementAt(live, d)
	return ok && i.readable()
}

// read appends the items that readers see at the visible ids r. For a move, it fetches the value from the element's own id.
func (listItem) read(dest []listItem, live *spans[[]listItem], r Run) []listItem {
	for d := r.head(); d.Counter <= r.To; d.Counter++ {
		i, _ := elementAt(live, d)
		id := cmp.Or(i.element, d)
		if id != d {
			i, _ = elementAt(live, id)
		}

		dest = append(dest, listItem{value: i.value, element: id})
	}

	return dest
}

// updateVisibility immediately shows or hides an element that has no moves. For a move, or for an element that has moves, it
// updates the moveState, and leaves it to resolveMoves to choose where the element is visible. It never delays hiding, because
// the change log must still be able to read the value.
func (listItem) updateVisibility(o *positionIndex, live *spans[[]listItem], r Run, items []listItem, visible bool) {
	for n, i := range items {
		d := Dot{r.Actor, r.From + uint64(n)}
		id := cmp.Or(i.element, d)
		isMove := !i.element.IsZero()
		state := o.moved[id]
		switch {
		case i.undecodable, isMove && o.leaf(d) == nil: // a move counts only once it is reachable
			continue
		case !isMove && state == nil:
			o.setVisible(d.run(), visible, nil)
			continue
		case state == nil: // the element's first move
			state = new(moveState)
			if readableAt(live, id) && o.isVisible(id) {
				state.visibleAt = id
			}
			if o.moved == nil {
				o.moved = map[Dot]*moveState{}
			}

			o.moved[id] = state
		}

		if isMove && visible {
			state.moves.insert(d.run(), struct{}{})
		} else if isMove {
			state.moves.remove(d)
		}

		if !visible && (!isMove || state.visibleAt == d) {
			state.showAt(o, Dot{})
		}

		o.pendingMoves = append(o.pendingMoves, id)
	}
}

// resolveMoves makes each element whose moves have changed visible at the move with the greatest id, or at its own id if no move
// is left.
func (listItem) resolveMoves(o *positionIndex, live *spans[[]listItem]) {
	for _, id := range o.pendingMoves {
		state := o.moved[id]
		if state == nil {
			continue
		}

		target := id
		if state.moves.n > 0 {
			target = state.moves.last().head()
		} else {
			delete(o.moved, id)
		}

		if readableAt(live, id) {
			state.showAt(o, target)
		}
	}

	o.pendingMoves = nil
}

// showAt hides the element at its current id, and makes it visible at d, unless d is zero.
func (w *moveState) showAt(o *positionIndex, d Dot) {
	if d == w.visibleAt {
		return
	}

	if !w.visibleAt.IsZero() {
		o.setVisible(w.visibleAt.run(), false, nil)
	}

	w.visibleAt = d
	if !d.IsZero() {
		o.setVisible(d.run(), true, nil)
	}
}

// deleteMoves deletes the ids of the live moves of an element.
func (e *editBuilder[E]) deleteMoves(id Dot) {
	if w := e.state.positionIndex().moved[id]; w != nil {
		for p := range w.moves.all {
			e.delta.markDead(p.Run)
		}
	}
}
