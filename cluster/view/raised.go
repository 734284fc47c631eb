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
	for kind, p := range next.kinds {
		was := old.kinds[kind]
		if was == nil {
			continue
		}
		// Only consecutive views prove a merge: in a skipped view, the slot may have had another holder.
		repooled := was.id != p.id && next.Number == old.Number+1
		if !repooled && r[kind] == nil {
			continue
		}
		var tokens [Slots]uint64
		for slot, row := range p.rows {
			before, former := was.rows[slot], r.former(kind, slot)
			switch {
			case row.holder == 0 || row.holder != before.holder: // it has moved, and is not raised any more
			case row.token == before.token, repooled && former != 0: // unchanged, or merged again: the first former token stays
				tokens[slot] = former
			case repooled: // raised in this view. In the same pool, a new token comes from a release instead
				tokens[slot] = before.token
			}
		}
		if tokens == ([Slots]uint64{}) {
			continue
		}
		if now == nil {
			now = raised{}
		}
		now[kind] = &tokens
	}
	return now
}
