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
	root, end *stretch
	leaves    spans[*stretch]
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

// newOutline returns the order of some places, in which nothing is shown yet.
func newOutline(places *spans[anchor]) *outline {
	o := &outline{places: places, first: forestOf(places)}
	most := 2*places.n + 1 // each run may cut its parent's, and the zero Dot has a leaf
	leaves, byID, rooted, n := make([]stretch, most+1), make([]int32, most), make([]bool, places.n+1), int32(0)
	o.first.walk(Dot{}, func(b branch) {
		leaf := &leaves[n]
		leaf.Run, leaf.left, leaf.right = b.Run, b.left, b.right
		n++
		byID[b.rank+b.children], rooted[b.rank] = n, true // rank and children both ascend with the ids
	})
	for _, i := range byID {
		if i > 0 {
			o.leaves.push(leaves[i-1].Run, &leaves[i-1])
		}
	}
	o.root, o.end = treeOf(leaves[:n+1]), &leaves[n]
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
		return in.v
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
	parent := in.v
	if elder.IsZero() && a == chained(r.head()) {
		in.To, parent.To = r.To, r.To
		return
	}
	leaf := &stretch{Run: r, left: parent.left, right: parent.rightAt(a.parent)}
	if a.left {
		leaf.left++
	} else {
		leaf.right = leaf.right.plus(1)
	}
	switch {
	case !elder.IsZero():
		o.insert(leaf, o.leaf(elder).next(forwards, func(n *stretch) bool { return !leaf.right.less(n.right) }), backwards)
	case a.left:
		parent = o.split(parent, a.parent.Counter)
		o.insert(leaf, parent.next(backwards, func(n *stretch) bool { return n.left < leaf.left }), forwards)
	default:
		if a.parent.Counter < parent.To {
			o.split(parent, a.parent.Counter+1)
		}
		o.insert(leaf, parent, forwards)
	}
}

// behind returns the anchor of an id that is to follow d directly. The leaf has d.
func (n *stretch) behind(d Dot) anchor {
	if d.Counter < n.To {
		return anchor{Dot{d.Actor, d.Counter + 1}, true}
	}
	if next := n.next(forwards, anyStretch); n.rightAt(d).less(next.right) { // d has a right child
		return anchor{next.head(), true}
	}
	return anchor{parent: d}
}

// cursorLeaf is leaf for the id of a cursor.
func (o *outline) cursorLeaf(c Cursor) *stretch {
	if c == (Cursor{Before: true}) {
		return o.end
	}
	return o.leaf(c.ID)
}

// anchor returns the anchor of an id that is inserted at a cursor.
func (o *outline) anchor(c Cursor) (anchor, bool) {
	switch leaf := o.cursorLeaf(c); {
	case leaf == nil:
		return anchor{}, false
	case !c.Before:
		return leaf.behind(c.ID), true
	case c.ID.Counter > leaf.From:
		return anchor{c.ID, true}, true
	default:
		leaf = leaf.next(backwards, anyStretch)
		return leaf.behind(Dot{leaf.Actor, leaf.To}), true
	}
}

// mark shows hidden ids, or hides shown ones. It skips those that are not in the order. A text passes their characters.
func (o *outline) mark(r Run, on bool, chars []char) {
	o.leaves.inside(r, func(rest Run, in *span[*stretch]) {
		for leaf := in.v; rest.From <= rest.To; {
			if rest.From-leaf.From >= leafBits {
				leaf = o.split(leaf, rest.From)
			}
			part, skip := Run{r.Actor, rest.From, min(rest.To, leaf.From+leafBits-1)}, rest.From-leaf.From
			shown, wide := lowBits(part.length())<<skip, uint64(0)
			for i := uint64(0); chars != nil && i <= part.To-part.From; i++ {
				if chars[part.From-r.From+i] >= firstWide {
					wide |= 1 << (skip + i)
				}
			}
			if o.trace != nil {
				o.trace(part, leaf.offsetOf(part.From), on)
			}
			if on {
				leaf.setBits(leaf.shown|shown, leaf.wide|wide)
			} else {
				leaf.setBits(leaf.shown&^shown, leaf.wide&^wide)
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

func (o *outline) len() int { return o.root.total.pos }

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
			leaf = leaf.next(forwards, func(n *stretch) bool { return n.total.pos > 0 })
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
