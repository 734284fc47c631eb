package commit

import (
	"errors"
	"fmt"
)

// These functions turn one ledger into several (shards), and back. A restore splits the ledger of a backup (Part, Shed), and a
// backup merges all ledgers into one (Absorb). They are only for ledgers that are not yet applying a log. If a store fails during
// one of them, its ledger halts.

// Part returns the initial contents of a ledger other than ledger 0, at position 0. The new ledger has the states for which
// ledgerOf returns number, and all outcomes, so that no attempt that has ended can commit there.
func (l *Ledger) Part(number int, ledgerOf func(StateKey) int) *Ledger {
	s := l.Snapshot()
	defer s.Release()

	shard := NewLedger(Config{Number: number, Window: l.config.Window, Clients: l.config.Clients, KeptBytes: l.config.KeptBytes, NewStore: l.config.NewStore})
	shard.outcomes.copyFrom(&s.outcomes)

	_ = s.eachState(func(key StateKey, st state) {
		if ledgerOf(key) == number {
			shard.states.put(key, st)
		}
	})

	return shard
}

// Shed drops the states for which ledgerOf returns a number other than 0. Call it after [Ledger.Part] has copied them.
func (l *Ledger) Shed(ledgerOf func(StateKey) int) {
	s := l.Snapshot()
	defer s.Release()

	l.mu.Lock()
	defer l.mu.Unlock()

	_ = s.eachState(func(key StateKey, _ state) {
		if ledgerOf(key) != 0 {
			l.states.remove(key)
		}
	})
}

// Absorb merges all other ledgers into ledger 0. shards are ledgers 1 and up, in order. All ledgers must be as of the same moment.
// A prepared transaction ([Prepare]) takes effect if its coordinating ledger (Prepare.Home) had committed it by then.
func (l *Ledger) Absorb(shards []*Ledger) error {
	if l.config.Number != 0 {
		return errors.New("commit: only ledger 0 absorbs others")
	}

	snapshots := []*Snapshot{l.Snapshot()}
	snapshots[0].Release() // only its twoPhase field is needed, which is a copy; snapshots is indexed by ledger number

	for _, shard := range shards {
		s := shard.Snapshot()
		defer s.Release()
		snapshots = append(snapshots, s)
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	for i, s := range snapshots[1:] {
		if err := s.eachState(l.states.put); err != nil {
			return err
		}

		for a, p := range s.twoPhase.prepared {
			if p.Home >= len(snapshots) {
				return fmt.Errorf("commit: ledger %d has prepared %v for ledger %d, and there are %d", i+1, a, p.Home, len(shards))
			}

			if hasCommitted(snapshots[p.Home].twoPhase.decided, a, p.Sum) {
				l.decider.write(a, p.Share.Writes)
			}
		}

		l.outcomes.absorb(&s.outcomes)
	}

	l.decider.twoPhase.forgetCommits()

	// No prepares, commits or tallies ([Tally]) are left, so the snapshot needs no format after 4, unless the ledger is a region.
	if !l.regions.exists() {
		l.progress.setFormat(min(l.progress.format, formatV4))
	}

	return nil
}
