package flow

import (
	"bytes"
	"math/bits"

	"github.com/zeebo/xxh3"
)

// FoldBy groups the elements of in by the key that by returns, and joins of(e) over each group with join. The output has one
// entry for every group that is not empty, so no neutral element is needed. An element counts once, whatever its weight. by, of
// and join must be pure. join must be associative and commutative, and must not change its arguments. The values are comparable.
// An element that enters or leaves costs an expected O(log g) joins in a group of g elements.
//
// The elements of a group form a tree, and each node holds the join of everything below it, so join needs no
// inverse. Only the hashes of the encoded elements decide the shape of the tree. So the value depends on the set of
// elements, not on their order of arrival, even if join is not quite associative or commutative: a sum of floats is
// the same at every replica, bit for bit. It is still rounded, and must never become a NaN, which does not equal
// itself.
//
// Elements whose 64-bit hashes are equal are kept in a list. An attacker who can choose elements freely can construct such
// collisions, and so slow the fold down.
//
// Partial aggregates in the nodes of a balanced tree come from "General Incremental Sliding-Window Aggregation" (Tangwongsan,
// Hirzel, Schneider, Wu, VLDB 2015). The idea that the hashes of a set determine its tree comes from "Incremental Computation via
// Function Caching" (Pugh and Teitelbaum, POPL 1989). The tree is the binary trie without single-child nodes of "PATRICIA"
// (Morrison, JACM 15, 1968).
func FoldBy[K comparable, E any, V comparable](name string, in Node[E], by func(E) K, of func(E) V, join func(a, b V) V) Node[Entry[K, V]] {
	s := declare("fold-by", name, in.spec)
	s.addProblemIf(by == nil || of == nil || join == nil, "one of its functions is nil")
	joinBoxed := func(a, b any) any { return join(as[V](a), as[V](b)) }
	return node[Entry[K, V]](s, buildFold(boxedFunc(by), boxedFunc(of), joinBoxed, entries[K, V]()))
}

//go:noinline
func buildFold(by, valueOf func(any) any, join func(a, b any) any, entry twoParts) builder {
	return buildCore(func(in, out codec) core {
		newGroup := func() group { return &foldTrie{valueOf: valueOf, join: join, codec: in} }
		return &groupFold{
			op: "FoldBy", by: by, newGroup: newGroup, entry: entry, indexed: true, encodedKeys: keyedByEncoding(out),
			seen: weights{codec: in}, groups: make(map[any]group),
		}
	})
}

// foldTrie is one group of a FoldBy: a binary trie over the hashes of its elements, without nodes that have one child.
// groupFold (group.go) calls enter and leave, which recompute the values on the path to the root. The parameter steps counts the
// visited nodes, for Work.Steps.
type foldTrie struct {
	valueOf func(any) any
	join    func(a, b any) any
	codec   codec
	root    *trieNode
	buf     []byte

	hash func([]byte) uint64 // set by tests to force collisions, nil for the real hash function
}

// leafBit is the value of trieNode.bit in a leaf: one past the last bit of a hash.
const leafBit = 64

// trieNode is a node of the trie. All hashes below an inner node agree in the bits before bit, counted from the most significant
// bit. Hashes with a 0 at that bit are in the left subtree. A leaf holds one element. Further elements with the same hash are
// chained through next, in ascending order of their encodings.
type trieNode struct {
	hash        uint64 // in a leaf, the element's hash; in an inner node, any hash with the common prefix of its subtree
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
	f.root = f.insert(f.root, &trieNode{hash: f.hashOf(e), bit: leafBit, elem: e, value: f.valueOf(e)}, steps)
}

func (f *foldTrie) leave(e any, steps *int64) bool {
	root, found := f.remove(f.root, f.hashOf(e), e, steps)
	f.root = root
	return found
}

func (f *foldTrie) insert(root, leaf *trieNode, steps *int64) *trieNode {
	*steps++
	if root == nil {
		return leaf
	}

	firstDiffBit := bits.LeadingZeros64(root.hash ^ leaf.hash)
	// The new hash diverges from the prefix that all hashes below root share. So a new inner node above root branches at the
	// first differing bit.
	if firstDiffBit < root.bit {
		parent := &trieNode{hash: leaf.hash, bit: firstDiffBit, left: leaf, right: root}
		if goesRight(leaf.hash, firstDiffBit) {
			parent.left = root
			parent.right = leaf
		}

		return f.updateInner(parent)
	}

	if root.bit == leafBit { // the hashes are equal
		return f.chain(root, leaf, steps)
	}

	child := root.child(leaf.hash)
	*child = f.insert(*child, leaf, steps)
	return f.updateInner(root)
}

// chain inserts leaf into the list of leaves with the same hash, and returns the new head of the list.
func (f *foldTrie) chain(head, leaf *trieNode, steps *int64) *trieNode {
	*steps++
	if head != nil && bytes.Compare(f.codec.Append(nil, head.elem), f.codec.Append(nil, leaf.elem)) < 0 {
		head.next = f.chain(head.next, leaf, steps)
		return f.updateLeaf(head)
	}

	leaf.next = head
	return f.updateLeaf(leaf)
}

func (f *foldTrie) remove(root *trieNode, hash uint64, e any, steps *int64) (*trieNode, bool) {
	*steps++
	switch {
	case root == nil:
		return nil, false
	case root.bit == leafBit:
		return f.removeFromChain(root, e, steps)
	}

	child := root.child(hash)
	next, found := f.remove(*child, hash, e, steps)
	if !found {
		return root, false
	}

	*child = next
	switch {
	case root.left == nil:
		return root.right, true
	case root.right == nil:
		return root.left, true
	default:
		return f.updateInner(root), true
	}
}

func (f *foldTrie) removeFromChain(head *trieNode, e any, steps *int64) (*trieNode, bool) {
	*steps++
	switch {
	case head == nil:
		return nil, false
	case keyOf(f.codec, head.elem) == keyOf(f.codec, e):
		return head.next, true
	}

	next, found := f.removeFromChain(head.next, e, steps)
	if !found {
		return head, false
	}

	head.next = next
	return f.updateLeaf(head), true
}

// updateInner recomputes the value of an inner node from its children, and returns the node.
func (f *foldTrie) updateInner(inner *trieNode) *trieNode {
	inner.value = f.join(inner.left.value, inner.right.value)
	return inner
}

// updateLeaf recomputes the value of a leaf from its element and the leaves that are chained after it, and returns the leaf.
func (f *foldTrie) updateLeaf(leaf *trieNode) *trieNode {
	leaf.value = f.valueOf(leaf.elem)
	if leaf.next != nil {
		leaf.value = f.join(leaf.value, leaf.next.value)
	}
	return leaf
}

func (k *trieNode) child(hash uint64) **trieNode {
	if goesRight(hash, k.bit) {
		return &k.right
	}
	return &k.left
}

// goesRight reports whether hash belongs in the right subtree of a node that branches at bit.
func goesRight(hash uint64, bit int) bool { return hash>>(63-bit)&1 == 1 }
