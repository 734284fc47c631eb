package crdt

import (
	"math/bits"
	"slices"
)

// stretch is a node of the B-tree of an outline. A leaf is chained ids that follow each other in the order. A deletion only
// clears bits, so no node is ever removed.
type stretch struct {
	total offset // what is shown
	left  int    // the least depths
	right depth
	up    *stretch
	below []*stretch // nil in a leaf

	Run
	// A leaf has a bit for each of its first ids: whether it is shown, and takes two units of UTF-16. No later id is shown.
	shown, wide uint64
}

const (
	leafBits = 64
	fanOut   = 24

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
	low, carry := bits.Add64(d.low, n, 0)
	return depth{d.high + carry, low}
}

func (d depth) less(o depth) bool { return d.high < o.high || d.high == o.high && d.low < o.low }

// rightAt returns the right depth of an id of the leaf.
func (n *stretch) rightAt(d Dot) depth { return n.right.plus(d.Counter - n.From) }

// include counts a node that has come below n.
func (n *stretch) include(part *stretch) {
	if n.total, n.left = n.total.plus(part.total), min(n.left, part.left); part.right.less(n.right) {
		n.right = part.right
	}
}

// hold makes n the node above those, and above no others.
func (n *stretch) hold(below []*stretch) *stretch {
	n.below, n.total, n.left, n.right = below, offset{}, below[0].left, below[0].right
	for _, part := range below {
		part.up = n
		n.include(part)
	}
	return n
}

// treeOf returns the root above two or more leaves.
func treeOf(level []stretch) *stretch {
	const width = fanOut * 2 / 3
	for len(level) > 1 {
		below := make([]*stretch, len(level))
		for i := range level {
			below[i] = &level[i]
		}
		level = make([]stretch, (len(below)+width-1)/width)
		for i := range level {
			level[i].hold(slices.Clip(below[i*width : min((i+1)*width, len(below))]))
		}
	}
	return &level[0]
}

func (n *stretch) setBits(shown, wide uint64) {
	more := countBits(shown, wide).plus(offset{-n.total.pos, -n.total.units})
	for n.shown, n.wide = shown, wide; n != nil; n = n.up {
		n.total.pos += more.pos
		n.total.units += more.units
	}
}

func anyStretch(*stretch) bool { return true }

// next returns the nearest leaf in a direction that fits. There must be one. An inner node must fit if and only if a leaf
// below it does.
func (n *stretch) next(direction int, fits func(*stretch) bool) *stretch {
	for n, i := n.up, slices.Index(n.up.below, n)+direction; ; {
		switch {
		case i < 0 || i == len(n.below):
			n, i = n.up, slices.Index(n.up.below, n)+direction
		case !fits(n.below[i]):
			i += direction
		case n.below[i].below == nil:
			return n.below[i]
		case direction == forwards:
			n, i = n.below[i], 0
		default:
			n, i = n.below[i], len(n.below[i].below)-1
		}
	}
}

// offsetOf counts what is shown before a counter of the leaf.
func (n *stretch) offsetOf(counter uint64) offset {
	before := lowBits(counter - n.From)
	at := countBits(n.shown&before, n.wide&before)
	for ; n.up != nil; n = n.up {
		for _, other := range n.up.below {
			if other == n {
				break
			}
			at = at.plus(other.total)
		}
	}
	return at
}

// find returns the id at a position, or at a unit of UTF-16, and its leaf. There must be one.
func (o *outline) find(at int, units bool) (*stretch, Dot) {
	n := o.root
	for n.below != nil {
		for _, n = range n.below {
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

// insert puts a new leaf on one side of another.
func (o *outline) insert(leaf, beside *stretch, side int) {
	o.leaves.insert(leaf.Run, leaf)
	n := beside.up
	leaf.up, n.below = n, slices.Insert(n.below, slices.Index(n.below, beside)+max(side, 0), leaf)
	for above := n; above != nil; above = above.up {
		above.include(leaf)
	}
	for ; len(n.below) == fanOut; n = n.up {
		if n.up == nil {
			o.root = new(stretch).hold([]*stretch{n})
		}
		half := (&stretch{up: n.up}).hold(append(make([]*stretch, 0, fanOut), n.below[fanOut/2:]...))
		n.hold(n.below[:fanOut/2])
		n.up.below = slices.Insert(n.up.below, slices.Index(n.up.below, n)+1, half)
	}
}

// split makes a counter of a leaf the first of a leaf, and returns that one.
func (o *outline) split(leaf *stretch, counter uint64) *stretch {
	stay := counter - leaf.From
	if stay == 0 {
		return leaf
	}
	rest := &stretch{Run: Run{leaf.Actor, counter, leaf.To}, left: leaf.left, right: leaf.right.plus(stay)}
	rest.setBits(leaf.shown>>stay, leaf.wide>>stay)
	leaf.setBits(leaf.shown&lowBits(stay), leaf.wide&lowBits(stay))
	leaf.To, o.leaves.at(leaf.head()).To = counter-1, counter-1
	o.insert(rest, leaf, forwards)
	return rest
}
