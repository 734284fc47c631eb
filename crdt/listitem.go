package crdt

import (
	"cmp"
	"strings"
)

// The id of an element of a list is its first place, which holds its value for good. A move inserts a further place that
// names the element, and deletes those of the moves that it has seen. So these places are a multi-value register. The element
// is shown at the one with the greatest id, or at its first place if there is none.

// listItem is what a place of a list holds: a value as its writer has encoded it, or the id of an element that has moved here.
// What read returns has both.
type listItem struct {
	value   string
	element Dot
	hidden  bool // this build cannot decode the value
}

// whereabouts is where an element has been moved.
type whereabouts struct {
	places spans[struct{}] // single ids, live and in the order
	shown  Dot             // zero: nowhere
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

// show hides at once, while the value can still be read. It leaves showing a moved element to settle.
func (listItem) show(o *outline, live *spans[[]listItem], r Run, items []listItem, on bool) {
	for n, i := range items {
		d := Dot{r.Actor, r.From + uint64(n)}
		id, isMove := cmp.Or(i.element, d), !i.element.IsZero()
		w := o.moved[id]
		switch {
		case i.hidden, isMove && o.leaf(d) == nil:
			continue
		case !isMove && w == nil:
			o.mark(d.run(), on, nil)
			continue
		case w == nil:
			if w = new(whereabouts); readableAt(live, id) && o.shows(id) {
				w.shown = id
			}
			if o.moved == nil {
				o.moved = map[Dot]*whereabouts{}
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
		o.unsettled = append(o.unsettled, id)
	}
}

func (listItem) settle(o *outline, live *spans[[]listItem]) {
	for _, id := range o.unsettled {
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
	o.unsettled = nil
}

func (w *whereabouts) showAt(o *outline, d Dot) {
	if d == w.shown {
		return
	}
	if !w.shown.IsZero() {
		o.mark(w.shown.run(), false, nil)
	}
	if w.shown = d; !d.IsZero() {
		o.mark(d.run(), true, nil)
	}
}

// forgetMoves deletes the places to which an element has been moved.
func (e *editing[E]) forgetMoves(id Dot) {
	if w := e.state.outline().moved[id]; w != nil {
		for p := range w.places.all {
			e.delta.kill(p.Run)
		}
	}
}
