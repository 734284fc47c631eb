package commit

import "slices"

// Fed is what one entry has done to variables.
type Fed struct {
	Pos    uint64
	Deltas []Delta
	// Group is the position of the last entry with a group of changes, or of a later snapshot.
	Group uint64
	// Record is the value of the state that Feed was given.
	Record string
	// Gap says that the deltas of earlier entries were not told.
	Gap bool
}

// feed is what Feed was given, and what it has told.
type feed struct {
	key    StateKey
	tell   func(Fed)
	record string
}

// Feed has tell called with each entry that changes a variable or a state, from when that state exists until cancel is called.
// A ledger has one feed. tell must return at once, and not use the ledger.
func (l *Ledger) Feed(key StateKey, tell func(Fed)) (cancel func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.feed = &feed{key: key, tell: tell}
	l.tellFeed(nil, true)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.feed = nil
	}
}

func (l *Ledger) tellFeed(deltas []Delta, gap bool) {
	f := l.feed
	if f == nil {
		return
	}
	s, _ := l.states.get(f.key)
	rewritten := string(s.value) != f.record
	if rewritten {
		gap, f.record = gap || f.record == "", string(s.value)
	}
	if f.record != "" && (len(deltas) > 0 || gap || rewritten) {
		f.tell(Fed{Pos: l.pos, Deltas: slices.Clone(deltas), Group: l.lastGroup, Record: f.record, Gap: gap})
	}
}
