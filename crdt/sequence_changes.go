package crdt

import (
	"slices"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// This file describes changes of a sequence as insertions and deletions at positions, which is what editors need. For JoinTrace,
// the positionIndex reports each run that appears or disappears to changeLog.add. For Changes, and for a join that replaces
// anchors or elements, the method changes compares two whole states.

// changeLog lists the changes that readers of a sequence see. Each change applies to the result of the previous ones.
type changeLog[E element[E]] []loggedChange[E]

type loggedChange[E any] struct {
	at       offset
	inserts  bool
	id       Dot // of the first element; inserted ones have consecutive ids
	elements []E
}

// add records that ids of s appear or disappear.
func (l *changeLog[E]) add(s *sequence[E], r Run, start offset, inserts bool) {
	if len(*l) == 0 || !(*l)[len(*l)-1].continues(r.head(), start.pos, inserts) {
		*l = append(*l, loggedChange[E]{at: start, inserts: inserts, id: r.head()})
	}
	last := &(*l)[len(*l)-1]
	last.elements = s.read(last.elements, r)
}

// continues reports whether ids from d on, which appear or disappear at pos, can be merged into c.
func (c *loggedChange[E]) continues(d Dot, pos int, inserts bool) bool {
	if n := len(c.elements); inserts {
		return c.inserts && pos == c.at.pos+n && d == Dot{c.id.Actor, c.id.Counter + uint64(n)}
	}
	return !c.inserts && pos == c.at.pos
}

// read appends the elements that readers see at the visible ids r.
func (s *sequence[E]) read(dest []E, r Run) []E {
	var zeroElement E
	return zeroElement.read(dest, &s.live, r)
}

// offsetAt returns the offset of a position, including its UTF-16 code units. The result is capped at the length.
func (o *positionIndex) offsetAt(pos int) offset {
	if pos >= o.len() {
		return o.total()
	}
	leaf, d := o.find(pos, false)
	return o.offsetOf(leaf, d.Counter)
}

// changes returns the changes that turn the value of s into the value of target, which may be any sequence. It walks the visible
// ids of both in lockstep. An id that is next on both sides stays, and is replaced only if its element differs. Otherwise the old
// id is deleted, unless it comes later in target. In that case the new id is inserted first.
func (s *sequence[E]) changes(target *sequence[E]) (log changeLog[E]) {
	o := target.positionIndex()
	oldRuns := s.positionIndex().ids(0, s.positionIndex().len())
	newRuns := o.ids(0, o.len())
	pos := 0

	popIDs := func(runs *[]Run, n int) Run {
		first := &(*runs)[0]
		r := runOf(first.head(), n)
		first.From = r.To + 1
		if first.From > first.To {
			*runs = (*runs)[1:]
		}

		return r
	}

	// comesLater reports whether d is visible in target at pos or later. Before pos, the value already equals that of target, so
	// offsets come from target's index.
	comesLater := func(d Dot) bool { return o.isVisible(d) && o.offsetOf(o.leaf(d), d.Counter).pos >= pos }
	var oldElements, newElements []E
	for len(oldRuns)+len(newRuns) > 0 {
		switch {
		case len(oldRuns) > 0 && len(newRuns) > 0 && oldRuns[0].head() == newRuns[0].head():
			n := int(min(oldRuns[0].length(), newRuns[0].length(), chunkLength))
			r := popIDs(&oldRuns, n)
			oldElements = s.read(oldElements[:0], r)
			newElements = target.read(newElements[:0], popIDs(&newRuns, n))
			if slices.CompareFunc(oldElements, newElements, E.compare) != 0 {
				log.add(s, r, o.offsetAt(pos), false)
				log.add(target, r, o.offsetAt(pos), true)
			}

			pos += n
		case len(oldRuns) > 0 && !comesLater(oldRuns[0].head()):
			log.add(s, popIDs(&oldRuns, 1), o.offsetAt(pos), false)
		default:
			log.add(target, popIDs(&newRuns, 1), o.offsetAt(pos), true)
			pos++
		}
	}

	return log
}

// deletedBy returns the live ids that a delta would delete, in reading order. Unreachable ids come last.
func (s *sequence[E]) deletedBy(delta *sequence[E]) (runs []Run) {
	var all []span[int]
	for d := range delta.dead.all {
		s.live.inside(d.Run, func(live Run, _ *span[[]E]) {
			o := s.positionIndex()
			o.leaves.walk(live, func(part Run, in *span[nodeID]) {
				pos := o.len()
				if in != nil {
					pos = o.offsetOf(&o.nodes[in.v], part.From).pos
				}
				all = append(all, span[int]{pos, part})
			})
		})
	}

	order.StableBy(all, func(a, b span[int]) int { return a.v - b.v })
	for _, part := range all {
		runs = append(runs, part.Run)
	}

	return runs
}
