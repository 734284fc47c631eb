package crdt

// Reach says how far Inserted, Removed and Moved show what a draft does to a text or a list. Silos use it for rules;
// applications do not need it.
type Reach struct {
	// Inserts says that the draft takes places, and Cuts that it deletes or moves any. Those may be the same.
	Inserts, Cuts bool
	// Hollow says that it has a place which it neither fills nor deletes.
	Hollow bool
	// Lacks says that the state lacks content which the draft deletes or moves. Places may arrive before their contents.
	Lacks bool
	// Hidden says that this build cannot decode an element which the draft inserts, deletes or moves.
	Hidden bool
}

// Reach compares a draft with the text.
func (t *Text) Reach(draft *Text) Reach {
	return charsIn(t).reach(charsIn(draft), func(char) bool { return false })
}

// Reach compares a draft with the list.
func (l *List[T]) Reach(draft *List[T]) Reach { return l.core().reach(draft.core()) }

// Reach is as [List.Reach].
func (l *MovableList[T]) Reach(draft *MovableList[T]) Reach { return l.list().Reach(draft.list()) }

func (s *sequence[E]) reach(draft *sequence[E], hidden func(E) bool) (r Reach) {
	var moved []Dot
	see := func(elements []E) {
		for _, e := range elements {
			if r.Hidden = r.Hidden || hidden(e); !e.moves().IsZero() {
				moved = append(moved, e.moves())
			}
		}
	}
	unfilled := func(ids Run) {
		r.Lacks = r.Lacks || !draft.places.covers(ids) || s.places.meeting(ids) != nil
	}
	cut := func(ids Run) {
		r.Cuts = true
		s.live.inside(ids, func(part Run, chunk *span[[]E]) { see(elementsOf(chunk, part)) })
		s.live.outside(ids, func(part Run) { s.dead.outside(part, unfilled) })
	}
	r.Inserts = draft.size() > 0
	for p := range draft.places.all {
		draft.dead.outside(p.Run, func(part Run) { r.Hollow = r.Hollow || !draft.live.covers(part) })
	}
	for chunk := range draft.live.all {
		see(chunk.v)
	}
	for d := range draft.dead.all {
		cut(d.Run)
	}
	for _, id := range moved { // not those that it adds: a move of a move does nothing
		cut(id.run())
	}
	return r
}
