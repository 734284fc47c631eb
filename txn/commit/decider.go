package commit

import (
	"errors"
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file decides whether a block commits. Ledger.Apply calls decide for each Decision, with the ledger's lock held:
//
//  1. No earlier outcome forbids the attempt (mayCommit), and the decision is well formed (check).
//  2. No prepare of another block is in the way (obstacles). If one is, the answer is Held. A share may fail instead.
//  3. Each version that was read is current, and no variable that was read has changed since.
//  4. The patches among the writes fit, and the operations on variables yield deltas (effectsOf).
//  5. Only then does decide change states and variables, and record the commit. So a block takes effect wholly or not at all.
//
// Steps 1 to 3 and the patches are in examine, which a participant also runs for its vote. With a Conflict over a variable,
// Result.After tells the coordinator how far its replica of the variables must come before the next attempt.

// decider has the rules for atomic blocks: it validates reads, decides blocks, and applies those that commit. It also
// owns the state of blocks that span ledgers, whose rules are in decider_span.go.
//
// It knows only the parts below. All others reach it through the variableHooks.
type decider struct {
	number    int // Config.Number
	faults    *faults
	progress  *progress
	outcomes  *outcomes
	states    *states
	variables *variables
	watchers  *watchers

	spans  spans
	values byteCopier
}

// decide commits d if it may. alone says that d is all of its block, and not one ledger's share.
func (b *decider) decide(d Decision, alone bool) Result {
	if refusal, ok := b.examine(d, alone); !ok {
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

// examine says whether d may commit. It records each refusal, so that the same entry cannot commit when it comes a second
// time. Held is no refusal, and is not recorded. examine replaces the patches among the writes by values.
func (b *decider) examine(d Decision, alone bool) (refusal Result, ok bool) {
	if refusal, ok := b.outcomes.mayCommit(d.Attempt, d.Call); !ok {
		return refusal, false
	}
	if reason := d.check(); reason != "" {
		return b.outcomes.refuse(d.Attempt, invalid(reason)), false
	}

	switch wait, lost := b.obstacles(d, alone); {
	case len(lost) > 0:
		return b.outcomes.refuse(d.Attempt, Result{Code: Conflict, Stale: lost}), false
	case wait:
		return Result{Code: Held, Attempt: d.Attempt}, false
	}

	if stale := b.stale(d.Reads); len(stale) > 0 {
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

// stale returns the reads that do not name the current version, with that version, in key order.
func (b *decider) stale(reads []Read) []Read {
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

// write installs the versions that an attempt has made. It keeps their values.
func (b *decider) write(a Attempt, writes []Write) {
	b.watchers.addStep(writes)
	for _, w := range writes {
		b.states.commit(a, w, b.progress.pos)
		b.watchers.tellState(w.Key)
	}

	if len(writes) > 0 {
		b.watchers.tellWrites(writes)
	}
}

// cloneValues gives decoded writes memory of their own.
func (b *decider) cloneValues(writes []Write) []Write {
	for i := range writes {
		writes[i].Value = b.values.of(writes[i].Value, keptChunk)
	}
	return writes
}

// Validate returns those of reads that do not name the committed, current version, with the current
// one, in key order: the check of a read-only block. As with [Ledger.Load], the caller first makes sure
// that this replica is as far as the log was after the block's last read. A halted replica calls all reads stale.
func (l *Ledger) Validate(reads []Read) (stale []Read) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	stale = l.decider.addPrepared(l.decider.stale(reads), reads)
	if l.halt() != nil {
		return reads
	}

	return stale
}

// fewParts is how many reads are compared faster than they are put into a map.
const fewParts = 8

// isPlain is the fast path of check. It says that d has few reads, all of different states, and that its writes are of some
// of those states, in the same order.
func (d Decision) isPlain() bool {
	if len(d.Reads) > fewParts {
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

// check says what is wrong with d by itself; "" if nothing is.
func (d Decision) check() string {
	if d.isPlain() {
		return ""
	}

	written := make(map[StateKey]bool, len(d.Reads)) // has all that were read
	for i, r := range d.Reads {
		written[r.Key] = false
		if len(written) == i { // the map has not grown
			return "two reads of " + r.Key.String()
		}
	}

	for _, w := range d.Writes {
		switch twice, read := written[w.Key]; {
		case !read:
			return "a write of " + w.Key.String() + ", whose version was not read"
		case twice:
			return "two writes of " + w.Key.String()
		}

		written[w.Key] = true
	}

	return ""
}
