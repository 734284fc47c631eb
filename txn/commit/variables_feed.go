package commit

import "slices"

// A feed delivers the deltas of each entry to one listener, in log order, under the ledger's lock. The silo uses it to serve
// devices whose variables are changed by groups, which are atomic sets of a device's changes (cluster/silo/internal/edges). The
// feed delivers nothing until the system record whose key was passed to [Ledger.Feed] exists, so it costs little in a cluster
// without groups.

// Fed is one notification of a feed: the changes that one entry has made to variables.
type Fed struct {
	Pos    uint64
	Deltas []Delta
	// Group is the position of the last entry with a group of changes, or of a later snapshot.
	Group uint64
	// Record is the value of the state whose key was passed to [Ledger.Feed].
	Record string
	// Gap is set if the deltas of earlier entries were not delivered.
	Gap bool
}

// feed holds the arguments of [Ledger.Feed], and the last value of the record that it has delivered.
type feed struct {
	key      StateKey
	callback func(Fed)
	record   string
}

// Feed calls callback for each entry that changes a variable or the record with the given key. Calls begin once the record
// exists, and end when cancel is called. A ledger has only one feed. callback must not block or call the ledger.
func (l *Ledger) Feed(key StateKey, callback func(Fed)) (cancel func()) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.feed = &feed{key: key, callback: callback}
	l.notifyFeed(nil, true)

	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.feed = nil
	}
}

// notifyFeed passes the deltas of an entry to the feed, if there is one.
func (l *Ledger) notifyFeed(deltas []Delta, gap bool) {
	if f := l.feed; f != nil {
		s, _ := l.states.memory.get(f.key)
		f.send(Fed{Pos: l.progress.pos, Deltas: deltas, Group: l.groups.last, Gap: gap}, s.value)
	}
}

// send completes a notification with the value of the feed's record, and delivers it if it contains anything new. Nothing is
// delivered while that value is empty, so the first notification afterwards has Gap set.
func (f *feed) send(notification Fed, record []byte) {
	rewritten := string(record) != f.record
	if rewritten {
		notification.Gap, f.record = notification.Gap || f.record == "", string(record)
	}

	if f.record != "" && (len(notification.Deltas) > 0 || notification.Gap || rewritten) {
		notification.Deltas = slices.Clone(notification.Deltas)
		notification.Record = f.record
		f.callback(notification)
	}
}
