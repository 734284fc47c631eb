package crdt

import "math/bits"

// This file translates between the ids of a sequence and the positions that readers count. The first reader builds the index
// (sequence.positionIndex). From then on sequence.apply updates it with each change: attach puts new ids into the order, and
// mark shows or hides them. Edits ask it for the anchor of an insertion.
//
// positiontree.go has the B-tree. A leaf (indexNode) is a run of chained ids that follow each other in the order. It has the
// two depths of its first id, and a bit for each of its first 64 ids (leafBits) that says whether the id is shown. Along a leaf,
// the left depth stays, and the right depth grows by one. next finds the nearest leaf that meets a condition. split and insert
// add leaves, and pointers to other nodes are not valid afterwards.

// positionIndex is the order of the ids of a sequence, and which of them readers see. It is derived from the state, and
// never encoded.
//
// The order is a walk through the tree of Fugue: the left children of an id, then the id, then its right children. Siblings
// ascend by id. An id whose parents do not lead to the root is left out, and so are cycles.
//
// No change walks that tree, which may be deep or wide. Instead each id has two depths: how many left edges, and how many
// right edges lead from the root to it. The subtree of an id ends before the next id whose right depth is not greater. It
// begins behind the last id before it whose left depth is not greater. A B-tree over the order finds both in O(log n).
type positionIndex struct {
	places     *spans[anchor] // those of the sequence
	nodes      []indexNode    // the B-tree, by nodeID
	childLists []childList    // of its inner nodes
	root, end  nodeID         // end is an empty last leaf, at which every forward search stops
	leaves     spans[nodeID]  // the leaf of each id that is in the order
	first      *forest        // the runs that the sequence had when the index was built
	// children has the runs that hang on an id, by that id. It has every run that had to wait for its parent. Of the other
	// runs, it lacks the chained ones, and those in first.
	children spans[*siblings]

	moved        map[Dot]*moveState // of a MovableList, by element
	pendingMoves []Dot              // the elements for which showMoved has yet to choose where they show

	// trace is told of ids that appear or disappear, while the sequence has their elements. It may be nil.
	trace func(r Run, at offset, on bool)
}

// siblings is the right children of an id, and the left ones.
type siblings [2]spans[struct{}]

// newPositionIndex makes the leaves in their order, by one walk over the tree of Fugue. Nothing is shown yet, and buildTree
// adds the inner nodes later. Leaves are cut so that each live id is among the first leafBits ids of its leaf. So mark need
// not split a leaf, and works before buildTree.
func (s *sequence[E]) newPositionIndex() *positionIndex {
	branches := 2*s.places.n + 1 // each run may cut its parent's, and the zero Dot has a leaf
	leaves := branches + s.filled/leafBits + 1
	childLists := leaves/(initialFanOut-1) + 1
	o := &positionIndex{
		places:     &s.places,
		first:      forestOf(&s.places),
		nodes:      make([]indexNode, 1, 1+leaves+childLists),
		childLists: make([]childList, 0, childLists),
	}

	// The walk yields branches (parts of runs) in reading order, but o.leaves must be filled in the order of ids. So byID
	// notes the leaves of each branch, at an index that ascends with the ids. rooted marks the runs that the walk has
	// reached.
	byID := make([]struct{ from, to nodeID }, branches)
	rooted := make([]bool, s.places.n+1)
	o.first.walk(Dot{}, func(b branch) {
		made := &byID[b.rank+b.children] // rank is 1 + the index of the run, and children the index of the next child
		made.from = nodeID(len(o.nodes))
		rooted[b.rank] = true

		for b.To-b.From >= leafBits {
			chunk := s.live.meeting(Run{b.Actor, b.From + leafBits, b.To})
			if chunk == nil {
				break
			}

			cut := max(chunk.From, b.From+leafBits)
			o.add(indexNode{Run: Run{b.Actor, b.From, cut - 1}, left: b.left, right: b.right})
			b.From, b.right = cut, b.right.plus(cut-b.From)
		}

		made.to = o.add(indexNode{Run: b.Run, left: b.left, right: b.right}) + 1
	})

	for _, made := range byID {
		for id := made.from; id < made.to; id++ {
			o.leaves.push(o.nodes[id].Run, id)
		}
	}

	o.end = o.add(indexNode{})
	for i := range o.first.runs {
		if !rooted[i+1] {
			o.attach(o.first.runs[i], nil) // it does not lead to the root, so it waits in children
		}
	}

	return o
}

// leaf returns the leaf that has an id, or nil if the id is not in the order.
func (o *positionIndex) leaf(d Dot) *indexNode {
	if in := o.leaves.at(d); in != nil {
		return &o.nodes[in.v]
	}
	return nil
}

// attach adds a run. If its parent is not in the order yet, the run waits in children. Otherwise it enters the order, and so
// do all runs that have waited for it, breadth first. attach calls entered with each run that enters.
func (o *positionIndex) attach(run span[anchor], entered func(Run)) {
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

// prevSibling returns the greatest id below d that has the anchor a, or zero. It may be in first, in children, or be the id
// that is chained to the parent.
func (o *positionIndex) prevSibling(d Dot, a anchor) Dot {
	prevSibling := o.first.prevSibling(d, a)
	if in := o.children.at(a.parent); in != nil {
		if before := in.v[boolInt(a.left)].before(d); before != nil && prevSibling.Compare(before.head()) < 0 {
			prevSibling = before.head()
		}
	}

	next := Dot{a.parent.Actor, a.parent.Counter + 1}
	if !a.left && next.Compare(d) < 0 && prevSibling.Compare(next) < 0 && o.leaf(next) != nil && anchorAt(o.places.at(next), next) == a {
		return next
	}

	return prevSibling
}

// enter puts a run into the order. Its parent and its earlier siblings must be there. A chained run without an earlier
// sibling only extends its parent's leaf. Any other run gets a new leaf. That goes behind the subtree of the sibling before
// it, if there is one. Otherwise a left child goes before the parent's whole subtree, and a right child directly behind the
// parent.
func (o *positionIndex) enter(r Run, a anchor) {
	in := o.leaves.at(a.parent)
	prevSibling := o.prevSibling(r.head(), a)
	parent := &o.nodes[in.v]
	if prevSibling.IsZero() && a == chained(r.head()) {
		in.To, parent.To = r.To, r.To
		return
	}

	leaf := indexNode{Run: r, left: parent.left, right: parent.rightAt(a.parent)}
	if a.left {
		leaf.left++
	} else {
		leaf.right = leaf.right.plus(1)
	}

	switch {
	case !prevSibling.IsZero(): // the first leaf whose right depth is not greater ends that sibling's subtree
		o.insert(leaf, o.next(o.leaf(prevSibling), forwards, func(n *indexNode) bool { return !leaf.right.less(n.right) }).self, backwards)
	case a.left: // the parent's subtree begins behind the last leaf whose left depth is less than the new one
		parent = o.split(parent, a.parent.Counter)
		o.insert(leaf, o.next(parent, backwards, func(n *indexNode) bool { return n.left < leaf.left }).self, forwards)
	default:
		id := parent.self
		if a.parent.Counter < parent.To {
			o.split(parent, a.parent.Counter+1)
		}
		o.insert(leaf, id, forwards)
	}
}

// behind returns the anchor for a new id that is to follow d directly. n is the leaf of d. This is the rule of Fugue: the
// new id becomes the right child of d, unless d has one. Then it becomes the left child of the id that follows d.
func (o *positionIndex) behind(n *indexNode, d Dot) anchor {
	if d.Counter < n.To {
		return anchor{Dot{d.Actor, d.Counter + 1}, true}
	}
	if next := o.next(n, forwards, anyNode); n.rightAt(d).less(next.right) { // d has a right child
		return anchor{next.head(), true}
	}

	return anchor{parent: d}
}

// cursorLeaf is leaf for the id of a cursor.
func (o *positionIndex) cursorLeaf(c Cursor) *indexNode {
	if c == (Cursor{Before: true}) {
		return &o.nodes[o.end]
	}
	return o.leaf(c.ID)
}

// anchor returns the anchor of an id that is inserted at a cursor.
func (o *positionIndex) anchor(c Cursor) (anchor, bool) {
	switch leaf := o.cursorLeaf(c); {
	case leaf == nil:
		return anchor{}, false
	case !c.Before:
		return o.behind(leaf, c.ID), true
	case c.ID.Counter > leaf.From: // inside a leaf, an id has no left child yet
		return anchor{c.ID, true}, true
	default:
		leaf = o.next(leaf, backwards, anyNode)
		return o.behind(leaf, Dot{leaf.Actor, leaf.To}), true
	}
}

// mark shows the ids r, which must be hidden, or hides them. It skips ids that are not in the order. It splits a leaf if an
// id lies beyond the leaf's bits. A text passes the characters, so that units of UTF-16 are counted.
func (o *positionIndex) mark(r Run, on bool, chars []char) {
	o.leaves.inside(r, func(rest Run, in *span[nodeID]) {
		for leaf := &o.nodes[in.v]; rest.From <= rest.To; {
			if rest.From-leaf.From >= leafBits {
				leaf = o.split(leaf, rest.From)
			}

			part := Run{r.Actor, rest.From, min(rest.To, leaf.From+leafBits-1)}
			skip := rest.From - leaf.From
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
func (o *positionIndex) shows(d Dot) bool {
	leaf := o.leaf(d)
	return leaf != nil && leaf.shown>>(d.Counter-leaf.From)&1 != 0
}

func (o *positionIndex) total() offset { return o.nodes[o.root].total }
func (o *positionIndex) len() int      { return o.nodes[o.root].total.pos }

// each yields the ids at n positions from pos on, as far as there are such positions.
func (o *positionIndex) each(pos, n int, yield func(Run) bool) {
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
			leaf = o.next(leaf, forwards, func(n *indexNode) bool { return n.total.pos > 0 })
			rest = leaf.shown
		}

		skip := bits.TrailingZeros64(rest)
		length := min(n, bits.TrailingZeros64(^(rest >> skip)))
		if !yield(runOf(Dot{leaf.Actor, leaf.From + uint64(skip)}, length)) {
			return
		}

		rest = rest &^ lowBits(uint64(skip+length))
		n = n - length
	}
}

// ids returns what each yields, as maximal runs.
func (o *positionIndex) ids(pos, n int) (runs []Run) {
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
