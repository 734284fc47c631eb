package crdt

import (
	"slices"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// This file describes changes of a sequence as insertions and deletions at positions, which is what editors need. For
// JoinTrace, the positionIndex reports each run that appears or disappears to changeLog.add. For Changes, and for a join
// that replaces anchors or elements, changes compares two whole states.

// changeLog is what has changed for the readers of a sequence. Each change refers to the result of those before it.
type changeLog[E element[E]] []loggedChange[E]

type loggedChange[E any] struct {
	at       offset
	inserts  bool
	id       Dot // of the first element; inserted ones have consecutive ids
	elements []E
}

// add notes that ids of s appear or disappear.
func (l *changeLog[E]) add(s *sequence[E], r Run, at offset, inserts bool) {
	if len(*l) == 0 || !(*l)[len(*l)-1].continues(r.head(), at.pos, inserts) {
		*l = append(*l, loggedChange[E]{at: at, inserts: inserts, id: r.head()})
	}
	last := &(*l)[len(*l)-1]
	last.elements = s.read(last.elements, r)
}

// continues says whether ids from d on, which appear or disappear at pos, can be merged into c.
func (c *loggedChange[E]) continues(d Dot, pos int, inserts bool) bool {
	if n := len(c.elements); inserts {
		return c.inserts && pos == c.at.pos+n && d == Dot{c.id.Actor, c.id.Counter + uint64(n)}
	}
	return !c.inserts && pos == c.at.pos
}

// read appends what readers see at the shown ids r.
func (s *sequence[E]) read(to []E, r Run) []E {
	var kind E
	return kind.read(to, &s.live, r)
}

// offsetAt returns a position with its units of UTF-16. It is at most the length.
func (o *positionIndex) offsetAt(pos int) offset {
	if pos >= o.len() {
		return o.total()
	}
	leaf, d := o.find(pos, false)
	return o.offsetOf(leaf, d.Counter)
}

// changes returns what turns the value of s into that of any other sequence. It walks the shown ids of both in step. An id
// that is next on both sides stays, and is replaced only if its element differs. Otherwise the old id is deleted, unless it
// comes later in to. In that case the new id is inserted first.
func (s *sequence[E]) changes(to *sequence[E]) (log changeLog[E]) {
	o := to.positionIndex()
	old := s.positionIndex().ids(0, s.positionIndex().len())
	now := o.ids(0, o.len())
	pos := 0

	take := func(runs *[]Run, n int) Run {
		first := &(*runs)[0]
		r := runOf(first.head(), n)
		first.From = r.To + 1
		if first.From > first.To {
			*runs = (*runs)[1:]
		}

		return r
	}

	// comes says whether to shows d at pos or later. Before pos, the value is already that of to, so offsets come from its
	// index.
	comes := func(d Dot) bool { return o.shows(d) && o.offsetOf(o.leaf(d), d.Counter).pos >= pos }
	var was, is []E
	for len(old)+len(now) > 0 {
		switch {
		case len(old) > 0 && len(now) > 0 && old[0].head() == now[0].head():
			n := int(min(old[0].length(), now[0].length(), chunkLength))
			r := take(&old, n)
			was = s.read(was[:0], r)
			is = to.read(is[:0], take(&now, n))
			if slices.CompareFunc(was, is, E.compare) != 0 {
				log.add(s, r, o.offsetAt(pos), false)
				log.add(to, r, o.offsetAt(pos), true)
			}

			pos += n
		case len(old) > 0 && !comes(old[0].head()):
			log.add(s, take(&old, 1), o.offsetAt(pos), false)
		default:
			log.add(to, take(&now, 1), o.offsetAt(pos), true)
			pos++
		}
	}

	return log
}

// deletedBy returns the live ids that a delta would delete, in their order. Those that are not in the order come last.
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
