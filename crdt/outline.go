package crdt

import "math/bits"

// outline is the order of the ids of a sequence, and which of them readers see. It is derived from the state.
//
// The order is a walk through the tree of Fugue: the left children of an id, the id, its right children. Siblings ascend by
// id. An id whose parents do not lead to the root is left out, and so cycles are.
//
// No change walks that tree, which may be deep or wide. Each id has two depths: how many left edges, and how many right
// edges lead to it. The subtree of an id ends before the next id whose right depth is not greater. It begins behind the last id
// before it whose left depth is not greater. A B-tree finds both in O(log n).
type outline struct {
	places    *spans[anchor] // those of the sequence
	nodes     []stretch
	forks     []fork
	root, end nodeID
	leaves    spans[nodeID]
	first     *forest // the runs that it began with
	// children has the runs that hang on an id, by that id. It lacks first or chained runs that did not have to wait for their parent.
	children spans[*siblings]

	moved     map[Dot]*whereabouts // of a MovableList, by element
	unsettled []Dot

	// trace is told of ids that appear or disappear, while the sequence has their elements. It may be nil.
	trace func(r Run, at offset, on bool)
}

// siblings is the right children of an id, and the left ones.
type siblings [2]spans[struct{}]

// newOutline returns the leaves, in which nothing is shown yet. Each live id has a bit, so mark works before plant.
func (s *sequence[E]) newOutline() *outline {
	branches := 2*s.places.n + 1 // each run may cut its parent's, and the zero Dot has a leaf
	leaves := branches + s.filled/leafBits + 1
	forks := leaves/(plantedFanOut-1) + 1
	o := &outline{places: &s.places, first: forestOf(&s.places), nodes: make([]stretch, 1, 1+leaves+forks), forks: make([]fork, 0, forks)}
	byID, rooted := make([]struct{ from, to nodeID }, branches), make([]bool, s.places.n+1)
	o.first.walk(Dot{}, func(b branch) {
		made := &byID[b.rank+b.children] // both ascend with the ids
		made.from, rooted[b.rank] = nodeID(len(o.nodes)), true
		for b.To-b.From >= leafBits {
			chunk := s.live.meeting(Run{b.Actor, b.From + leafBits, b.To})
			if chunk == nil {
				break
			}
			cut := max(chunk.From, b.From+leafBits)
			o.add(stretch{Run: Run{b.Actor, b.From, cut - 1}, left: b.left, right: b.right})
			b.From, b.right = cut, b.right.plus(cut-b.From)
		}
		made.to = o.add(stretch{Run: b.Run, left: b.left, right: b.right}) + 1
	})
	for _, made := range byID {
		for id := made.from; id < made.to; id++ {
			o.leaves.push(o.nodes[id].Run, id)
		}
	}
	o.end = o.add(stretch{})
	for i := range o.first.runs {
		if !rooted[i+1] {
			o.attach(o.first.runs[i], nil) // it waits
		}
	}
	return o
}

// leaf returns the leaf that has an id, or nil if the id is not in the order.
func (o *outline) leaf(d Dot) *stretch {
	if in := o.leaves.at(d); in != nil {
		return &o.nodes[in.v]
	}
	return nil
}

// attach adds a run. It calls entered with each run that is in the order now: this one, and those that have waited for it.
func (o *outline) attach(run span[anchor], entered func(Run)) {
	waits := o.leaf(run.v.parent) == nil
	if waits || run.v != chained(run.head()) {
		if o.children.at(run.v.parent) == nil {
			o.children.insert(run.v.parent.run(), &siblings{})
		}
		o.children.at(run.v.parent).v[boolInt(run.v.left)].insert(run.Run, struct{}{})
	}
	if waits {
		return
	}
	for queue := []span[anchor](nil); ; run, queue = queue[0], queue[1:] {
		o.enter(run.Run, run.v)
		entered(run.Run)
		o.children.inside(run.Run, func(parent Run, in *span[*siblings]) {
			for side := range in.v {
				for child := range in.v[side].all {
					queue = append(queue, span[anchor]{anchor{parent.head(), side == 1}, child.Run})
				}
			}
		})
		if len(queue) == 0 {
			return
		}
	}
}

// elder returns the sibling before d, or zero.
func (o *outline) elder(d Dot, a anchor) Dot {
	elder := o.first.elder(d, a)
	if in := o.children.at(a.parent); in != nil {
		if before := in.v[boolInt(a.left)].before(d); before != nil && elder.Compare(before.head()) < 0 {
			elder = before.head()
		}
	}
	next := Dot{a.parent.Actor, a.parent.Counter + 1}
	if !a.left && next.Compare(d) < 0 && elder.Compare(next) < 0 && o.leaf(next) != nil && anchorAt(o.places.at(next), next) == a {
		return next
	}
	return elder
}

// enter puts a run into the order. Its parent and its elder siblings are there.
func (o *outline) enter(r Run, a anchor) {
	in, elder := o.leaves.at(a.parent), o.elder(r.head(), a)
	parent := &o.nodes[in.v]
	if elder.IsZero() && a == chained(r.head()) {
		in.To, parent.To = r.To, r.To
		return
	}
	leaf := stretch{Run: r, left: parent.left, right: parent.rightAt(a.parent)}
	if a.left {
		leaf.left++
	} else {
		leaf.right = leaf.right.plus(1)
	}
	switch {
	case !elder.IsZero():
		o.insert(leaf, o.next(o.leaf(elder), forwards, func(n *stretch) bool { return !leaf.right.less(n.right) }).self, backwards)
	case a.left:
		parent = o.split(parent, a.parent.Counter)
		o.insert(leaf, o.next(parent, backwards, func(n *stretch) bool { return n.left < leaf.left }).self, forwards)
	default:
		id := parent.self
		if a.parent.Counter < parent.To {
			o.split(parent, a.parent.Counter+1)
		}
		o.insert(leaf, id, forwards)
	}
}

// behind returns the anchor of an id that is to follow d directly. The leaf has d.
func (o *outline) behind(n *stretch, d Dot) anchor {
	if d.Counter < n.To {
		return anchor{Dot{d.Actor, d.Counter + 1}, true}
	}
	if next := o.next(n, forwards, anyStretch); n.rightAt(d).less(next.right) { // d has a right child
		return anchor{next.head(), true}
	}
	return anchor{parent: d}
}

// cursorLeaf is leaf for the id of a cursor.
func (o *outline) cursorLeaf(c Cursor) *stretch {
	if c == (Cursor{Before: true}) {
		return &o.nodes[o.end]
	}
	return o.leaf(c.ID)
}

// anchor returns the anchor of an id that is inserted at a cursor.
func (o *outline) anchor(c Cursor) (anchor, bool) {
	switch leaf := o.cursorLeaf(c); {
	case leaf == nil:
		return anchor{}, false
	case !c.Before:
		return o.behind(leaf, c.ID), true
	case c.ID.Counter > leaf.From:
		return anchor{c.ID, true}, true
	default:
		leaf = o.next(leaf, backwards, anyStretch)
		return o.behind(leaf, Dot{leaf.Actor, leaf.To}), true
	}
}

// mark shows hidden ids, or hides shown ones. It skips those that are not in the order. A text passes their characters.
func (o *outline) mark(r Run, on bool, chars []char) {
	o.leaves.inside(r, func(rest Run, in *span[nodeID]) {
		for leaf := &o.nodes[in.v]; rest.From <= rest.To; {
			if rest.From-leaf.From >= leafBits {
				leaf = o.split(leaf, rest.From)
			}
			part, skip := Run{r.Actor, rest.From, min(rest.To, leaf.From+leafBits-1)}, rest.From-leaf.From
			shown, wide := lowBits(part.length())<<skip, uint64(0)
			if chars != nil {
				wide = wideBits(chars[part.From-r.From:part.To-r.From+1]) << skip
			}
			if o.trace != nil {
				o.trace(part, o.offsetOf(leaf, part.From), on)
			}
			if on {
				o.setBits(leaf, leaf.shown|shown, leaf.wide|wide)
			} else {
				o.setBits(leaf, leaf.shown&^shown, leaf.wide&^wide)
			}
			rest.From = part.To + 1
		}
	})
}

// shows says whether readers see an id.
func (o *outline) shows(d Dot) bool {
	leaf := o.leaf(d)
	return leaf != nil && leaf.shown>>(d.Counter-leaf.From)&1 != 0
}

func (o *outline) total() offset { return o.nodes[o.root].total }
func (o *outline) len() int      { return o.nodes[o.root].total.pos }

// each yields the ids at n positions from pos on, as far as there are such positions.
func (o *outline) each(pos, n int, yield func(Run) bool) {
	if pos < 0 && n > 0 {
		pos, n = 0, n+pos
	}
	if n <= 0 || pos >= o.len() {
		return
	}
	n = min(n, o.len()-pos)
	leaf, d := o.find(pos, false)
	for rest := leaf.shown &^ lowBits(d.Counter-leaf.From); n > 0; {
		if rest == 0 {
			leaf = o.next(leaf, forwards, func(n *stretch) bool { return n.total.pos > 0 })
			rest = leaf.shown
		}
		skip := bits.TrailingZeros64(rest)
		length := min(n, bits.TrailingZeros64(^(rest >> skip)))
		if !yield(runOf(Dot{leaf.Actor, leaf.From + uint64(skip)}, length)) {
			return
		}
		rest, n = rest&^lowBits(uint64(skip+length)), n-length
	}
}

// ids returns what each yields, as maximal runs.
func (o *outline) ids(pos, n int) (runs []Run) {
	o.each(pos, n, func(r Run) bool {
		if last := len(runs) - 1; last >= 0 && runs[last].Actor == r.Actor && runs[last].To+1 == r.From {
			runs[last].To = r.To
		} else {
			runs = append(runs, r)
		}
		return true
	})
	return runs
}
