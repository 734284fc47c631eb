package view

// raised has, by kind and slot, the fencing token that a slot had before a merge of pools raised it; 0 if none did. It is
// immutable. The Keeper and each Fence update theirs with every new view, by after.
//
// A merge (pools.go) changes a slot's token without changing its holder, which had no chance to seal the slot first. So the
// holder seals it afterwards. Its activations finish under the former token, as when a slot moves, and none begins under the
// raised token. The release then gives the slot back to the same holder. The Registry cannot avoid this, because it must
// make the same tables as earlier releases.
type raised map[string]*[Slots]uint64

// former is the token that a slot had before it was raised, or 0.
func (r raised) former(kind string, slot int) uint64 {
	if tokens := r[kind]; tokens != nil {
		return tokens[slot]
	}
	return 0
}

// after returns the raised slots of the view next, given that r has those of the view old. A slot stays raised while its
// holder and token stay the same.
func (r raised) after(old, next *Table) (now raised) {
	known := map[poolStep]*[Slots]uint64{} // Most kinds share their pool, and so their result.

	for kind, p := range next.kinds {
		was := old.kinds[kind]
		if was == nil {
			continue
		}

		// Only consecutive views prove a merge: in a skipped view, the slot may have had another holder.
		step := poolStep{from: was, to: p, former: r[kind], repooled: was.id != p.id && next.Number == old.Number+1}
		if !step.repooled && step.former == nil {
			continue
		}

		tokens, ok := known[step]
		if !ok {
			tokens = step.formerTokens()
			known[step] = tokens
		}
		if tokens == nil {
			continue
		}

		if now == nil {
			now = raised{}
		}
		now[kind] = tokens
	}

	return now
}

// poolStep is how the pool of a kind changes from one view to the next.
type poolStep struct {
	from, to *pool
	former   *[Slots]uint64 // the kind's entry in raised before the step; nil if it has none
	repooled bool
}

// formerTokens returns the kind's entry in raised after the step, or nil if no slot is raised.
func (s poolStep) formerTokens() *[Slots]uint64 {
	var tokens [Slots]uint64
	for slot := range s.to.rows {
		row := s.to.rows[slot]
		before := s.from.rows[slot]

		var former uint64
		if s.former != nil {
			former = s.former[slot]
		}

		switch {
		case row.holder == 0 || row.holder != before.holder: // it has moved, and is not raised any more
		case row.token == before.token, s.repooled && former != 0: // unchanged, or merged again: the first former token stays
			tokens[slot] = former
		case s.repooled: // raised in this view. In the same pool, a new token comes from a release instead
			tokens[slot] = before.token
		}
	}

	if tokens == ([Slots]uint64{}) {
		return nil
	}
	return &tokens
}
