package crdt

// Reach summarises what a draft does to a text or a list, and whether Inserted, Removed and Moved show all of that. Silos
// use it for rules, which decide by those methods; applications do not need it.
type Reach struct {
	// Inserts says that the draft adds ids, and Cuts that it deletes or moves any. Those may be the same ids.
	Inserts, Cuts bool
	// Hollow says that the draft gives a place to an id, but neither gives it an element nor deletes it.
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
			r.Hidden = r.Hidden || hidden(e)
			if !e.moves().IsZero() {
				moved = append(moved, e.moves())
			}
		}
	}

	// unfilled gets ids that the draft cuts, and that are neither live nor dead in s. That is harmless only if they are new
	// with the draft.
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

	for _, id := range moved { // ids that cut appends meanwhile are not visited: a move of a move does nothing
		cut(id.run())
	}

	return r
}
