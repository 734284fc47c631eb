package flow

// tree is an ordered set: an AVL tree, so that every operation visits O(log n) nodes whatever the order of the insertions. The
// comparison function is passed to each call and must always be the same. The parameter steps counts the visited nodes, for
// Work.Steps.
type tree struct {
	root *treeNode
	n    int
}

type treeNode struct {
	elem        any
	left, right *treeNode
	height      int
}

// insert adds e, which must not be in the tree.
func (t *tree) insert(e any, order func(a, b any) int, steps *int64) {
	t.root = t.root.insert(e, order, steps)
	t.n++
}

// remove removes e and reports whether it was in the tree.
func (t *tree) remove(e any, order func(a, b any) int, steps *int64) bool {
	root, ok := t.root.remove(e, order, steps)
	if ok {
		t.root = root
		t.n--
	}

	return ok
}

// min returns the least element; the tree must not be empty.
func (t *tree) min(steps *int64) any {
	current := t.root
	for *steps++; current.left != nil; *steps++ {
		current = current.left
	}
	return current.elem
}

// max returns the greatest element; the tree must not be empty.
func (t *tree) max(steps *int64) any {
	current := t.root
	for *steps++; current.right != nil; *steps++ {
		current = current.right
	}
	return current.elem
}

// each yields the elements in ascending order until yield returns false.
func (t *tree) each(yield func(any) bool) bool { return t.root.each(yield) }

func (w *treeNode) each(yield func(any) bool) bool {
	return w == nil || w.left.each(yield) && yield(w.elem) && w.right.each(yield)
}

// eachAfter is like each, but omits the leading elements for which skip returns true.
func (w *treeNode) eachAfter(skip, yield func(any) bool) bool {
	for w != nil && skip(w.elem) {
		w = w.right
	}
	return w == nil || w.left.eachAfter(skip, yield) && yield(w.elem) && w.right.each(yield)
}

func (w *treeNode) insert(e any, order func(a, b any) int, steps *int64) *treeNode {
	*steps++
	if w == nil {
		return &treeNode{elem: e, height: 1}
	}

	if order(e, w.elem) < 0 {
		w.left = w.left.insert(e, order, steps)
	} else {
		w.right = w.right.insert(e, order, steps)
	}

	return w.rebalance()
}

func (w *treeNode) remove(e any, order func(a, b any) int, steps *int64) (*treeNode, bool) {
	*steps++
	if w == nil {
		return nil, false
	}

	var ok bool
	switch c := order(e, w.elem); {
	case c < 0:
		w.left, ok = w.left.remove(e, order, steps)
	case c > 0:
		w.right, ok = w.right.remove(e, order, steps)
	case w.left == nil:
		return w.right, true
	case w.right == nil:
		return w.left, true
	default:
		ok = true
		w.right, w.elem = w.right.takeMin(steps)
	}

	if !ok {
		return w, false
	}

	return w.rebalance(), true
}

func (w *treeNode) takeMin(steps *int64) (*treeNode, any) {
	*steps++
	if w.left == nil {
		return w.right, w.elem
	}

	var e any
	w.left, e = w.left.takeMin(steps)
	return w.rebalance(), e
}

func (w *treeNode) heightOrZero() int {
	if w == nil {
		return 0
	}
	return w.height
}

func (w *treeNode) balanceFactor() int { return w.left.heightOrZero() - w.right.heightOrZero() }

func (w *treeNode) updateHeight() *treeNode {
	w.height = 1 + max(w.left.heightOrZero(), w.right.heightOrZero())
	return w
}

func (w *treeNode) rebalance() *treeNode {
	switch w.balanceFactor() {
	case 2:
		if w.left.balanceFactor() < 0 {
			w.left = w.left.rotateLeft()
		}
		return w.rotateRight()
	case -2:
		if w.right.balanceFactor() > 0 {
			w.right = w.right.rotateRight()
		}
		return w.rotateLeft()
	default:
		return w.updateHeight()
	}
}

func (w *treeNode) rotateRight() *treeNode {
	newRoot := w.left
	w.left = newRoot.right
	newRoot.right = w
	w.updateHeight()
	return newRoot.updateHeight()
}

func (w *treeNode) rotateLeft() *treeNode {
	newRoot := w.right
	w.right = newRoot.left
	newRoot.left = w
	w.updateHeight()
	return newRoot.updateHeight()
}
