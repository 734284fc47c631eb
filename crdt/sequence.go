package crdt

import (
	"cmp"
	"slices"
	"sync/atomic"
)

// This file has the state that texts and lists share, and its join. Each character or element has an id, and is attached to a
// tree as the left or right child of another id. Traversing the tree gives the order; see positionIndex. A deleted id loses its
// element but keeps its placement in the tree, because other ids may be attached to it.
//
// A join has two steps. compareDelta finds the new parts of the delta. apply adds them, and updates the position index and the
// hash tree, if earlier reads have built them. sequence_edit.go creates the deltas.

// sequence is the state of a Text, a List or a MovableList: a Fugue tree (Weidner and Kleppmann, "The Art of the Fugue", 2023).
// It stores two facts about each id, which are joined independently and may arrive in any order:
//
//	its placement   unknown < any one anchor < the root
//	its content     unknown < the elements, in their order < deleted
//
// An honest writer gives an id one anchor and one element. These orders make replicas agree if a writer does not. An id with two
// anchors is attached to the root. So a join can only shorten a path to the root, and hides nothing that any replica has shown.
type sequence[E element[E]] struct {
	placements spans[anchor]   // maximal runs, with the first id's anchor; each later id is the right child of the one before (see chained)
	live       spans[[]E]      // the elements, in slices (chunks) whose boundaries are arbitrary
	dead       spans[struct{}] // the deleted ids, as maximal runs
	numLive    int             // how many ids are live

	signature Signature                     // identifies the writer of a draft, a delta that no replica has accepted yet
	index     atomic.Pointer[positionIndex] // nil until positions are first read
	hashes    atomic.Pointer[hashTree]      // nil until the hash is first read
}

// element is what an id holds: char in a text, listItem in a list. The methods that take the live chunks ignore their
// receiver, and are called on a zero E.
type element[E any] interface {
	compare(E) int
	// hashBlockSize returns how many ids share a block of the hashTree. A change to one id rehashes its whole block.
	hashBlockSize() uint64
	// appendHashed appends the bytes that are hashed. They are never a prefix of another element's.
	appendHashed(b []byte) []byte
	// movedElement returns the id of the MovableList element that has moved to this id, or zero.
	movedElement() Dot
	// updateVisibility notifies the index that the ids r have received their placement or their elements, or are about to lose their
	// elements.
	updateVisibility(o *positionIndex, live *spans[[]E], r Run, elements []E, visible bool)
	// resolveMoves is called after all calls of updateVisibility for one delta. It chooses where moved elements are visible.
	resolveMoves(o *positionIndex, live *spans[[]E])
	// read appends the elements that readers see at the visible ids r.
	read(dest []E, live *spans[[]E], r Run) []E
}

const (
	// maxCounter is the greatest counter of an id. It is the largest safe integer in JavaScript.
	maxCounter = 1<<53 - 1
	// chunkLength limits how many elements a change copies, and the memory that one element can keep from being freed.
	chunkLength = 256
)

// validIDs reports whether a sequence can have these ids.
func (r Run) validIDs() bool {
	return r.Actor != 0 && r.From != 0 && r.From <= r.To && r.To <= maxCounter
}

// anchor is the placement of an id in the tree: its parent and its side. The zero Dot is the root, which has only right children.
type anchor struct {
	parent Dot
	left   bool
}

// chained returns the anchor of an id that was typed directly after the id before it.
func chained(d Dot) anchor { return anchor{parent: Dot{d.Actor, d.Counter - 1}} }

// anchorAt returns the anchor of the id d in a run of placements.
func anchorAt(placements *span[anchor], d Dot) anchor {
	if d.Counter == placements.From {
		return placements.v
	}
	return chained(d)
}

func (a anchor) valid() bool { return a == anchor{} || a.parent.run().validIDs() }

// elementsOf returns a part of a chunk.
func elementsOf[E any](chunk *span[[]E], part Run) []E {
	return chunk.v[part.From-chunk.From : part.To-chunk.From+1]
}

func elementAt[E any](live *spans[[]E], d Dot) (e E, ok bool) {
	if chunk := live.at(d); chunk != nil {
		return chunk.v[d.Counter-chunk.From], true
	}
	return e, false
}

// addPlacement gives the anchor a to the first id of r, and chains the others. None of them may have a placement yet. It merges r
// with the runs before and after it where the ids are chained, so that runs stay maximal.
func (s *sequence[E]) addPlacement(r Run, a anchor) {
	after := Dot{r.Actor, r.To + 1}
	if next := s.placements.at(after); next != nil && next.v == chained(after) {
		r.To = next.To
		s.placements.remove(after)
	}

	if a == chained(r.head()) {
		if before := s.placements.at(a.parent); before != nil {
			before.To = r.To
			return
		}
	}

	s.placements.insert(r, a)
}

// removePlacements removes the placements of the ids r.
func (s *sequence[E]) removePlacements(r Run) {
	s.placements.inside(r, func(part Run, in *span[anchor]) {
		old := *in
		s.placements.remove(part.head())
		if old.From < part.From {
			s.placements.insert(Run{r.Actor, old.From, part.From - 1}, old.v)
		}
		if rest := (Run{r.Actor, part.To + 1, old.To}); rest.From <= rest.To {
			s.placements.insert(rest, chained(rest.head()))
		}
	})
}

// storeElements stores copies of elements under consecutive ids, starting at d. The ids must be neither live nor dead.
func (s *sequence[E]) storeElements(d Dot, elements []E) {
	if chunk := s.live.at(Dot{d.Actor, d.Counter - 1}); chunk != nil && len(chunk.v)+len(elements) <= chunkLength {
		chunk.v, chunk.To = append(chunk.v, elements...), chunk.To+uint64(len(elements))
		s.numLive += len(elements)
		return
	}

	for ; len(elements) > 0; d.Counter += chunkLength {
		n := min(len(elements), chunkLength)
		s.adoptChunk(d, slices.Clone(elements[:n]))
		elements = elements[n:]
	}
}

// adoptChunk is like storeElements for a single chunk, but takes ownership of the slice instead of copying it.
func (s *sequence[E]) adoptChunk(d Dot, chunk []E) {
	s.live.insert(runOf(d, len(chunk)), chunk)
	s.numLive += len(chunk)
}

// eraseElements erases the elements of the ids r.
func (s *sequence[E]) eraseElements(r Run) {
	s.live.inside(r, func(part Run, chunk *span[[]E]) {
		erased := elementsOf(chunk, part)
		s.numLive -= len(erased)
		clear(erased)
		head := slices.Clip(chunk.v[:part.From-chunk.From])
		tail := chunk.v[part.To-chunk.From+1:]
		if len(head)+len(tail) < len(erased) { // copy a small remainder, so that the chunk's memory can be freed
			head = slices.Clone(head)
			tail = slices.Clone(tail)
		}

		if len(head) > 0 {
			chunk.v, chunk.To = head, part.From-1
		} else {
			s.live.remove(part.head())
		}

		if len(tail) > 0 {
			s.live.insert(runOf(Dot{r.Actor, part.To + 1}, len(tail)), tail)
		}
	})
}

// markDead deletes ids, and merges them with adjacent dead runs. Some may be dead already.
func (s *sequence[E]) markDead(r Run) {
	s.eraseElements(r)
	s.dead.outside(r, func(part Run) {
		before := s.dead.at(Dot{r.Actor, part.From - 1})
		next := s.dead.at(Dot{r.Actor, part.To + 1})
		switch {
		case before != nil && next != nil:
			end := next.To
			s.dead.remove(next.head())
			s.dead.at(Dot{r.Actor, part.From - 1}).To = end
		case before != nil:
			before.To = part.To
		case next != nil:
			next.From = part.From
		default:
			s.dead.insert(part, struct{}{})
		}
	})
}

// comparison is the result of comparing a delta with a state.
type comparison[E element[E]] struct {
	*sequence[E]      // the parts of the delta that the state lacks
	differs      bool // an id has a different anchor or element in the state
	overwrites   bool // for such an id, the state's anchor or element must be replaced
}

// conflict records that the delta and the state have different anchors or elements for an id. It returns stateLoses.
func (c *comparison[E]) conflict(stateLoses bool) bool {
	c.differs = true
	c.overwrites = c.overwrites || stateLoses
	return stateLoses
}

// compareDelta returns the parts of a delta that s lacks: placements, deletions, and elements that s has not deleted. If the two
// disagree about an id, the orders given at type sequence decide: the id moves to the root, or takes the greater element.
func (s *sequence[E]) compareDelta(delta *sequence[E]) comparison[E] {
	result := comparison[E]{sequence: &sequence[E]{}}
	for deltaSpan := range delta.placements.all {
		s.placements.walk(deltaSpan.Run, func(part Run, localSpan *span[anchor]) {
			d := part.head() // the ids after it are chained on both sides
			if a := anchorAt(deltaSpan, d); localSpan == nil {
				result.addPlacement(part, a)
			} else if existing := anchorAt(localSpan, d); a != existing && result.conflict(existing != anchor{}) { // two anchors join to the root
				result.addPlacement(d.run(), anchor{})
			}
		})
	}

	for deltaSpan := range delta.dead.all {
		s.dead.outside(deltaSpan.Run, result.markDead)
	}

	for deltaSpan := range delta.live.all {
		s.live.walk(deltaSpan.Run, func(part Run, localSpan *span[[]E]) {
			if localSpan == nil {
				s.dead.outside(part, func(r Run) { result.storeElements(r.head(), elementsOf(deltaSpan, r)) })
				return
			}

			deltaElements := elementsOf(deltaSpan, part)
			for i, e := range elementsOf(localSpan, part) {
				if order := deltaElements[i].compare(e); order != 0 && result.conflict(order > 0) {
					result.storeElements(Dot{part.Actor, part.From + uint64(i)}, deltaElements[i:i+1])
				}
			}
		})
	}

	return result
}

// join returns the novelty (the part of the delta that s lacked), or nil. If log is not nil, it receives the changes that are
// visible to readers.
func (s *sequence[E]) join(delta *sequence[E], log *changeLog[E]) *sequence[E] {
	novelty := s.compareDelta(delta)
	if novelty.isEmpty() {
		return nil
	}

	s.signature = cmp.Or(delta.signature, s.signature) // only drafts have a signature, and joining drafts keeps it
	switch {
	case novelty.overwrites && log != nil:
		before := s.clone()
		s.overwrite(novelty.sequence)
		*log = before.changes(s)
	case novelty.overwrites:
		s.overwrite(novelty.sequence)
	case log != nil:
		o := s.positionIndex()
		o.onVisibilityChange = func(r Run, at offset, visible bool) { log.add(s, r, at, visible) }
		s.apply(novelty.sequence)
		o.onVisibilityChange = nil
	default:
		s.apply(novelty.sequence)
	}

	return novelty.sequence
}

// overwrite is like apply, for a novelty that replaces anchors or elements. The next reader rebuilds the index and the hashes.
func (s *sequence[E]) overwrite(novelty *sequence[E]) {
	s.index.Store(nil)
	s.hashes.Store(nil)

	for p := range novelty.placements.all {
		s.removePlacements(p.Run)
	}

	for chunk := range novelty.live.all {
		s.eraseElements(chunk.Run)
	}

	s.apply(novelty)
}

// apply adds a novelty, which may be nil, and must not contradict s. It hides deleted ids before it erases their elements, so
// that the callback positionIndex.onVisibilityChange can still read them.
func (s *sequence[E]) apply(novelty *sequence[E]) {
	if novelty == nil {
		return
	}

	if h := s.hashes.Load(); h != nil {
		s.markStale(h, novelty)
	}

	var zeroElement E
	o := s.index.Load()
	for d := range novelty.dead.all {
		if o != nil {
			s.updateVisibility(o, d.Run, false)
		}
		s.markDead(d.Run)
	}

	for chunk := range novelty.live.all {
		s.storeElements(chunk.head(), chunk.v)
		if o != nil {
			zeroElement.updateVisibility(o, &s.live, chunk.Run, chunk.v, true)
		}
	}

	for p := range novelty.placements.all {
		s.addPlacement(p.Run, p.v)
	}

	if o != nil {
		s.attach(o, &novelty.placements)
	}
}

func (s *sequence[E]) updateVisibility(o *positionIndex, r Run, visible bool) {
	var zeroElement E
	s.live.inside(r, func(part Run, chunk *span[[]E]) {
		zeroElement.updateVisibility(o, &s.live, part, elementsOf(chunk, part), visible)
	})
}

// attach adds placements of s that the index lacks to the index, and shows the live ids that become reachable.
func (s *sequence[E]) attach(o *positionIndex, placements *spans[anchor]) {
	for p := range placements.all {
		o.attach(*p, func(r Run) { s.updateVisibility(o, r, true) })
	}
	var zeroElement E
	zeroElement.resolveMoves(o, &s.live)
}

// positionIndex returns the index of positions, and builds it at the first call. Several readers may call it at once. Each may
// build an index, and the first that is stored wins.
func (s *sequence[E]) positionIndex() *positionIndex {
	if s.index.Load() == nil {
		var zeroElement E
		o := s.newPositionIndex()
		for chunk := range s.live.all {
			zeroElement.updateVisibility(o, &s.live, chunk.Run, chunk.v, true)
		}

		zeroElement.resolveMoves(o, &s.live)
		o.buildTree()
		s.index.CompareAndSwap(nil, o)
	}

	return s.index.Load()
}

func (s *sequence[E]) isEmpty() bool { return s == nil || s.placements.n+s.live.n+s.dead.n == 0 }

func (s *sequence[E]) orNil() *sequence[E] {
	if s.isEmpty() {
		return nil
	}
	return s
}

func (s *sequence[E]) size() int { return max(s.numLive, s.placements.n) }

func (s *sequence[E]) lessOrEqual(o *sequence[E]) bool { return o.compareDelta(s).isEmpty() }

func (s *sequence[E]) equal(o *sequence[E]) bool {
	return s.numLive == o.numLive && s.lessOrEqual(o) && o.lessOrEqual(s)
}

func (s *sequence[E]) clone() *sequence[E] {
	out := &sequence[E]{
		placements: s.placements.clone(), live: s.live.clone(), dead: s.dead.clone(),
		numLive: s.numLive, signature: s.signature,
	}

	for chunk := range out.live.all {
		chunk.v = slices.Clone(chunk.v)
	}

	return out
}

// copyElements fills the ids of r with the elements that another sequence has for them.
func (s *sequence[E]) copyElements(src *sequence[E], r Run) {
	src.live.inside(r, func(part Run, chunk *span[[]E]) { s.storeElements(part.head(), elementsOf(chunk, part)) })
}

// contents yields the live ids in ascending order, with their elements.
func (s *sequence[E]) contents(yield func(Dot, E) bool) {
	for chunk := range s.live.all {
		for i, e := range chunk.v {
			if !yield(Dot{chunk.Actor, chunk.From + uint64(i)}, e) {
				return
			}
		}
	}
}
