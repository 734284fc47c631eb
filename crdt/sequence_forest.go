package crdt

import "sort"

// forest is a snapshot of the placements of a sequence (the parent and side of each run of ids; see sequence.go), sorted by parent, so
// that walk can list all ids in reading order in one pass. newPositionIndex uses it to build the index, and sequence.inserted uses
// it to order a delta, which may consist of several trees. It has indexes instead of pointers, which are costly for the garbage
// collector in WebAssembly.
type forest struct {
	runs     []span[anchor] // by id
	byParent []int32        // indexes into runs, sorted by parent, then left before right, then by id
	children []int32        // for each run, the index in byParent at which the children of its ids begin
}

// forestOf sorts the runs by parent in two stable passes: by the parent's counter and the side, then by the parent's actor.
func forestOf(placements *spans[anchor]) *forest {
	runs := append(make([]span[anchor], 0, placements.n), placements.first...)
	for _, page := range placements.rest {
		runs = append(runs, page...)
	}

	keys := make([]uint64, len(runs))
	sorted := make([]int32, len(runs))
	scratchIndexes := make([]int32, len(runs))

	for i := range runs {
		sorted[i] = int32(i)
		keys[i] = 2 * runs[i].v.parent.Counter
		if !runs[i].v.left {
			keys[i]++
		}
	}

	radixSort(sorted, scratchIndexes, keys)
	for i := range runs {
		keys[i] = uint64(runs[i].v.parent.Actor)
	}

	radixSort(sorted, scratchIndexes, keys)

	// Runs and parents both ascend now, so one pass finds where the children of each run begin. scratchIndexes is reused as
	// forest.children.
	for i, next := 0, 0; i < len(runs); i++ {
		for r := &runs[i].Run; next < len(runs); next++ {
			if p := &runs[sorted[next]].v.parent; p.Actor > r.Actor || p.Actor == r.Actor && p.Counter >= r.From {
				break
			}
		}

		scratchIndexes[i] = int32(next)
	}

	return &forest{runs, sorted, scratchIndexes}
}

// radixSort stably sorts indexes by their keys. It avoids function calls for comparisons, because programs for browsers are
// compiled without inlining.
func radixSort(indexes, buffer []int32, keys []uint64) {
	for shift := uint(0); shift < 64 && !isSortedByKey(indexes, keys); shift += 8 {
		var starts [257]int32
		for _, key := range keys {
			starts[key>>shift&255+1]++
		}

		for digit := range 256 {
			starts[digit+1] += starts[digit]
		}

		for _, i := range indexes {
			next := &starts[keys[i]>>shift&255]
			buffer[*next] = i
			*next++
		}

		copy(indexes, buffer)
	}
}

func isSortedByKey(indexes []int32, keys []uint64) bool {
	for i := 1; i < len(indexes); i++ {
		if keys[indexes[i]] < keys[indexes[i-1]] {
			return false
		}
	}

	return true
}

// searchParent returns the index in byParent of the first run whose parent is not before d.
func (f *forest) searchParent(d Dot) (i int) {
	for high := len(f.runs); i < high; {
		mid := (i + high) >> 1
		if p := &f.runs[f.byParent[mid]].v.parent; p.Actor < d.Actor || p.Actor == d.Actor && p.Counter < d.Counter {
			i = mid + 1
		} else {
			high = mid
		}
	}

	return i
}

// prevSibling returns the first id of the last run before d that has the anchor a, or zero.
func (f *forest) prevSibling(d Dot, a anchor) Dot {
	children := f.byParent[f.searchParent(a.parent):]
	if len(children) == 0 || f.runs[children[0]].v.parent != a.parent {
		return Dot{}
	}

	// Find the first run that sorts at or after d with the anchor a. Left children sort before right ones.
	i := sort.Search(len(children), func(i int) bool {
		child := &f.runs[children[i]]
		if child.v != a {
			return a.left || child.v.parent != a.parent
		}
		return !child.endsBefore(d)
	})
	if i == 0 || f.runs[children[i-1]].v != a {
		return Dot{}
	}

	return f.runs[children[i-1]].head()
}

// segment is a part of a run that walk has yet to visit, or yields. left and right are the depths of its first id, that is, the
// numbers of left and right edges on the path to it; see positionIndex.
type segment struct {
	Run
	left      int32
	right     depth
	runNumber int // 1 + the index of its run
	children  int // the index in byParent of its first child that walk has not visited
}

// walk yields top and all its descendants, in reading order. top must have no placement in the forest, so the walk encounters no
// cycle.
//
// It keeps a stack of segments. A segment without further children is yielded whole. Otherwise it is cut at the first anchor
// that has children. The part before the cut is yielded, and the children and the rest go on the stack. The rest comes after
// all left children. Among right children it is a sibling, and is ordered by its id.
func (f *forest) walk(top Dot, yield func(segment)) {
	runs := f.runs
	byParent := f.byParent
	for stack := []segment{{Run: top.run(), children: f.searchParent(top)}}; len(stack) > 0; {
		b := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if b.children == len(runs) || b.endsBefore(runs[byParent[b.children]].v.parent) {
			yield(b)
			continue
		}

		a, rest, left := runs[byParent[b.children]].v, b, b.left // b is cut where these children are attached
		for rest.children < len(runs) && runs[byParent[rest.children]].v == a {
			rest.children++
		}

		rest.From = a.parent.Counter + 1
		if a.left {
			rest.From, left = a.parent.Counter, left+1
		}

		rest.right = b.right.plus(rest.From - b.From)
		b.To = rest.From - 1
		if b.From <= b.To {
			yield(b)
		}

		// Push in reverse order, so that the first is visited first. restPending is true while the rest has yet to be pushed.
		// Each child has the right depth of the rest, whose first id is the parent (for left children) or a right child of it.
		restPending := rest.From <= rest.To
		for i := rest.children - 1; i >= b.children; i-- {
			child := &runs[byParent[i]]
			if restPending && (a.left || child.endsBefore(rest.head())) {
				stack = append(stack, rest)
				restPending = false
			}

			stack = append(stack, segment{child.Run, left, rest.right, int(byParent[i]) + 1, int(f.children[byParent[i]])})
		}

		if restPending {
			stack = append(stack, rest)
		}
	}
}

// inserted returns the live ids of a delta in reading order. The delta does not determine the order of subtrees that are attached
// to different ids outside it, so these are sorted by their ids. Ids in a cycle or without a placement come last.
func (s *sequence[E]) inserted() (runs []Run) {
	var seen spans[struct{}]
	add := func(r Run) { runs = append(runs, r) }
	f := forestOf(&s.placements)
	for p := range s.placements.all {
		if top := p.v.parent; s.placements.at(top) == nil && seen.at(top) == nil {
			f.walk(top, func(b segment) {
				seen.insert(b.Run, struct{}{})
				s.live.inside(b.Run, func(r Run, _ *span[[]E]) { add(r) })
			})
		}
	}

	for chunk := range s.live.all {
		seen.outside(chunk.Run, add)
	}

	return runs
}
