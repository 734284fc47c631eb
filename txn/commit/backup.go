package commit

// SlotState is the number of the states by which silos claim slots of the grains whose durable state is here. Fields of
// grains have others.
const SlotState = 0

// Detach takes out of a capture what belongs to its cluster alone: the silos that deltas are kept for, the deltas, and
// which silo has claimed which slot. What is left is the state that another cluster can begin with, whose variables hold
// those deltas. A region loses its origin, and serves no global variable until a [SetRegion] begins another.
func (s *Snapshot) Detach() {
	s.variables.logged, s.variables.owed, s.detached = nil, nil, true
	s.region.Founded = false
}

// NextClient is the number that the next [Register] gets.
func (l *Ledger) NextClient() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.outcomes.nextClient
}

// SkipClients leaves out n client numbers, which the cluster of a backup may have given out after it. It is for a ledger that
// no log feeds yet.
func (l *Ledger) SkipClients(n uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.outcomes.skip(n)
}
