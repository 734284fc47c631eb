package crdt

import (
	"math/bits"
	"slices"
)

// This file has the B-tree inside a positionIndex. Its leaves are runs of ids in reading order, including deleted ids. Each node
// has the number of visible ids below it, which is used to convert a position to an id (find) and back (offsetOf). Each node also
// has the minimum left and right depth below it, so next can skip to the end of a Fugue subtree. All of these operations cost
// O(log n).
//
// The Fugue tree is the tree of anchors that orders the ids; it is not this B-tree. The left depth of an id is the number of left
// edges on the path from the Fugue tree's root to the id, and the right depth is the number of right edges. The fields of
// positionIndex that matter here are nodes and childLists (the storage), root, end (an empty last leaf), and leaves (the leaf of
// each id).

// indexNode is a node of the B-tree. A leaf is a run of ids that are adjacent in reading order, each the right child of the id
// before it. A deletion only clears bits, so no node is ever removed.
type indexNode struct {
	total        offset // the visible ids in or below this node
	right        depth  // the minimum right depth in or below this node; in a leaf, that of the first id
	left         int32  // the minimum left depth; all ids of a leaf have the same left depth
	self, parent nodeID
	childList    int32 // 1 + its index in positionIndex.childLists; 0 in a leaf

	Run
	// A leaf has two bits for each of its first leafBits ids: whether the id is visible, and whether its character takes two
	// UTF-16 code units. Later ids of the leaf are never visible.
	visible, supplementary uint64
}

// nodeID is an index in positionIndex.nodes, where 0 is unused. Indexes replace pointers because, in WebAssembly, garbage
// collection of pointers would cost as much as all other work.
type nodeID int32

// childList holds the children of an inner node.
type childList struct {
	n   int
	ids [fanOut]nodeID
}

const (
	leafBits      = 64
	fanOut        = 24
	initialFanOut = 16 // leaves spare capacity for edits

	forwards, backwards = 1, -1
)

// offset counts visible ids, and their UTF-16 code units.
type offset struct{ pos, units int }

func (a offset) plus(b offset) offset { return offset{a.pos + b.pos, a.units + b.units} }

func countBits(visible, supplementary uint64) offset {
	n := bits.OnesCount64(visible)
	return offset{n, n + bits.OnesCount64(supplementary)}
}

// lowBits returns a mask of the n lowest bits. All bits are set if n is 64 or more.
func lowBits(n uint64) uint64 { return 1<<n - 1 }

// depth counts right edges. It has 128 bits, because a few forged runs can be longer than 2^64 together.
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

// include updates the total and the depths of n for a new descendant.
func (n *indexNode) include(part *indexNode) {
	n.total = offset{n.total.pos + part.total.pos, n.total.units + part.total.units}
	n.left = min(n.left, part.left)
	if part.right.less(n.right) {
		n.right = part.right
	}
}

// add stores a node. This invalidates pointers to other nodes.
func (o *positionIndex) add(n indexNode) nodeID {
	n.self = nodeID(len(o.nodes))
	o.nodes = append(o.nodes, n)
	return n.self
}

// addInner stores a new inner node with the given children.
func (o *positionIndex) addInner(children []nodeID) nodeID {
	o.childLists = append(o.childLists, childList{})
	id := o.add(indexNode{childList: int32(len(o.childLists))})
	o.setChildren(id, children)
	return id
}

// setChildren sets the children of an inner node, and recomputes the node's totals and depths.
func (o *positionIndex) setChildren(id nodeID, children []nodeID) {
	n, first := &o.nodes[id], &o.nodes[children[0]]
	list := &o.childLists[n.childList-1]
	list.n, n.total, n.left, n.right = copy(list.ids[:], children), offset{}, first.left, first.right

	for _, child := range children {
		o.nodes[child].parent = id
		n.include(&o.nodes[child])
	}
}

// buildTree builds the inner nodes, level by level. Before it, nodes must hold only the leaves, in their order.
func (o *positionIndex) buildTree() {
	children := make([]nodeID, 0, initialFanOut)
	for first, last := nodeID(1), o.end; first < last; first, last = last+1, o.root {
		for id := first; id <= last; id++ {
			children = append(children, id)
			if len(children) == initialFanOut || id == last {
				o.root = o.addInner(children)
				children = children[:0]
			}
		}
	}
}

func (o *positionIndex) childrenOf(n *indexNode) []nodeID {
	list := &o.childLists[n.childList-1]
	return list.ids[:list.n]
}

// siblingsOf returns the children of n's parent, and the index of n among them.
func (o *positionIndex) siblingsOf(n *indexNode) (siblings []nodeID, i int) {
	list := &o.childLists[o.nodes[n.parent].childList-1]
	for list.ids[i] != n.self {
		i++
	}
	return list.ids[:list.n], i
}

// setBits replaces the bits of a leaf, and corrects the totals up to the root.
func (o *positionIndex) setBits(leaf *indexNode, visible, supplementary uint64) {
	change := countBits(visible, supplementary).plus(offset{-leaf.total.pos, -leaf.total.units})
	leaf.visible = visible
	leaf.supplementary = supplementary

	for n := leaf; n.self != 0; n = &o.nodes[n.parent] {
		n.total.pos += change.pos
		n.total.units += change.units
	}
}

func anyNode(*indexNode) bool { return true }

// next returns the nearest leaf in the given direction for which matches is true. Such a leaf must exist. An inner node must
// match if and only if a leaf below it does.
func (o *positionIndex) next(n *indexNode, direction int, matches func(*indexNode) bool) *indexNode {
	for siblings, i := o.siblingsOf(n); ; {
		i += direction
		if i < 0 || i == len(siblings) {
			n = &o.nodes[n.parent]
			siblings, i = o.siblingsOf(n)
			continue
		}

		n = &o.nodes[siblings[i]]
		switch {
		case !matches(n):
		case n.childList == 0:
			return n
		case direction == forwards:
			siblings = o.childrenOf(n)
			i = -1
		default:
			siblings = o.childrenOf(n)
			i = len(siblings)
		}
	}
}

// offsetOf returns the number of visible ids and code units before the id with the given counter in the leaf n.
func (o *positionIndex) offsetOf(n *indexNode, counter uint64) offset {
	before := lowBits(counter - n.From)
	total := countBits(n.visible&before, n.supplementary&before)
	for ; n.parent != 0; n = &o.nodes[n.parent] {
		siblings, i := o.siblingsOf(n)
		for _, other := range siblings[:i] {
			total = total.plus(o.nodes[other].total)
		}
	}

	return total
}

// find returns the id at an offset, and its leaf. The offset is a position, or a UTF-16 code unit if inUnits is set. The id must
// exist.
func (o *positionIndex) find(target int, inUnits bool) (*indexNode, Dot) {
	n := &o.nodes[o.root]
	for n.childList != 0 {
		for _, id := range o.childrenOf(n) {
			n = &o.nodes[id]
			width := n.total.pos
			if inUnits {
				width = n.total.units
			}

			if target < width {
				break
			}

			target -= width
		}
	}

	// Step over the leaf's visible ids, lowest bit first. A supplementary character takes two units.
	for rest := n.visible; ; rest &= rest - 1 {
		target--
		if inUnits && n.supplementary&rest&-rest != 0 {
			target--
		}

		if target < 0 {
			return n, Dot{n.Actor, n.From + uint64(bits.TrailingZeros64(rest))}
		}
	}
}

// insert stores a leaf, and puts it before (backwards) or after (forwards) the leaf neighbour. It splits each inner node that
// becomes full, up to the root. It returns the stored leaf, and invalidates pointers to other nodes.
func (o *positionIndex) insert(leaf indexNode, neighbour nodeID, side int) *indexNode {
	id := o.add(leaf)
	o.leaves.insert(leaf.Run, id)

	for ancestor := o.nodes[neighbour].parent; ancestor != 0; ancestor = o.nodes[ancestor].parent {
		o.nodes[ancestor].include(&leaf)
	}

	// Insert n among the siblings of neighbour. If that fills their parent, the upper half moves to a new node, which is inserted
	// one level up.
	for n := id; ; {
		parent := o.nodes[neighbour].parent
		siblings, i := o.siblingsOf(&o.nodes[neighbour])
		siblings, o.nodes[n].parent = slices.Insert(siblings, i+max(side, 0), n), parent // in place
		o.childLists[o.nodes[parent].childList-1].n++

		if len(siblings) < fanOut {
			return &o.nodes[id]
		}

		if parent == o.root {
			o.root = o.addInner([]nodeID{parent})
		}

		n = o.addInner(siblings[fanOut/2:])
		neighbour = parent
		side = forwards
		o.setChildren(parent, siblings[:fanOut/2])
	}
}

// split cuts a leaf before the id with the given counter, and returns the leaf that begins with that id. It may add nodes.
func (o *positionIndex) split(leaf *indexNode, counter uint64) *indexNode {
	headLength := counter - leaf.From
	if headLength == 0 {
		return leaf
	}

	rest := indexNode{Run: Run{leaf.Actor, counter, leaf.To}, left: leaf.left, right: leaf.right.plus(headLength)}
	rest.visible = leaf.visible >> headLength
	rest.supplementary = leaf.supplementary >> headLength
	rest.total = countBits(rest.visible, rest.supplementary)
	o.setBits(leaf, leaf.visible&lowBits(headLength), leaf.supplementary&lowBits(headLength))
	leaf.To, o.leaves.at(leaf.head()).To = counter-1, counter-1

	return o.insert(rest, leaf.self, forwards)
}
