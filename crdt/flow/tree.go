package flow

// tree is an ordered set: an AVL tree, so that every operation visits O(log n) nodes whatever the order
// of the insertions. Its order is given with each call and must always be the same.
type tree struct {
	root *treeNode
	n    int
}

type treeNode struct {
	elem        any
	left, right *treeNode
	height      int
}

// insert adds e, which must not be there.
func (t *tree) insert(e any, order func(a, b any) int, steps *int64) {
	t.root = t.root.insert(e, order, steps)
	t.n++
}

// remove takes e out and says whether it was there.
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
	at := t.root
	for *steps++; at.left != nil; *steps++ {
		at = at.left
	}
	return at.elem
}

// max returns the greatest element; the tree must not be empty.
func (t *tree) max(steps *int64) any {
	at := t.root
	for *steps++; at.right != nil; *steps++ {
		at = at.right
	}
	return at.elem
}

// each yields the elements in ascending order until yield returns false.
func (t *tree) each(yield func(any) bool) bool { return t.root.each(yield) }

func (w *treeNode) each(yield func(any) bool) bool {
	return w == nil || w.left.each(yield) && yield(w.elem) && w.right.each(yield)
}

// from is each without the first elements, for which skips is true.
func (w *treeNode) from(skips, yield func(any) bool) bool {
	for w != nil && skips(w.elem) {
		w = w.right
	}
	return w == nil || w.left.from(skips, yield) && yield(w.elem) && w.right.each(yield)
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

	return w.balanced()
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

	return w.balanced(), true
}

func (w *treeNode) takeMin(steps *int64) (*treeNode, any) {
	*steps++
	if w.left == nil {
		return w.right, w.elem
	}

	var e any
	w.left, e = w.left.takeMin(steps)
	return w.balanced(), e
}

func (w *treeNode) h() int {
	if w == nil {
		return 0
	}
	return w.height
}

func (w *treeNode) balanceFactor() int { return w.left.h() - w.right.h() }

func (w *treeNode) measured() *treeNode {
	w.height = 1 + max(w.left.h(), w.right.h())
	return w
}

func (w *treeNode) balanced() *treeNode {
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
		return w.measured()
	}
}

func (w *treeNode) rotateRight() *treeNode {
	up := w.left
	w.left = up.right
	up.right = w
	w.measured()
	return up.measured()
}

func (w *treeNode) rotateLeft() *treeNode {
	up := w.right
	w.right = up.left
	up.left = w
	w.measured()
	return up.measured()
}
