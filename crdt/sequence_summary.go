package crdt

// Reach summarises what a draft (an unapplied change; see [Operation]) does to a text or a list, and whether Inserted, Removed and
// Moved report all of its effects. Silos use it for authorization rules, whose decisions are based on those methods; applications
// do not need it.
type Reach struct {
	// Inserts reports whether the draft adds ids, and Cuts whether it deletes or moves any. They may be the same ids.
	Inserts, Cuts bool
	// Hollow reports whether the draft attaches an id to the tree that orders the elements (see [Placement]), but neither gives it
	// an element nor deletes it.
	Hollow bool
	// Lacks reports whether the state lacks content which the draft deletes or moves. Placements may arrive before their contents.
	Lacks bool
	// Hidden reports whether this build cannot decode an element which the draft inserts, deletes or moves.
	Hidden bool
}

// Reach compares a draft with the text.
func (t *Text) Reach(draft *Text) Reach {
	return charsIn(t).summarize(charsIn(draft), func(char) bool { return false })
}

// Reach compares a draft with the list.
func (l *List[T]) Reach(draft *List[T]) Reach { return l.core().summarize(draft.core()) }

// Reach is like [List.Reach].
func (l *MovableList[T]) Reach(draft *MovableList[T]) Reach { return l.asList().Reach(draft.asList()) }

// summarize describes what draft does to s; see Reach. undecodable reports whether this build cannot decode an element.
func (s *sequence[E]) summarize(draft *sequence[E], undecodable func(E) bool) (r Reach) {
	var moved []Dot
	inspect := func(elements []E) {
		for _, e := range elements {
			r.Hidden = r.Hidden || undecodable(e)
			if !e.movedElement().IsZero() {
				moved = append(moved, e.movedElement())
			}
		}
	}

	// checkUnknownContent is called with ids that the draft deletes or moves, and that are neither live nor dead in s. This is harmless
	// only if the draft itself introduces them.
	checkUnknownContent := func(ids Run) {
		r.Lacks = r.Lacks || !draft.placements.covers(ids) || s.placements.firstOverlap(ids) != nil
	}
	inspectRemoval := func(ids Run) {
		r.Cuts = true
		s.live.inside(ids, func(part Run, chunk *span[[]E]) { inspect(elementsOf(chunk, part)) })
		s.live.outside(ids, func(part Run) { s.dead.outside(part, checkUnknownContent) })
	}

	r.Inserts = draft.size() > 0
	for p := range draft.placements.all {
		draft.dead.outside(p.Run, func(part Run) { r.Hollow = r.Hollow || !draft.live.covers(part) })
	}

	for chunk := range draft.live.all {
		inspect(chunk.v)
	}

	for d := range draft.dead.all {
		inspectRemoval(d.Run)
	}

	for _, id := range moved { // ids that inspectRemoval appends meanwhile are not visited: a move of a move does nothing
		inspectRemoval(id.run())
	}

	return r
}
