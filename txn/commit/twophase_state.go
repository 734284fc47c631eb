package commit

import (
	"context"
	"maps"
	"slices"
)

// This file holds one ledger's state for two-phase commit, and twophase_decider.go contains the rules that change it. A prepare (a
// transaction that this ledger has voted to commit) locks the states that it reads and writes until it is finished. It
// may already have committed at the coordinating ledger, so readers call the Await methods first.

// twoPhase is what a ledger knows about transactions that span several ledgers: its votes as a participant, and its commits as
// the coordinating ledger. The zero value is empty.
type twoPhase struct {
	prepared map[Attempt]*prepared
	locks    map[StateKey]stateLock
	decided  map[Attempt]decided // committed here, with the participants that may still ask
	tallies  map[int]Tally       // keyed by the other ledger; only the counts and the hashes are set
}

// prepared is a vote to commit. Its Prepare never changes.
type prepared struct {
	Prepare
	finished chan struct{} // closed when the prepare has released its states
}

// decided is a commit that is not settled yet: some participant may not have applied it.
type decided struct {
	sum          Sum
	participants []int
	counted      bool
	hashed       bool
}

// hasCommitted reports whether a coordinating ledger has committed the transaction with the given attempt and decision hash.
// unsettled holds that ledger's unsettled commits.
func hasCommitted(unsettled map[Attempt]decided, a Attempt, sum Sum) bool {
	d, ok := unsettled[a]
	return ok && d.sum == sum
}

// stateLock records which prepares keep a state from changing: either one writer, or any number of readers.
type stateLock struct {
	writer *prepared
	reads  int // the number of prepares that have read the state, including the writer
}

// addPrepare records a prepare, and locks its states. The caller has checked that it conflicts with no other prepare, so a writer
// is the only holder of its state. Each write has a read of the same state, so release can find all locks through the reads.
func (s *twoPhase) addPrepare(c Prepare) {
	if s.prepared == nil {
		s.prepared = map[Attempt]*prepared{}
		s.locks = map[StateKey]stateLock{}
	}

	p := &prepared{Prepare: c, finished: make(chan struct{})}
	s.prepared[c.Share.Attempt] = p

	for _, r := range c.Share.Reads {
		s.locks[r.Key] = stateLock{reads: s.locks[r.Key].reads + 1}
	}

	for _, w := range c.Share.Writes {
		s.locks[w.Key] = stateLock{writer: p, reads: 1}
	}
}

func (s *twoPhase) release(p *prepared) {
	for _, r := range p.Share.Reads {
		if n := s.locks[r.Key].reads; n > 1 {
			s.locks[r.Key] = stateLock{reads: n - 1}
		} else {
			delete(s.locks, r.Key)
		}
	}

	delete(s.prepared, p.Share.Attempt)
	close(p.finished)
}

func (s *twoPhase) decide(c Conclude) {
	if s.decided == nil {
		s.decided = map[Attempt]decided{}
	}
	s.decided[c.Share.Attempt] = decided{c.Sum, c.Participants, c.Counted, c.Hashed}
}

func (s *twoPhase) settle(a Attempt) { delete(s.decided, a) }

// forgetCommits drops the commits and the tallies ([Tally]), when no other ledger is left to ask for them.
func (s *twoPhase) forgetCommits() {
	s.decided = nil
	s.tallies = nil
}

// Await waits until the prepares that currently write any of the given states have finished. Their coordinating ledgers may
// already have committed them, so call Await before [Ledger.Load]. If ctx ends first, it returns the cause.
func (l *Ledger) Await(ctx context.Context, keys ...StateKey) error {
	for _, k := range keys {
		l.mu.RLock()
		p := l.decider.twoPhase.locks[k].writer
		l.mu.RUnlock()

		if p == nil {
			continue
		}

		select {
		case <-p.finished:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}

	return nil
}

// AwaitState is like Await, for one state number across all grains.
func (l *Ledger) AwaitState(ctx context.Context, state uint32) error {
	var keys []StateKey
	l.mu.RLock()
	for k := range l.decider.twoPhase.locks {
		if k.State == state {
			keys = append(keys, k)
		}
	}
	l.mu.RUnlock()

	return l.Await(ctx, keys...)
}

// AwaitReads is like Await, for use before [Ledger.Validate], which reports a state as stale while a prepare writes it.
func (l *Ledger) AwaitReads(ctx context.Context, reads []Read) error {
	if l.config.Number == 0 { // ledger 0 is always the coordinating ledger, and has no prepares
		return nil
	}

	for _, r := range reads {
		if err := l.Await(ctx, r.Key); err != nil {
			return err
		}
	}

	return nil
}

// AwaitPrepared waits until all current prepares have finished. If ctx ends first, it returns the cause.
func (l *Ledger) AwaitPrepared(ctx context.Context) error {
	l.mu.RLock()
	all := slices.Collect(maps.Values(l.decider.twoPhase.prepared))
	l.mu.RUnlock()

	for _, p := range all {
		select {
		case <-p.finished:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}

	return nil
}

// Pending counts the prepares that wait for their outcome, and the commits that are not settled.
func (l *Ledger) Pending() (prepares, decisions int) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return len(l.decider.twoPhase.prepared), len(l.decider.twoPhase.decided)
}

// capturedTwoPhase is a copy of a twoPhase at one moment.
type capturedTwoPhase struct {
	prepared map[Attempt]*prepared
	decided  map[Attempt]decided
	tallies  map[int]Tally
}

func (s *twoPhase) capture() capturedTwoPhase {
	return capturedTwoPhase{maps.Clone(s.prepared), maps.Clone(s.decided), maps.Clone(s.tallies)}
}

func sortedAttempts[V any](m map[Attempt]V) []Attempt {
	return slices.SortedFunc(maps.Keys(m), Attempt.Compare)
}

func (s capturedTwoPhase) write(e *recordWriter) {
	for _, a := range sortedAttempts(s.prepared) {
		e.record(recPrepared, s.prepared[a].body)
	}

	for _, a := range sortedAttempts(s.decided) {
		d := s.decided[a]
		e.record(recDecided, Conclude{Share: Decision{Attempt: a}, Participants: d.participants, Sum: d.sum, Counted: d.counted, Hashed: d.hashed}.body)
	}

	for _, other := range slices.Sorted(maps.Keys(s.tallies)) {
		e.record(recTally, s.tallies[other].body)
	}
}

// inheritWaiters is called when s, which comes from a snapshot, replaces old. Callers of Await keep waiting if s also has their
// prepare. All other callers are woken.
func (s *twoPhase) inheritWaiters(old *twoPhase) {
	for a, p := range old.prepared {
		if same := s.prepared[a]; same != nil {
			same.finished = p.finished
		} else {
			close(p.finished)
		}
	}
}
