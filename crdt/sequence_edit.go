package crdt

import "fmt"

// This file creates and checks the deltas of texts and lists. Prepare and similar methods get an editBuilder from edit, record
// deletions and insertions in it, and call finish, which gives the insertions their ids. Later, admit checks such a delta against
// a replica's state, and effect checks its signature (sequence_idgen.go).

// BadEdit is the error for an invalid edit of a [Text] or a list. Nothing has changed.
type BadEdit struct {
	Reason string
	// Unknown reports whether the edit refers to an id that this replica lacks. The edit may succeed later.
	Unknown bool
}

// Error returns the reason, and what to do about it.
func (e *BadEdit) Error() string { return "crdt: " + e.Reason }

func badEdit(format string, args ...any) error {
	return &BadEdit{Reason: fmt.Sprintf(format, args...)}
}

func unknownID(d Dot) error {
	return &BadEdit{fmt.Sprintf("the edit names ids from %v on that are not known here: try again when this replica has caught up", d), true}
}

// editBuilder collects the delta of a change. It does not change the state, and allocates ids only after all edits have been
// validated.
type editBuilder[E element[E]] struct {
	state, delta *sequence[E]
	first        insertion[E] // most changes have only one insertion
	rest         []insertion[E]
	count        int // the total number of inserted elements
	err          error
}

type insertion[E any] struct {
	anchor
	elements []E
}

func (s *sequence[E]) edit() editBuilder[E] {
	d := &struct { // a single allocation holds all spans of a keystroke
		delta      sequence[E]
		live       [1]span[[]E]
		placements [1]span[anchor]
		dead       [1]span[struct{}]
	}{}

	d.delta.placements.first, d.delta.live.first, d.delta.dead.first = d.placements[:0], d.live[:0], d.dead[:0]
	return editBuilder[E]{state: s, delta: &d.delta}
}

func (e *editBuilder[E]) fail(err error) {
	if e.err == nil {
		e.err = err
	}
}

// checkRange checks that the state has n positions starting at pos.
func (e *editBuilder[E]) checkRange(pos, n int) bool {
	if length := e.state.positionIndex().len(); pos < 0 || n < 0 || n > length-pos {
		e.fail(badEdit("position %d with a count of %d is outside the length %d: read the value again, or use a cursor", pos, n, length))
	}
	return e.err == nil
}

func (e *editBuilder[E]) splice(pos, remove int, insert []E) {
	if !e.checkRange(pos, remove) {
		return
	}

	o := e.state.positionIndex()
	o.each(pos, remove, func(r Run) bool {
		e.delta.markDead(r)
		return true
	})

	if len(insert) > 0 {
		e.insert(o.cursor(pos, false), insert)
	}
}

// insert records an insertion at a cursor. It keeps the slice of elements.
func (e *editBuilder[E]) insert(cursor Cursor, elements []E) {
	switch a, ok := e.state.positionIndex().anchor(cursor); {
	case len(elements) == 0:
	case !ok:
		e.fail(unknownID(cursor.ID))
	case e.count == 0:
		e.first = insertion[E]{a, elements}
	default:
		e.rest = append(e.rest, insertion[E]{a, elements})
	}

	e.count += len(elements)
}

// checkKnown checks that the state has the placements of r, that is, its positions in the tree (see sequence.go).
func (e *editBuilder[E]) checkKnown(r Run) bool {
	if !r.validIDs() {
		e.fail(badEdit("%v is no run of ids: pass ids that the value has returned", r))
	} else if !e.state.placements.covers(r) {
		e.fail(unknownID(r.head()))
	}

	return e.err == nil
}

func (e *editBuilder[E]) delete(r Run) {
	if e.checkKnown(r) {
		e.state.dead.outside(r, e.delta.markDead)
	}
}

// finish gives the insertions consecutive ids, in their order, and returns the delta or nil. The ids come from m's Pen, or
// else from m itself. It fails with *DotReused if the state has one of them.
func (e *editBuilder[E]) finish(m *Minter) (*sequence[E], error) {
	if e.err != nil {
		return nil, e.err
	}

	d, signature := m.takeIDs(e.count)
	e.delta.signature = signature
	if e.count == 0 {
		return e.delta.orNil(), nil
	}

	if r, s := runOf(d, e.count), e.state; !r.validIDs() {
		return nil, badEdit("writer %d has no ids left below 2^53: continue under a new name", d.Actor)
	} else if s.placements.firstOverlap(r) != nil || s.live.firstOverlap(r) != nil || s.dead.firstOverlap(r) != nil {
		return nil, &DotReused{d}
	}

	for current, remaining := e.first, e.rest; ; current, remaining = remaining[0], remaining[1:] {
		e.delta.addPlacement(runOf(d, len(current.elements)), current.anchor)
		if len(current.elements) <= chunkLength {
			e.delta.adoptChunk(d, current.elements)
		} else {
			e.delta.storeElements(d, current.elements)
		}

		d.Counter += uint64(len(current.elements))
		if len(remaining) == 0 {
			return e.delta, nil
		}
	}
}

// footprint returns the ids that a delta inserts (Made), and those that it attaches to, moves or deletes (Needs).
func (s *sequence[E]) footprint() Footprint {
	var referenced []Dot
	for p := range s.placements.all {
		referenced = append(referenced, p.v.parent)
	}

	for chunk := range s.live.all {
		for _, e := range chunk.v {
			if moved := e.movedElement(); !moved.IsZero() {
				referenced = append(referenced, moved)
			}
		}
	}

	f := Footprint{Signature: s.signature, Made: *s.placements.ids(), Needs: contextOf(referenced)}
	f.Made.Join(s.live.ids())
	f.Needs.Join(s.dead.ids())

	return f
}

// effect returns the delta of a draft (a writer's unapplied change; see draft.go), which is a copy of the draft without its signature.
func (s *sequence[E]) effect(m *Minter) (*sequence[E], error) {
	if ok, err := m.checkSigned(s.footprint()); !ok {
		return nil, err
	}

	delta := s.clone()
	delta.signature = Signature{}
	return delta, nil
}

// admit checks the draft s against a state; see Admission. It also refuses an untrusted insertion that would never become
// visible: one without a placement, in a cycle, or as a descendant of an id that is not reachable in the state.
func (s *sequence[E]) admit(state *sequence[E], a *Admission) {
	if a.Stamps != nil { // a sequence has no timestamps, and no provisional dots
		return
	}

	// Stranger means that the writer is untrusted, Depends that the result depends on the state, and Hopeless that no replica will
	// admit the write.
	if a.Stranger && s.hasUnanchored(state) {
		a.Depends = true
		a.Refuse(Hopeless, "the change inserts something without a position: read the variable, and make the change again")
		return
	}

	// a.Work accumulates the cost of the check. a.Earlier has the ids that earlier writes have inserted.
	f := s.footprint()
	for _, ids := range [...][]Run{f.Made.runs, f.Needs.runs} {
		for _, r := range ids { // one run can cover many runs of the state
			state.placements.inside(r, func(Run, *span[anchor]) { a.Work++ })
		}
	}

	// novelty is what the draft would add to the state. novelty.differs is set if it gives a known id a different anchor or
	// element.
	novelty := state.compareDelta(s)
	if a.Earlier != nil && a.Earlier.overlaps(&f.Made) && !novelty.isEmpty() {
		// The draft may contradict an earlier write. In that case each reader rebuilds the positionIndex.
		a.Work += state.size() + int(min(a.Earlier.count(), 1<<20))
	}

	// This checks the signature, and that the state or earlier writes have all ids that the draft needs.
	a.checkSequence(f, state.placements.covers, novelty.differs)
	for p := range novelty.placements.all {
		// The parent is known, but not reachable. The writer may have seen it with a different anchor, which never reaches this replica.
		if a.Stranger && a.Refused == nil && state.placements.at(p.v.parent) != nil && state.positionIndex().leaf(p.v.parent) == nil {
			a.refuseOrphan() // refuses the write as if the parent had not arrived
		}
	}
}

// hasUnanchored reports whether a draft has an element without a placement, or may have a cycle. Other writers could not delete such
// elements. An honest writer gives a parent a lower counter than its children. So a run that is attached to a later id of the
// same writer and draft counts as a cycle.
func (s *sequence[E]) hasUnanchored(state *sequence[E]) (found bool) {
	for p := range s.placements.all {
		parent := p.v.parent
		found = found || parent.Actor == p.Actor && parent.Counter >= p.From && s.placements.at(parent) != nil
	}

	for chunk := range s.live.all {
		s.placements.outside(chunk.Run, func(r Run) { found = found || !state.placements.covers(r) })
	}

	return found
}
