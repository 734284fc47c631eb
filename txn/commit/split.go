package commit

import (
	"errors"
	"fmt"
)

// These functions turn one ledger into several, and back. A restore splits the ledger of a backup (Part, Shed), and a backup
// merges all ledgers into one (Absorb). They are for ledgers that no log feeds yet. If a store fails meanwhile, its ledger
// has halted.

// Part returns what a ledger after ledger 0 begins with, at position 0: the states for which of returns its number, and all
// outcomes. So no attempt that has ended can commit there.
func (l *Ledger) Part(number int, of func(StateKey) int) *Ledger {
	s := l.Snapshot()
	defer s.Release()

	part := NewLedger(Config{Number: number, Window: l.config.Window, Clients: l.config.Clients, KeptBytes: l.config.KeptBytes, NewStore: l.config.NewStore})
	part.outcomes.copyFrom(&s.outcomes)

	_ = s.eachState(func(key StateKey, st state) {
		if of(key) == number {
			part.states.put(key, st)
		}
	})

	return part
}

// Shed drops the states for which of returns another number than 0, once [Ledger.Part] has taken them.
func (l *Ledger) Shed(of func(StateKey) int) {
	s := l.Snapshot()
	defer s.Release()

	l.mu.Lock()
	defer l.mu.Unlock()

	_ = s.eachState(func(key StateKey, _ state) {
		if of(key) != 0 {
			l.states.remove(key)
		}
	})
}

// Absorb makes ledger 0 the only one. Parts are ledgers 1 and up, in order. All must be as they were at one moment. A prepare
// takes effect if its home had committed it by then.
func (l *Ledger) Absorb(parts []*Ledger) error {
	if l.config.Number != 0 {
		return errors.New("commit: only ledger 0 absorbs others")
	}

	all := []*Snapshot{l.Snapshot()}
	all[0].Release() // only its spans are needed, and they are a copy; all is indexed by the number of the ledger

	for _, part := range parts {
		s := part.Snapshot()
		defer s.Release()
		all = append(all, s)
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	for i, s := range all[1:] {
		if err := s.eachState(l.states.put); err != nil {
			return err
		}

		for a, p := range s.spans.prepared {
			if p.Home >= len(all) {
				return fmt.Errorf("commit: ledger %d has prepared %v for ledger %d, and there are %d", i+1, a, p.Home, len(parts))
			}

			if commits(all[p.Home].spans.decided, a, p.Sum) {
				l.decider.write(a, p.Share.Writes)
			}
		}

		l.outcomes.absorb(&s.outcomes)
	}

	l.decider.spans.forgetCommits()

	// No prepares, commits or tallies are left, so the snapshot needs none of the later formats. That of a region does.
	if !l.regions.exists() {
		l.progress.setFormat(min(l.progress.format, formatV4))
	}

	return nil
}
