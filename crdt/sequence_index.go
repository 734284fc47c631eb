package crdt

import "math/bits"

// This file translates between the ids of a sequence and the positions that readers use. The first reader builds the index
// (sequence.positionIndex). From then on sequence.apply updates it with each change: attach adds new ids to the order, and
// setVisible shows or hides them. Edits query the index for the anchor of an insertion.
//
// sequence_index_btree.go has the B-tree. A leaf (indexNode) is a run of ids that are adjacent in the order, and chained: each is
// the right child of the id before it. A leaf has the two depths of its first id, and a bit for each of its first 64 ids
// (leafBits) that records whether the id is visible. Along a leaf, the left depth is constant, and the right depth grows by one
// per id. next finds the nearest leaf that meets a condition. split and insert add leaves, which invalidates pointers to other
// nodes.

// positionIndex holds the order of the ids of a sequence, and records which of them readers see. It is derived from the state,
// and never encoded.
//
// The order is an in-order traversal of the Fugue tree: the left children of an id, then the id, then its right children.
// Siblings are sorted by id. An id whose parents do not lead to the root is not reachable, and is left out. So are cycles.
//
// No change walks that tree, which may be deep or wide. Instead each id has two depths: how many left edges, and how many right
// edges lead from the root to it. The subtree of an id ends before the next id whose right depth is not greater. It begins after
// the last id before it whose left depth is not greater. A B-tree over the order finds both in O(log n).
type positionIndex struct {
	placements *spans[anchor] // the anchor (parent and side) of each run of ids in the sequence
	nodes      []indexNode    // the B-tree, by nodeID
	childLists []childList    // the children of its inner nodes
	root, end  nodeID         // end is an empty last leaf, at which every forward search stops
	leaves     spans[nodeID]  // the leaf of each reachable id
	initial    *forest        // the runs that the sequence had when the index was built
	// children maps an id to the runs that are attached to it. It has every run that had to wait for its parent. Of the other
	// runs, it omits the chained ones, and those in initial.
	children spans[*siblings]

	moved        map[Dot]*moveState // of a MovableList, by element
	pendingMoves []Dot              // the elements for which resolveMoves has yet to choose where they are visible

	// onVisibilityChange is called for ids that appear or disappear, while the sequence still has their elements. It may be nil.
	onVisibilityChange func(r Run, at offset, visible bool)
}

// siblings holds the right children of an id at index 0, and the left children at index 1.
type siblings [2]spans[struct{}]

// newPositionIndex creates the leaves in reading order, with one walk over the Fugue tree. Nothing is visible yet, and buildTree
// adds the inner nodes later. Leaves are split so that each live id is among the first leafBits ids of its leaf. So setVisible
// need not split a leaf, and works before buildTree has run.
func (s *sequence[E]) newPositionIndex() *positionIndex {
	segments := 2*s.placements.n + 1 // each run may split its parent's run, and the zero Dot has a leaf
	leaves := segments + s.numLive/leafBits + 1
	childLists := leaves/(initialFanOut-1) + 1
	o := &positionIndex{
		placements: &s.placements,
		initial:    forestOf(&s.placements),
		nodes:      make([]indexNode, 1, 1+leaves+childLists),
		childLists: make([]childList, 0, childLists),
	}

	// The walk yields segments (parts of runs) in reading order, but o.leaves must be filled in the order of ids. So byID records
	// the leaves of each segment, at an index that ascends with the ids. rooted marks the runs that the walk has reached.
	byID := make([]struct{ from, to nodeID }, segments)
	rooted := make([]bool, s.placements.n+1)
	o.initial.walk(Dot{}, func(b segment) {
		leafRange := &byID[b.runNumber+b.children] // runNumber is 1 + the index of the run, and children the index of the next child
		leafRange.from = nodeID(len(o.nodes))
		rooted[b.runNumber] = true

		for b.To-b.From >= leafBits {
			chunk := s.live.firstOverlap(Run{b.Actor, b.From + leafBits, b.To})
			if chunk == nil {
				break
			}

			cut := max(chunk.From, b.From+leafBits)
			o.add(indexNode{Run: Run{b.Actor, b.From, cut - 1}, left: b.left, right: b.right})
			b.From, b.right = cut, b.right.plus(cut-b.From)
		}

		leafRange.to = o.add(indexNode{Run: b.Run, left: b.left, right: b.right}) + 1
	})

	for _, leafRange := range byID {
		for id := leafRange.from; id < leafRange.to; id++ {
			o.leaves.push(o.nodes[id].Run, id)
		}
	}

	o.end = o.add(indexNode{})
	for i := range o.initial.runs {
		if !rooted[i+1] {
			o.attach(o.initial.runs[i], nil) // it does not lead to the root, so it waits in children
		}
	}

	return o
}

// leaf returns the leaf that contains an id, or nil if the id is not reachable.
func (o *positionIndex) leaf(d Dot) *indexNode {
	if entry := o.leaves.at(d); entry != nil {
		return &o.nodes[entry.v]
	}
	return nil
}

// attach adds a run. If its parent is not reachable yet, the run waits in o.children. Otherwise it is inserted into the order,
// and so are all runs that were waiting for it, breadth first. attach calls onInsert with each inserted run.
func (o *positionIndex) attach(run span[anchor], onInsert func(Run)) {
	mustWait := o.leaf(run.v.parent) == nil
	if mustWait || run.v != chained(run.head()) {
		if o.children.at(run.v.parent) == nil {
			o.children.insert(run.v.parent.run(), &siblings{})
		}
		o.children.at(run.v.parent).v[boolInt(run.v.left)].insert(run.Run, struct{}{})
	}

	if mustWait {
		return
	}

	for queue := []span[anchor](nil); ; run, queue = queue[0], queue[1:] {
		o.insertRun(run.Run, run.v)
		onInsert(run.Run)

		o.children.inside(run.Run, func(parent Run, entry *span[*siblings]) {
			for side := range entry.v {
				for child := range entry.v[side].all {
					queue = append(queue, span[anchor]{anchor{parent.head(), side == 1}, child.Run})
				}
			}
		})

		if len(queue) == 0 {
			return
		}
	}
}

// prevSibling returns the greatest id below d that has the anchor a, or zero. It may be in o.initial or in o.children, or it may
// be the id that is chained to the parent.
func (o *positionIndex) prevSibling(d Dot, a anchor) Dot {
	prevSibling := o.initial.prevSibling(d, a)
	if entry := o.children.at(a.parent); entry != nil {
		if before := entry.v[boolInt(a.left)].before(d); before != nil && prevSibling.Compare(before.head()) < 0 {
			prevSibling = before.head()
		}
	}

	next := Dot{a.parent.Actor, a.parent.Counter + 1}
	if !a.left && next.Compare(d) < 0 && prevSibling.Compare(next) < 0 && o.leaf(next) != nil && anchorAt(o.placements.at(next), next) == a {
		return next
	}

	return prevSibling
}

// insertRun inserts a run into the order. Its parent and its earlier siblings must already be in the index. A chained run without
// an earlier sibling only extends its parent's leaf. Any other run gets a new leaf, which goes after the subtree of the previous
// sibling, if there is one. Otherwise a left child goes before the parent's whole subtree, and a right child goes directly after
// the parent.
func (o *positionIndex) insertRun(r Run, a anchor) {
	entry := o.leaves.at(a.parent)
	prevSibling := o.prevSibling(r.head(), a)
	parent := &o.nodes[entry.v]
	if prevSibling.IsZero() && a == chained(r.head()) {
		entry.To, parent.To = r.To, r.To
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
	case a.left: // the parent's subtree begins after the last leaf whose left depth is less than the new one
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

// anchorAfter returns the anchor for a new id that is to follow d directly. n is the leaf of d. This is the rule of Fugue: the
// new id becomes the right child of d, unless d has one. In that case it becomes the left child of the id that follows d.
func (o *positionIndex) anchorAfter(n *indexNode, d Dot) anchor {
	if d.Counter < n.To {
		return anchor{Dot{d.Actor, d.Counter + 1}, true}
	}
	if next := o.next(n, forwards, anyNode); n.rightAt(d).less(next.right) { // d has a right child
		return anchor{next.head(), true}
	}

	return anchor{parent: d}
}

// cursorLeaf returns the leaf of a cursor's id, or nil.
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
		return o.anchorAfter(leaf, c.ID), true
	case c.ID.Counter > leaf.From: // inside a leaf, an id has no left child yet
		return anchor{c.ID, true}, true
	default:
		leaf = o.next(leaf, backwards, anyNode)
		return o.anchorAfter(leaf, Dot{leaf.Actor, leaf.To}), true
	}
}

// setVisible shows the ids r, which must be hidden, or hides them. It skips ids that are not reachable. It splits a leaf if an id
// lies beyond the leaf's bitmap. A text passes its characters, so that UTF-16 code units are counted.
func (o *positionIndex) setVisible(r Run, visible bool, chars []char) {
	o.leaves.inside(r, func(rest Run, entry *span[nodeID]) {
		for leaf := &o.nodes[entry.v]; rest.From <= rest.To; {
			if rest.From-leaf.From >= leafBits {
				leaf = o.split(leaf, rest.From)
			}

			part := Run{r.Actor, rest.From, min(rest.To, leaf.From+leafBits-1)}
			skip := rest.From - leaf.From
			mask, supplementary := lowBits(part.length())<<skip, uint64(0)
			if chars != nil {
				supplementary = supplementaryBits(chars[part.From-r.From:part.To-r.From+1]) << skip
			}
			if o.onVisibilityChange != nil {
				o.onVisibilityChange(part, o.offsetOf(leaf, part.From), visible)
			}

			if visible {
				o.setBits(leaf, leaf.visible|mask, leaf.supplementary|supplementary)
			} else {
				o.setBits(leaf, leaf.visible&^mask, leaf.supplementary&^supplementary)
			}

			rest.From = part.To + 1
		}
	})
}

// isVisible reports whether readers see an id.
func (o *positionIndex) isVisible(d Dot) bool {
	leaf := o.leaf(d)
	return leaf != nil && leaf.visible>>(d.Counter-leaf.From)&1 != 0
}

func (o *positionIndex) total() offset { return o.nodes[o.root].total }
func (o *positionIndex) len() int      { return o.nodes[o.root].total.pos }

// each yields the ids at up to n positions, starting at pos.
func (o *positionIndex) each(pos, n int, yield func(Run) bool) {
	if pos < 0 && n > 0 {
		pos, n = 0, n+pos
	}

	if n <= 0 || pos >= o.len() {
		return
	}

	n = min(n, o.len()-pos)
	leaf, d := o.find(pos, false)
	for rest := leaf.visible &^ lowBits(d.Counter-leaf.From); n > 0; {
		if rest == 0 {
			leaf = o.next(leaf, forwards, func(n *indexNode) bool { return n.total.pos > 0 })
			rest = leaf.visible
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

// ids returns the ids that the method each yields, merged into maximal runs.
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
