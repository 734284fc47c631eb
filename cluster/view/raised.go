package view

// raised has, by kind and slot, the token that a slot had before a merge of pools raised it; 0 if none did. It is immutable.
//
// Such a slot keeps its holder, who had no chance to seal it before. So the holder seals it afterwards. Its activations
// end under the former token as they do when a slot moves, and none begins under the raised one. The release gives the
// slot back to the same holder. The registry cannot spare them that: it must make the same tables as earlier releases.
type raised map[string]*[Slots]uint64

// former is the token that a slot had before it was raised, or 0.
func (r raised) former(kind string, slot int) uint64 {
	if tokens := r[kind]; tokens != nil {
		return tokens[slot]
	}
	return 0
}

// after returns what is raised in the view next, where r is what is raised in old.
func (r raised) after(old, next *Table) (now raised) {
	for kind, p := range next.kinds {
		was := old.kinds[kind]
		if was == nil {
			continue
		}
		// In views that were not seen, a slot may have been away.
		repooled := was.id != p.id && next.Number == old.Number+1
		if !repooled && r[kind] == nil {
			continue
		}
		var tokens [Slots]uint64
		for slot, row := range p.rows {
			before, former := was.rows[slot], r.former(kind, slot)
			switch {
			case row.holder == 0 || row.holder != before.holder:
			case row.token == before.token, repooled && former != 0:
				tokens[slot] = former
			case repooled:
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
