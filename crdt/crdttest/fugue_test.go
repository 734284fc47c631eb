package crdttest

import (
	"cmp"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
)

// fugue is a plain model of the sequences, and of their deltas: one node for each id, and a recursive walk.
type fugue map[crdt.Dot]fugueNode

type fugueNode struct {
	placed, dead bool
	parent       crdt.Dot
	left         int // 0 or 1
	value        rune
	moved        crdt.Dot
}

func (f fugue) join(delta fugue) {
	for id, d := range delta {
		n := f[id]
		if d.placed && !n.placed {
			n.placed = true
			n.parent = d.parent
			n.left = d.left
		} else if d.placed && (d.parent != n.parent || d.left != n.left) {
			n.parent = crdt.Dot{}
			n.left = 0
		}

		if cmp.Or(d.moved.Compare(n.moved), int(d.value-n.value)) > 0 {
			n.value = d.value
			n.moved = d.moved
		}

		n.dead = n.dead || d.dead
		if n.dead {
			n.value = 0
			n.moved = crdt.Dot{}
		}

		f[id] = n
	}
}

// walk returns the root and all ids below it, in order.
func (f fugue) walk() (ids []crdt.Dot) {
	children := [2]map[crdt.Dot][]crdt.Dot{{}, {}}
	for _, id := range slices.SortedFunc(maps.Keys(f), crdt.Dot.Compare) {
		if n := f[id]; n.placed {
			children[n.left][n.parent] = append(children[n.left][n.parent], id)
		}
	}

	var visit func(crdt.Dot)
	visit = func(id crdt.Dot) {
		for _, child := range children[1][id] {
			visit(child)
		}

		ids = append(ids, id)
		for _, child := range children[0][id] {
			visit(child)
		}
	}

	visit(crdt.Dot{})
	return ids
}

func (f fugue) element(place crdt.Dot) crdt.Dot { return cmp.Or(f[place].moved, place) }

// shown returns the places that readers see, and the values there.
func (f fugue) shown() (places []crdt.Dot, values []rune) {
	ids := f.walk()
	at := map[crdt.Dot]crdt.Dot{}
	for _, id := range ids {
		if e := f[id].moved; !e.IsZero() && id.Compare(at[e]) > 0 {
			at[e] = id
		}
	}

	for _, id := range ids {
		if e := f.element(id); f[e].value != 0 && cmp.Or(at[e], e) == id {
			places = append(places, id)
			values = append(values, f[e].value)
		}
	}

	return places, values
}

// edit returns the delta that deletes n elements at from, or moves one, and inserts at pos.
func (f fugue) edit(m crdt.Minter, from, n, pos int, move bool, values []rune) fugue {
	delta := fugue{}
	ids := f.walk()
	places, _ := f.shown()
	next := fugueNode{placed: true}
	for _, place := range places[from : from+n] {
		for _, id := range ids {
			if f[id].moved == f.element(place) {
				delta[id] = fugueNode{dead: true}
			}
		}

		if move {
			next.moved = f.element(place)
			values = []rune{0}
		} else {
			delta[f.element(place)] = fugueNode{dead: true}
		}
	}

	if pos > 0 {
		next.parent = places[pos-1]
	}
	if slices.ContainsFunc(ids[1:], func(id crdt.Dot) bool { return f[id].parent == next.parent && f[id].left == 0 }) {
		next.parent, next.left = ids[slices.Index(ids, next.parent)+1], 1
	}

	for _, next.value = range values {
		id := m.Mint()
		delta[id] = next
		next.parent, next.left = id, 0
	}

	return delta
}

func (f fugue) shape() (s crdt.Shape[string]) {
	for _, id := range slices.SortedFunc(maps.Keys(f), crdt.Dot.Compare) {
		n := f[id]
		run := crdt.Run{Actor: id.Actor, From: id.Counter, To: id.Counter}
		if n.placed {
			s.Places = append(s.Places, crdt.Placement{Run: run, Parent: n.parent, Left: n.left == 1})
		}

		if n.dead {
			s.Deleted = append(s.Deleted, run)
		} else if n.value != 0 || !n.moved.IsZero() {
			s.Contents = append(s.Contents, crdt.Content[string]{ID: id, Value: string(n.value), Moved: n.moved})
		}
	}

	return s
}

// invented returns a delta of a dishonest writer. It has so few ids that they come twice, form cycles, and lack parents.
func invented(draw choose, moves bool) fugue {
	some := func() crdt.Dot {
		return crdt.Dot{Actor: crdt.Actor(11 + draw("writer", 2)), Counter: uint64(1 + draw("counter", 9))}
	}
	delta := fugue{}
	id := some()
	n := fugueNode{placed: draw("placed", 4) > 0}
	if draw("root", 3) > 0 {
		n.parent = some()
		n.left = draw("left", 2)
	}

	for range 1 + draw("length", 3) {
		switch what := draw("content", 8); {
		case what == 0:
			n.dead = true
		case what < 3 && moves:
			n.moved = some()
		case what > 3:
			n.value = letters(draw, 1)[0]
		}

		delta[id] = n
		n = fugueNode{placed: n.placed, parent: id}
		id.Counter++
	}

	return delta
}

func letters(draw choose, n int) (values []rune) {
	all := []rune("abcdefghijké€😀🙂\uFFFD")
	for range n {
		values = append(values, all[draw("letter", len(all))])
	}
	return values
}
