package view

// raisedTokens holds, by kind and slot, the fencing token that a slot had before a merge of pools raised it, or 0 if no merge
// did. It is immutable. The Keeper and each Fence replace theirs on every new view, by calling advance.
//
// A pool is a set of kinds that the same members host, and has one row for each slot. A merge of two pools (pools.go) changes a
// slot's token without changing its holder, which had no chance to seal the slot first, that is, to stop starting turns in it. So
// the holder seals it afterwards. Its activations finish under the previous token, as when a slot moves, and none begins under
// the raised token. The release then gives the slot back to the same holder. The Registry cannot avoid this, because it must
// compute the same tables as earlier releases.
type raisedTokens map[string]*[Slots]uint64

// previousToken returns the token that a slot had before it was raised, or 0.
func (r raisedTokens) previousToken(kind string, slot int) uint64 {
	if tokens := r[kind]; tokens != nil {
		return tokens[slot]
	}
	return 0
}

// advance returns the raised slots of the view next, given that r holds those of the view old. A slot stays raised while its
// holder and token stay the same.
func (r raisedTokens) advance(old, next *Table) (result raisedTokens) {
	cache := map[poolStep]*[Slots]uint64{} // Most kinds share their pool, and so their result.

	for kind, p := range next.kinds {
		oldPool := old.kinds[kind]
		if oldPool == nil {
			continue
		}

		// Only consecutive views prove a merge: in a skipped view, the slot may have had another holder.
		step := poolStep{from: oldPool, to: p, previous: r[kind], poolChanged: oldPool.id != p.id && next.Number == old.Number+1}
		if !step.poolChanged && step.previous == nil {
			continue
		}

		tokens, ok := cache[step]
		if !ok {
			tokens = step.previousTokens()
			cache[step] = tokens
		}
		if tokens == nil {
			continue
		}

		if result == nil {
			result = raisedTokens{}
		}
		result[kind] = tokens
	}

	return result
}

// poolStep describes how the pool of a kind changes from one view to the next.
type poolStep struct {
	from, to    *pool
	previous    *[Slots]uint64 // the kind's entry in raisedTokens before the step; nil if it has none
	poolChanged bool
}

// previousTokens returns the kind's entry in raisedTokens after the step, or nil if no slot is raised.
func (s poolStep) previousTokens() *[Slots]uint64 {
	var tokens [Slots]uint64
	for slot := range s.to.rows {
		row := s.to.rows[slot]
		before := s.from.rows[slot]

		var previous uint64
		if s.previous != nil {
			previous = s.previous[slot]
		}

		switch {
		case row.holder == 0 || row.holder != before.holder: // the slot has moved, and is no longer raised
		case row.token == before.token, s.poolChanged && previous != 0: // unchanged, or merged again: the first previous token stays
			tokens[slot] = previous
		case s.poolChanged: // raised in this view. In the same pool, a new token comes from a release instead
			tokens[slot] = before.token
		}
	}

	if tokens == ([Slots]uint64{}) {
		return nil
	}
	return &tokens
}
