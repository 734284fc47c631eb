package crdt

import (
	"math/bits"
	"slices"
)

// stretch is a node of the B-tree of an outline. A leaf is chained ids that follow each other in the order. A deletion only
// clears bits, so no node is ever removed.
type stretch struct {
	total    offset // what is shown
	right    depth  // the least depths
	left     int32
	self, up nodeID
	fork     int32 // 1 + its index in outline.forks; 0 in a leaf

	Run
	// A leaf has a bit for each of its first ids: whether it is shown, and takes two units of UTF-16. No later id is shown.
	shown, wide uint64
}

// nodeID is an index in outline.nodes, where 0 is unused. Pointers would cost the collector of a page as much as all other work.
type nodeID int32

// fork is the nodes below an inner node.
type fork struct {
	n     int
	below [fanOut]nodeID
}

const (
	leafBits      = 64
	fanOut        = 24
	plantedFanOut = 16 // leaves room for edits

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

// depth has 128 bits, because a few invented runs can be longer than 2^64 together.
type depth struct{ high, low uint64 }

func (d depth) plus(n uint64) depth {
	if d.low += n; d.low < n {
		d.high++
	}
	return d
}

func (d depth) less(o depth) bool { return d.high < o.high || d.high == o.high && d.low < o.low }

// rightAt returns the right depth of an id of the leaf.
func (n *stretch) rightAt(d Dot) depth { return n.right.plus(d.Counter - n.From) }

// include counts a node that has come below n.
func (n *stretch) include(part *stretch) {
	n.total, n.left = offset{n.total.pos + part.total.pos, n.total.units + part.total.units}, min(n.left, part.left)
	if part.right.less(n.right) {
		n.right = part.right
	}
}

// add stores a node. Pointers to the others are not valid afterwards.
func (o *outline) add(n stretch) nodeID {
	n.self = nodeID(len(o.nodes))
	o.nodes = append(o.nodes, n)
	return n.self
}

// addAbove is add for an inner node.
func (o *outline) addAbove(below []nodeID) nodeID {
	o.forks = append(o.forks, fork{})
	id := o.add(stretch{fork: int32(len(o.forks))})
	o.hold(id, below)
	return id
}

// hold makes a node the one above those, and above no others.
func (o *outline) hold(id nodeID, below []nodeID) {
	n, first := &o.nodes[id], &o.nodes[below[0]]
	f := &o.forks[n.fork-1]
	f.n, n.total, n.left, n.right = copy(f.below[:], below), offset{}, first.left, first.right
	for _, part := range below {
		o.nodes[part].up = id
		n.include(&o.nodes[part])
	}
}

// plant builds the tree, when there are only leaves, in their order.
func (o *outline) plant() {
	below := make([]nodeID, 0, plantedFanOut)
	for first, last := nodeID(1), o.end; first < last; first, last = last+1, o.root {
		for id := first; id <= last; id++ {
			if below = append(below, id); len(below) == plantedFanOut || id == last {
				o.root, below = o.addAbove(below), below[:0]
			}
		}
	}
}

func (o *outline) below(n *stretch) []nodeID {
	f := &o.forks[n.fork-1]
	return f.below[:f.n]
}

// row returns the nodes below the one above n, and the index of n there.
func (o *outline) row(n *stretch) (row []nodeID, i int) {
	f := &o.forks[o.nodes[n.up].fork-1]
	for f.below[i] != n.self {
		i++
	}
	return f.below[:f.n], i
}

func (o *outline) setBits(leaf *stretch, shown, wide uint64) {
	more := countBits(shown, wide).plus(offset{-leaf.total.pos, -leaf.total.units})
	leaf.shown, leaf.wide = shown, wide
	for n := leaf; n.self != 0; n = &o.nodes[n.up] {
		n.total.pos += more.pos
		n.total.units += more.units
	}
}

func anyStretch(*stretch) bool { return true }

// next returns the nearest leaf in a direction that fits. There must be one. An inner node must fit if and only if a leaf
// below it does.
func (o *outline) next(n *stretch, direction int, fits func(*stretch) bool) *stretch {
	for row, i := o.row(n); ; {
		if i += direction; i < 0 || i == len(row) {
			n = &o.nodes[n.up]
			row, i = o.row(n)
			continue
		}
		switch n = &o.nodes[row[i]]; {
		case !fits(n):
		case n.fork == 0:
			return n
		case direction == forwards:
			row, i = o.below(n), -1
		default:
			row = o.below(n)
			i = len(row)
		}
	}
}

// offsetOf counts what is shown before a counter of a leaf.
func (o *outline) offsetOf(n *stretch, counter uint64) offset {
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
func (o *outline) find(at int, units bool) (*stretch, Dot) {
	n := &o.nodes[o.root]
	for n.fork != 0 {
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
	for rest := n.shown; ; rest &= rest - 1 {
		if at--; units && n.wide&rest&-rest != 0 {
			at--
		}
		if at < 0 {
			return n, Dot{n.Actor, n.From + uint64(bits.TrailingZeros64(rest))}
		}
	}
}

// insert is add for a leaf, which it puts on one side of another. It returns the stored leaf.
func (o *outline) insert(leaf stretch, beside nodeID, side int) *stretch {
	id := o.add(leaf)
	o.leaves.insert(leaf.Run, id)
	for above := o.nodes[beside].up; above != 0; above = o.nodes[above].up {
		o.nodes[above].include(&leaf)
	}
	for n := id; ; {
		up := o.nodes[beside].up
		row, i := o.row(&o.nodes[beside])
		row, o.nodes[n].up = slices.Insert(row, i+max(side, 0), n), up // in place
		if o.forks[o.nodes[up].fork-1].n++; len(row) < fanOut {
			return &o.nodes[id]
		}
		if up == o.root {
			o.root = o.addAbove([]nodeID{up})
		}
		n, beside, side = o.addAbove(row[fanOut/2:]), up, forwards
		o.hold(up, row[:fanOut/2])
	}
}

// split makes a counter of a leaf the first of a leaf, and returns that one. It may add nodes.
func (o *outline) split(leaf *stretch, counter uint64) *stretch {
	stay := counter - leaf.From
	if stay == 0 {
		return leaf
	}
	rest := stretch{Run: Run{leaf.Actor, counter, leaf.To}, left: leaf.left, right: leaf.right.plus(stay)}
	rest.shown, rest.wide = leaf.shown>>stay, leaf.wide>>stay
	rest.total = countBits(rest.shown, rest.wide)
	o.setBits(leaf, leaf.shown&lowBits(stay), leaf.wide&lowBits(stay))
	leaf.To, o.leaves.at(leaf.head()).To = counter-1, counter-1
	return o.insert(rest, leaf.self, forwards)
}
