package commit

import "slices"

// A feed tells one listener the deltas of each entry, in log order, under the ledger's lock. The silo uses it to serve
// devices whose variables are changed by groups (cluster/silo/internal/edges). The feed is silent until a given record
// exists, so a cluster without groups pays little.

// Fed is what one entry has done to variables.
type Fed struct {
	Pos    uint64
	Deltas []Delta
	// Group is the position of the last entry with a group of changes, or of a later snapshot.
	Group uint64
	// Record is the value of the state whose key was passed to [Ledger.Feed].
	Record string
	// Gap says that the deltas of earlier entries were not told.
	Gap bool
}

// feed has the arguments of [Ledger.Feed], and the value of the state that it has passed on last.
type feed struct {
	key    StateKey
	tell   func(Fed)
	record string
}

// Feed calls tell for each entry that changes a variable, or the record with that key. Calls begin when the record exists,
// and end with cancel. A ledger has one feed. tell must return at once, and not use the ledger.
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

// tellFeed gives the deltas of an entry to the feed, if there is one.
func (l *Ledger) tellFeed(deltas []Delta, gap bool) {
	if f := l.feed; f != nil {
		s, _ := l.states.memory.get(f.key)
		f.send(Fed{Pos: l.progress.pos, Deltas: deltas, Group: l.groups.last, Gap: gap}, s.value)
	}
}

// send completes fed with the value of the feed's state, and passes it on if it has anything new. Nothing is told while that
// value is empty, so the first call after that has a Gap.
func (f *feed) send(fed Fed, record []byte) {
	rewritten := string(record) != f.record
	if rewritten {
		fed.Gap, f.record = fed.Gap || f.record == "", string(record)
	}

	if f.record != "" && (len(fed.Deltas) > 0 || fed.Gap || rewritten) {
		fed.Deltas = slices.Clone(fed.Deltas)
		fed.Record = f.record
		f.tell(fed)
	}
}
