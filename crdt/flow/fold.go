package flow

import (
	"bytes"
	"math/bits"

	"github.com/zeebo/xxh3"
)

// FoldBy groups the elements of in by the key that by returns, and joins of(e) over each group with join. The output
// has one entry for every group that is not empty, so no neutral element is needed. An element counts once, whatever
// its weight. by, of and join must be pure. join must be associative and commutative, and must not change its
// arguments. The values are comparable. An element that enters or leaves costs O(log g) joins in
// a group of g, expected.
//
// The elements of a group form a tree, and each node holds the join of everything below it, so join needs no
// inverse. Only the hashes of the encoded elements decide the shape of the tree. So the value depends on the set of
// elements, not on their order of arrival, even if join is not quite associative or commutative: a sum of floats is
// the same at every replica, bit for bit. It is still rounded, and must never become a NaN, which does not equal
// itself.
//
// Elements whose 64-bit hashes are equal are kept in a list. Strangers who can choose elements freely can make such
// elements, and so slow the fold down.
//
// Partial aggregates in the nodes of a balanced tree come from "General Incremental Sliding-Window Aggregation"
// (Tangwongsan, Hirzel, Schneider, Wu, VLDB 2015). That the hashes of a set decide its tree comes from "Incremental
// Computation via Function Caching" (Pugh and Teitelbaum, POPL 1989). The tree is the binary trie without nodes of
// one child of "PATRICIA" (Morrison, JACM 15, 1968).
func FoldBy[K comparable, E any, V comparable](name string, in Node[E], by func(E) K, of func(E) V, join func(a, b V) V) Node[Entry[K, V]] {
	s := declare("fold-by", name, in.spec)
	s.refuse(by == nil || of == nil || join == nil, "one of its functions is nil")
	joinBoxed := func(a, b any) any { return join(as[V](a), as[V](b)) }
	return node[Entry[K, V]](s, buildFold(boxedFunc(by), boxedFunc(of), joinBoxed, entries[K, V]()))
}

//go:noinline
func buildFold(by, of func(any) any, join func(a, b any) any, entry twoParts) builder {
	return buildCore(func(in, out codec) core {
		fresh := func() group { return &foldTrie{of: of, join: join, codec: in} }
		return &groupFold{
			op: "FoldBy", by: by, fresh: fresh, entry: entry, indexed: true, records: holdsRecords(out),
			seen: weights{codec: in}, groups: make(map[any]group),
		}
	})
}

// foldTrie is one group of a FoldBy: a binary trie over the hashes of its elements, without nodes that have one child.
// groupFold (group.go) calls enter and leave, which recompute the values on the path to the root.
type foldTrie struct {
	of    func(any) any
	join  func(a, b any) any
	codec codec
	root  *trieNode
	buf   []byte

	hash func([]byte) uint64 // in tests, so that hashes collide; nil for the real one
}

// leafBit is the bit of a leaf: one beyond the last of a hash.
const leafBit = 64

// trieNode is a node of the trie. Below an inner one the hashes agree in the bits before bit, counted from
// the highest; those with a 0 there are to the left. A leaf holds one element; further ones of the same
// hash follow in next, by ascending encoding.
type trieNode struct {
	hash        uint64 // of a leaf; of an inner node, one that agrees with all below in the bits before bit
	bit         int
	left, right *trieNode
	next        *trieNode
	elem        any
	value       any
}

func (f *foldTrie) hashOf(e any) uint64 {
	f.buf = f.codec.Append(f.buf[:0], e)
	if f.hash != nil {
		return f.hash(f.buf)
	}
	return xxh3.Hash(f.buf)
}

func (f *foldTrie) empty() bool { return f.root == nil }
func (f *foldTrie) value() any  { return f.root.value }

func (f *foldTrie) enter(e any, steps *int64) {
	f.root = f.insert(f.root, &trieNode{hash: f.hashOf(e), bit: leafBit, elem: e, value: f.of(e)}, steps)
}

func (f *foldTrie) leave(e any, steps *int64) bool {
	root, found := f.remove(f.root, f.hashOf(e), e, steps)
	f.root = root
	return found
}

func (f *foldTrie) insert(at, leaf *trieNode, steps *int64) *trieNode {
	*steps++
	if at == nil {
		return leaf
	}

	differ := bits.LeadingZeros64(at.hash ^ leaf.hash)
	// The new hash leaves the prefix that all below at share. So a new inner node above at branches at that bit.
	if differ < at.bit {
		up := &trieNode{hash: leaf.hash, bit: differ, left: leaf, right: at}
		if right(leaf.hash, differ) {
			up.left = at
			up.right = leaf
		}

		return f.joined(up)
	}

	if at.bit == leafBit { // the hashes are equal
		return f.chain(at, leaf, steps)
	}

	child := at.child(leaf.hash)
	*child = f.insert(*child, leaf, steps)
	return f.joined(at)
}

// chain puts leaf among those of its hash.
func (f *foldTrie) chain(at, leaf *trieNode, steps *int64) *trieNode {
	*steps++
	if at != nil && bytes.Compare(f.codec.Append(nil, at.elem), f.codec.Append(nil, leaf.elem)) < 0 {
		at.next = f.chain(at.next, leaf, steps)
		return f.chained(at)
	}

	leaf.next = at
	return f.chained(leaf)
}

func (f *foldTrie) remove(at *trieNode, hash uint64, e any, steps *int64) (*trieNode, bool) {
	*steps++
	switch {
	case at == nil:
		return nil, false
	case at.bit == leafBit:
		return f.unchain(at, e, steps)
	}

	child := at.child(hash)
	next, found := f.remove(*child, hash, e, steps)
	if !found {
		return at, false
	}

	*child = next
	switch {
	case at.left == nil:
		return at.right, true
	case at.right == nil:
		return at.left, true
	default:
		return f.joined(at), true
	}
}

func (f *foldTrie) unchain(at *trieNode, e any, steps *int64) (*trieNode, bool) {
	*steps++
	switch {
	case at == nil:
		return nil, false
	case keyOf(f.codec, at.elem) == keyOf(f.codec, e):
		return at.next, true
	}

	next, found := f.unchain(at.next, e, steps)
	if !found {
		return at, false
	}

	at.next = next
	return f.chained(at), true
}

// joined gives an inner node its value.
func (f *foldTrie) joined(at *trieNode) *trieNode {
	at.value = f.join(at.left.value, at.right.value)
	return at
}

// chained gives a leaf the value of it and of all that follow.
func (f *foldTrie) chained(at *trieNode) *trieNode {
	at.value = f.of(at.elem)
	if at.next != nil {
		at.value = f.join(at.value, at.next.value)
	}
	return at
}

func (k *trieNode) child(hash uint64) **trieNode {
	if right(hash, k.bit) {
		return &k.right
	}
	return &k.left
}

// right says on which side of a node at bit a hash belongs.
func right(hash uint64, bit int) bool { return hash>>(63-bit)&1 == 1 }
