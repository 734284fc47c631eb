package commit

// This file contains what backups and restores need in addition to a snapshot: they omit the data that belongs to the old
// cluster, and avoid its client numbers.

// SlotState is the state number of the records by which silos claim slots: see [ClaimOf]. No field of a grain has that
// number.
const SlotState = 0

// Detach removes from a snapshot the data that is specific to its cluster: the silos that deltas are kept for, those deltas, and
// the slot claims. Another cluster can start from the rest, provided that its variables already include those deltas. A region
// loses its [Origin], and serves no global variable until a [SetRegion] begins a new origin.
func (s *Snapshot) Detach() {
	s.detached = true
	s.region.Founded = false
}

// EachOwed is [Ledger.EachOwed] for all deltas that the ledger kept when [Ledger.Snapshot] was called. It also works after Detach.
func (s *Snapshot) EachOwed(each func(Delta) error) error {
	return s.variables.unlogged.each(s.devices.rows, each)
}

// NextClient is the number that the next [Register] gets.
func (l *Ledger) NextClient() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.outcomes.nextClient
}

// SkipClients skips n client numbers, which the original cluster may have assigned after a backup was taken. It is only for a
// ledger that is not yet applying a log.
func (l *Ledger) SkipClients(n uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.outcomes.skip(n)
}
