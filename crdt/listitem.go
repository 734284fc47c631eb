package crdt

import (
	"cmp"
	"strings"
)

// This file makes listItem an element of a sequence (see interface element), and implements the moves of a MovableList.
//
// An element's id is the id at which it was first inserted, and that id holds its value for good. A move inserts a new id,
// whose item names the element, and deletes the ids of the earlier moves that it has seen. So concurrent moves all stay, as
// in a multi-value register. Readers see the element at the greatest id among its live moves, or at its own id if there is
// none.
//
// The sequence calls show for the ids whose item arrives or is deleted, and for those that enter the order (on is false for
// a deletion). It calls showMoved once after each delta. Both change what readers see with positionIndex.mark. In between,
// o.pendingMoves lists the elements whose moveState has changed.

// listItem is what an id of a list holds: either a value, as its writer encoded it, or the id of the element that has moved
// here. The items that read returns have both the value and the element's id.
type listItem struct {
	value   string
	element Dot
	hidden  bool // this build cannot decode the value
}

// moveState is what a positionIndex knows of an element that has been moved.
type moveState struct {
	places spans[struct{}] // the ids of its live moves, if they are in the order
	shown  Dot             // the id at which readers see it; zero: nowhere
}

func (i listItem) compare(o listItem) int {
	return cmp.Or(i.element.Compare(o.element), strings.Compare(i.value, o.value))
}

func (i listItem) appendHashed(b []byte) []byte {
	return append(appendPacked(i.element.appendFixed(b), uint64(len(i.value))), i.value...)
}

func (listItem) hashBlock() uint64 { return 8 }
func (i listItem) moves() Dot      { return i.element }
func (i listItem) readable() bool  { return i.element.IsZero() && !i.hidden }

func readableAt(live *spans[[]listItem], d Dot) bool {
	i, ok := elementAt(live, d)
	return ok && i.readable()
}

// read appends the items that readers see at the shown ids r. For a move, it fetches the value from the element's own id.
func (listItem) read(to []listItem, live *spans[[]listItem], r Run) []listItem {
	for d := r.head(); d.Counter <= r.To; d.Counter++ {
		i, _ := elementAt(live, d)
		id := cmp.Or(i.element, d)
		if id != d {
			i, _ = elementAt(live, id)
		}

		to = append(to, listItem{value: i.value, element: id})
	}

	return to
}

// show shows or hides an element without moves at once. For a move, or an element that has moves, it updates the moveState,
// and leaves it to showMoved to choose where the element shows. It never delays hiding, because the change log must still be
// able to read the value.
func (listItem) show(o *positionIndex, live *spans[[]listItem], r Run, items []listItem, on bool) {
	for n, i := range items {
		d := Dot{r.Actor, r.From + uint64(n)}
		id := cmp.Or(i.element, d)
		isMove := !i.element.IsZero()
		w := o.moved[id]
		switch {
		case i.hidden, isMove && o.leaf(d) == nil: // a move counts only once it is in the order
			continue
		case !isMove && w == nil:
			o.mark(d.run(), on, nil)
			continue
		case w == nil: // the element's first move
			w = new(moveState)
			if readableAt(live, id) && o.shows(id) {
				w.shown = id
			}
			if o.moved == nil {
				o.moved = map[Dot]*moveState{}
			}

			o.moved[id] = w
		}

		if isMove && on {
			w.places.insert(d.run(), struct{}{})
		} else if isMove {
			w.places.remove(d)
		}

		if !on && (!isMove || w.shown == d) {
			w.showAt(o, Dot{})
		}

		o.pendingMoves = append(o.pendingMoves, id)
	}
}

// showMoved shows each element whose moves have changed at its greatest move, or at its own id if no move is left.
func (listItem) showMoved(o *positionIndex, live *spans[[]listItem]) {
	for _, id := range o.pendingMoves {
		w := o.moved[id]
		if w == nil {
			continue
		}

		at := id
		if w.places.n > 0 {
			at = w.places.last().head()
		} else {
			delete(o.moved, id)
		}

		if readableAt(live, id) {
			w.showAt(o, at)
		}
	}

	o.pendingMoves = nil
}

// showAt hides the element where it shows now, and shows it at d, unless d is zero.
func (w *moveState) showAt(o *positionIndex, d Dot) {
	if d == w.shown {
		return
	}

	if !w.shown.IsZero() {
		o.mark(w.shown.run(), false, nil)
	}

	w.shown = d
	if !d.IsZero() {
		o.mark(d.run(), true, nil)
	}
}

// forgetMoves deletes the places to which an element has been moved.
func (e *editBuilder[E]) forgetMoves(id Dot) {
	if w := e.state.positionIndex().moved[id]; w != nil {
		for p := range w.places.all {
			e.delta.kill(p.Run)
		}
	}
}
