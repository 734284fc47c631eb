package tree

import "slices"

// These are epidemic broadcast trees (Plumtree). The root is the node where a payload originates. An eager link carries payloads,
// and a lazy link only announcements of their ids. A payload floods if it is sent over every link.

// Tree is one node's part of a tree. N identifies neighbours. In the zero Tree all links are eager, including those to new
// neighbours.
type Tree[N comparable] struct {
	pruned, grafted []N
	parent          N
	hasParent       bool
}

// Eager reports whether a neighbour is sent payloads. If not, it is sent announcements.
func (t *Tree[N]) Eager(n N) bool { return !slices.Contains(t.pruned, n) }

// Grafted reports whether a neighbour has asked for payloads. A node that knows that the root itself sends to all its neighbours
// uses this instead of Eager, and then not even the first payload floods.
func (t *Tree[N]) Grafted(n N) bool { return slices.Contains(t.grafted, n) }

// Prune makes the link to a neighbour lazy.
func (t *Tree[N]) Prune(n N) { t.pruned, t.grafted = with(t.pruned, n), without(t.grafted, n) }

// Graft makes the link to a neighbour eager.
func (t *Tree[N]) Graft(n N) { t.pruned, t.grafted = without(t.pruned, n), with(t.grafted, n) }

// Arrived records a payload in the tree of one root, and reports whether its sender is to be pruned. The first neighbour that
// brings a new payload becomes the parent, and the parent is never pruned. Otherwise two payloads that overtake each other on two
// links would prune both.
func (t *Tree[N]) Arrived(from N, duplicate bool) (prune bool) {
	if !t.hasParent && !duplicate {
		t.Adopt(from)
	}
	return duplicate && !(t.hasParent && t.parent == from)
}

// Adopt makes a neighbour the parent: one that has answered a graft, or the root itself. The next duplicate prunes the previous
// parent.
func (t *Tree[N]) Adopt(parent N) {
	t.parent = parent
	t.hasParent = true
}

// Forget drops all state about a neighbour that has left or restarted.
func (t *Tree[N]) Forget(n N) {
	t.pruned, t.grafted = without(t.pruned, n), without(t.grafted, n)
	t.hasParent = t.hasParent && t.parent != n
}

func with[N comparable](all []N, n N) []N {
	if slices.Contains(all, n) {
		return all
	}
	return append(all, n)
}

func without[N comparable](all []N, n N) []N {
	if i := slices.Index(all, n); i >= 0 {
		return slices.Delete(all, i, i+1)
	}
	return all
}

// Forest is one node's part of the trees of many roots. R identifies a root, or a root within a group.
type Forest[R, N comparable] struct {
	trees Recent[R, *Tree[N]]
}

// NewForest returns a forest that keeps the trees of the last limit roots that were used, and of at most twice as many. The
// next payload of a forgotten root floods.
func NewForest[R, N comparable](limit int) *Forest[R, N] {
	return &Forest[R, N]{Recent[R, *Tree[N]]{Limit: limit}}
}

// Of returns the tree of a root, creating it if there is none.
func (f *Forest[R, N]) Of(root R) *Tree[N] {
	if t := f.trees.young[root]; t != nil {
		return t
	}

	t := f.trees.old[root]
	if t == nil {
		t = &Tree[N]{}
	}

	f.trees.Put(root, t)
	return t
}

// Forget drops all state about a neighbour, in every tree.
func (f *Forest[R, N]) Forget(n N) {
	for _, t := range f.trees.young {
		t.Forget(n)
	}

	for _, t := range f.trees.old {
		t.Forget(n)
	}
}
