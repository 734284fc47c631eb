package crdt

import (
	"math/bits"
	"slices"
)

// This file has the B-tree inside a positionIndex. Its leaves are runs of ids in the order of reading, deleted ids included.
// Each node has the number of shown ids below it, which turns a position into an id (find) and back (offsetOf). Each node
// also has the least left and right depth below it, so next can skip to the end of a subtree of Fugue. All of these cost
// O(log n).
//
// Fugue is the tree of anchors that orders the ids; it is not this B-tree. The left depth of an id is how many left edges lead
// from that tree's root to it, and the right depth how many right edges. The fields of positionIndex that matter here are nodes
// and childLists (the storage), root, end (an empty last leaf), and leaves (the leaf of each id).

// indexNode is a node of the B-tree. A leaf is a run of chained ids that follow each other in the order. A deletion only
// clears bits, so no node is ever removed.
type indexNode struct {
	total     offset // what is shown in or below this node
	right     depth  // the least right depth in or below this node; in a leaf, that of the first id
	left      int32  // the least left depth; all ids of a leaf have the same
	self, up  nodeID
	childList int32 // 1 + its index in positionIndex.childLists; 0 in a leaf

	Run
	// A leaf has a bit for each of its first leafBits ids: whether the id is shown, and whether its character takes two
	// units of UTF-16. No later id is shown.
	shown, wide uint64
}

// nodeID is an index in positionIndex.nodes, where 0 is unused. In WebAssembly, garbage collection of pointers would cost as
// much as all other work.
type nodeID int32

// childList is the nodes below an inner node.
type childList struct {
	n     int
	below [fanOut]nodeID
}

const (
	leafBits      = 64
	fanOut        = 24
	initialFanOut = 16 // leaves room for edits

	forwards, backwards = 1, -1
)

// offset counts shown ids, and their units of UTF-16.
type offset struct{ pos, units int }

func (a offset) plus(b offset) offset { return offset{a.pos + b.pos, a.units + b.units} }

func countBits(shown, wide uint64) offset {
	n := bits.OnesCount64(shown)
	return offset{n, n + bits.OnesCount64(wide)}
}

// lowBits has all bits set if n is 64 or more.
func lowBits(n uint64) uint64 { return 1<<n - 1 }

// depth counts right edges. It has 128 bits, because a few invented runs can be longer than 2^64 together.
type depth struct{ high, low uint64 }

func (d depth) plus(n uint64) depth {
	d.low += n
	if d.low < n {
		d.high++
	}
	return d
}

func (d depth) less(o depth) bool { return d.high < o.high || d.high == o.high && d.low < o.low }

// rightAt returns the right depth of an id of the leaf.
func (n *indexNode) rightAt(d Dot) depth { return n.right.plus(d.Counter - n.From) }

// include counts a node that has come below n.
func (n *indexNode) include(part *indexNode) {
	n.total = offset{n.total.pos + part.total.pos, n.total.units + part.total.units}
	n.left = min(n.left, part.left)
	if part.right.less(n.right) {
		n.right = part.right
	}
}

// add stores a node. Pointers to the others are not valid afterwards.
func (o *positionIndex) add(n indexNode) nodeID {
	n.self = nodeID(len(o.nodes))
	o.nodes = append(o.nodes, n)
	return n.self
}

// addAbove is add for an inner node.
func (o *positionIndex) addAbove(below []nodeID) nodeID {
	o.childLists = append(o.childLists, childList{})
	id := o.add(indexNode{childList: int32(len(o.childLists))})
	o.hold(id, below)
	return id
}

// hold makes below the children of an inner node, and computes the node's totals and depths anew.
func (o *positionIndex) hold(id nodeID, below []nodeID) {
	n, first := &o.nodes[id], &o.nodes[below[0]]
	f := &o.childLists[n.childList-1]
	f.n, n.total, n.left, n.right = copy(f.below[:], below), offset{}, first.left, first.right

	for _, part := range below {
		o.nodes[part].up = id
		n.include(&o.nodes[part])
	}
}

// buildTree builds the inner nodes, level by level. Before it, nodes must hold only the leaves, in their order.
func (o *positionIndex) buildTree() {
	below := make([]nodeID, 0, initialFanOut)
	for first, last := nodeID(1), o.end; first < last; first, last = last+1, o.root {
		for id := first; id <= last; id++ {
			below = append(below, id)
			if len(below) == initialFanOut || id == last {
				o.root = o.addAbove(below)
				below = below[:0]
			}
		}
	}
}

func (o *positionIndex) below(n *indexNode) []nodeID {
	f := &o.childLists[n.childList-1]
	return f.below[:f.n]
}

// row returns the children of n's parent, and the index of n among them.
func (o *positionIndex) row(n *indexNode) (row []nodeID, i int) {
	f := &o.childLists[o.nodes[n.up].childList-1]
	for f.below[i] != n.self {
		i++
	}
	return f.below[:f.n], i
}

// setBits replaces the bits of a leaf, and corrects the totals up to the root.
func (o *positionIndex) setBits(leaf *indexNode, shown, wide uint64) {
	more := countBits(shown, wide).plus(offset{-leaf.total.pos, -leaf.total.units})
	leaf.shown = shown
	leaf.wide = wide

	for n := leaf; n.self != 0; n = &o.nodes[n.up] {
		n.total.pos += more.pos
		n.total.units += more.units
	}
}

func anyNode(*indexNode) bool { return true }

// next returns the nearest leaf in a direction that fits. There must be one. An inner node must fit if and only if a leaf
// below it does.
func (o *positionIndex) next(n *indexNode, direction int, fits func(*indexNode) bool) *indexNode {
	for row, i := o.row(n); ; {
		i += direction
		if i < 0 || i == len(row) {
			n = &o.nodes[n.up]
			row, i = o.row(n)
			continue
		}

		n = &o.nodes[row[i]]
		switch {
		case !fits(n):
		case n.childList == 0:
			return n
		case direction == forwards:
			row = o.below(n)
			i = -1
		default:
			row = o.below(n)
			i = len(row)
		}
	}
}

// offsetOf counts what is shown before a counter of a leaf.
func (o *positionIndex) offsetOf(n *indexNode, counter uint64) offset {
	before := lowBits(counter - n.From)
	at := countBits(n.shown&before, n.wide&before)
	for ; n.up != 0; n = &o.nodes[n.up] {
		row, i := o.row(n)
		for _, other := range row[:i] {
			at = at.plus(o.nodes[other].total)
		}
	}

	return at
}

// find returns the id at a position, or at a unit of UTF-16, and its leaf. There must be one.
func (o *positionIndex) find(at int, units bool) (*indexNode, Dot) {
	n := &o.nodes[o.root]
	for n.childList != 0 {
		for _, id := range o.below(n) {
			n = &o.nodes[id]
			width := n.total.pos
			if units {
				width = n.total.units
			}

			if at < width {
				break
			}

			at -= width
		}
	}

	// Pass the leaf's shown ids, lowest bit first. A wide character takes two units.
	for rest := n.shown; ; rest &= rest - 1 {
		at--
		if units && n.wide&rest&-rest != 0 {
			at--
		}

		if at < 0 {
			return n, Dot{n.Actor, n.From + uint64(bits.TrailingZeros64(rest))}
		}
	}
}

// insert stores a leaf, and puts it before (backwards) or behind (forwards) the leaf beside. It splits each inner node that
// becomes full, up to the root. It returns the stored leaf. Pointers to other nodes are not valid afterwards.
func (o *positionIndex) insert(leaf indexNode, beside nodeID, side int) *indexNode {
	id := o.add(leaf)
	o.leaves.insert(leaf.Run, id)

	for above := o.nodes[beside].up; above != 0; above = o.nodes[above].up {
		o.nodes[above].include(&leaf)
	}

	// Put n into the row of beside. If that fills the row, its upper half becomes a new node, which goes into the row above.
	for n := id; ; {
		up := o.nodes[beside].up
		row, i := o.row(&o.nodes[beside])
		row, o.nodes[n].up = slices.Insert(row, i+max(side, 0), n), up // in place
		o.childLists[o.nodes[up].childList-1].n++

		if len(row) < fanOut {
			return &o.nodes[id]
		}

		if up == o.root {
			o.root = o.addAbove([]nodeID{up})
		}

		n = o.addAbove(row[fanOut/2:])
		beside = up
		side = forwards
		o.hold(up, row[:fanOut/2])
	}
}

// split cuts a leaf before the id with that counter, and returns the leaf that begins with it. It may add nodes.
func (o *positionIndex) split(leaf *indexNode, counter uint64) *indexNode {
	stay := counter - leaf.From
	if stay == 0 {
		return leaf
	}

	rest := indexNode{Run: Run{leaf.Actor, counter, leaf.To}, left: leaf.left, right: leaf.right.plus(stay)}
	rest.shown = leaf.shown >> stay
	rest.wide = leaf.wide >> stay
	rest.total = countBits(rest.shown, rest.wide)
	o.setBits(leaf, leaf.shown&lowBits(stay), leaf.wide&lowBits(stay))
	leaf.To, o.leaves.at(leaf.head()).To = counter-1, counter-1

	return o.insert(rest, leaf.self, forwards)
}
