package commit

import (
	"errors"
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file decides whether a transaction commits. Ledger.Apply calls decide for each Decision, with the ledger's lock held. The
// steps are:
//
//  1. No earlier outcome forbids the attempt (mayCommit), and the decision is well formed (check).
//  2. No other transaction that is prepared for two-phase commit conflicts with it (checkPrepares). If one does, the result is
//     Held. One ledger's part (branch) of a transaction that spans ledgers may fail instead.
//  3. Each version that was read is current, and no variable that was read has changed since.
//  4. The patches ([Diff]) among the writes apply cleanly, and the operations on variables yield deltas (effectsOf).
//  5. Only then does decide change states and variables, and record the commit. So a transaction takes effect completely or not
//     at all.
//
// Steps 1 to 3 and the patches are in checkDecision, which a participant also runs for its vote. After a Conflict over a
// variable, Result.After tells the coordinator which position its replica of the variables must reach before the next attempt.

// decider implements the commit rules: it validates reads, decides transactions, and applies those that commit. It also owns the
// state of transactions that span ledgers, whose rules are in twophase_decider.go.
//
// It depends only on the parts in its fields. All other parts are connected to it through variableHooks.
type decider struct {
	number    int // Config.Number
	faults    *faults
	progress  *progress
	outcomes  *outcomes
	states    *states
	variables *variables
	watchers  *watchers

	twoPhase twoPhase
	values   byteCopier
}

// decide commits d if it is allowed to. isWhole is true if d is the whole transaction rather than one ledger's branch.
func (b *decider) decide(d Decision, isWhole bool) Result {
	if refusal, ok := b.checkDecision(d, isWhole); !ok {
		return refusal
	}

	effects, err := b.variables.effectsOf(d)
	switch {
	case b.progress.haltOn(err):
		return Result{}
	case errors.Is(err, wire.ErrMissed): // an operation was prepared without a change that it must observe
		return b.outcomes.refuse(d.Attempt, Result{Code: Conflict, After: b.progress.pos})
	case err != nil:
		return b.outcomes.refuse(d.Attempt, invalid(err.Error()))
	}

	b.write(d.Attempt, b.cloneValues(d.Writes))
	b.variables.commit(effects)
	b.outcomes.commit(&d)

	return Result{Code: Committed, Attempt: d.Attempt}
}

// checkDecision reports whether d may commit. It records each refusal, so that a duplicate of the entry cannot commit later. Held
// is not a refusal, and is not recorded. checkDecision also replaces the patches among the writes with full values.
func (b *decider) checkDecision(d Decision, isWhole bool) (refusal Result, ok bool) {
	if refusal, ok := b.outcomes.mayCommit(d.Attempt, d.Call); !ok {
		return refusal, false
	}
	if reason := d.check(); reason != "" {
		return b.outcomes.refuse(d.Attempt, invalid(reason)), false
	}

	switch wait, conflicts := b.checkPrepares(d, isWhole); {
	case len(conflicts) > 0:
		return b.outcomes.refuse(d.Attempt, Result{Code: Conflict, Stale: conflicts}), false
	case wait:
		return Result{Code: Held, Attempt: d.Attempt}, false
	}

	if stale := b.staleReads(d.Reads); len(stale) > 0 {
		return b.outcomes.refuse(d.Attempt, Result{Code: Conflict, Stale: stale}), false
	}
	if b.variables.since(d.Checks, 0).Changed { // 0: collect no deltas
		return b.outcomes.refuse(d.Attempt, Result{Code: Conflict, After: b.progress.pos}), false
	}
	if err := b.states.applyPatches(d.Writes); err != nil {
		return b.outcomes.refuse(d.Attempt, invalid(err.Error())), false
	}

	return Result{}, b.states.err() == nil // the store may have failed to read a state
}

// staleReads returns the reads whose version is not current, each with the current version, in key order.
func (b *decider) staleReads(reads []Read) []Read {
	if b.faults.skipVersions.On() {
		return nil
	}

	var stale []Read
	for _, r := range reads {
		current, _ := b.states.get(r.Key)
		same := current.version == r.Version
		if mutations.Compiled && b.faults.sameVersion != nil {
			same = b.faults.sameVersion(r.Key, current.version, r.Version)
		}
		if !same {
			stale = append(stale, Read{Key: r.Key, Version: current.version})
		}
	}

	slices.SortFunc(stale, func(a, b Read) int { return a.Key.Compare(b.Key) })
	return stale
}

// write installs the versions that an attempt has written. It retains the values without copying them.
func (b *decider) write(a Attempt, writes []Write) {
	b.watchers.addStep(writes)
	for _, w := range writes {
		b.states.commit(a, w, b.progress.pos)
		b.watchers.notifyState(w.Key)
	}

	if len(writes) > 0 {
		b.watchers.notifyWrites(writes)
	}
}

// cloneValues copies the values of decoded writes, so that they no longer alias the entry.
func (b *decider) cloneValues(writes []Write) []Write {
	for i := range writes {
		writes[i].Value = b.values.clone(writes[i].Value, longLivedChunk)
	}
	return writes
}

// Validate checks the reads of a read-only transaction. It returns the reads whose version is not the committed, current one,
// each with the current version, in key order. As with [Ledger.Load], the caller must first make sure that this replica has
// reached the position that the log had after the transaction's last read. A halted replica reports all reads as stale.
func (l *Ledger) Validate(reads []Read) (stale []Read) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	stale = l.decider.addPreparedReads(l.decider.staleReads(reads), reads)
	if l.haltErr() != nil {
		return reads
	}

	return stale
}

// maxLinearReads is the number of reads up to which comparing them directly is faster than building a map.
const maxLinearReads = 8

// isTriviallyValid is the fast path of check. It reports whether d has only a few reads, all of different states, and its writes
// are to a subset of those states, in the same order.
func (d Decision) isTriviallyValid() bool {
	if len(d.Reads) > maxLinearReads {
		return false
	}

	writes := d.Writes
	for i, r := range d.Reads {
		for _, earlier := range d.Reads[:i] {
			if earlier.Key == r.Key {
				return false
			}
		}

		if len(writes) > 0 && writes[0].Key == r.Key {
			writes = writes[1:]
		}
	}

	return len(writes) == 0
}

// check returns why d is malformed, or "" if it is well formed.
func (d Decision) check() string {
	if d.isTriviallyValid() {
		return ""
	}

	written := make(map[StateKey]bool, len(d.Reads)) // has a key for each state that was read
	for i, r := range d.Reads {
		written[r.Key] = false
		if len(written) == i { // the map has not grown
			return "two reads of " + r.Key.String()
		}
	}

	for _, w := range d.Writes {
		switch isWritten, isRead := written[w.Key]; {
		case !isRead:
			return "a write of " + w.Key.String() + ", whose version was not read"
		case isWritten:
			return "two writes of " + w.Key.String()
		}

		written[w.Key] = true
	}

	return ""
}
