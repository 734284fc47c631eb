package commit

import "slices"

// This file contains the decider's rules for transactions that span ledgers, which use two-phase commit. Each participant logs a
// Prepare. The coordinating ledger (Prepare.Home) logs a Conclude or an Abort. Then each participant logs a Finish, and the
// coordinating ledger logs a Settled.
//
// A branch of a transaction (Share) is the part of its commit record that concerns one ledger, and a Sum is the hash of the whole
// record.
//
// Only the coordinating ledger's log decides: whichever of Conclude and Abort comes first there wins. The coordinating ledger
// keeps a commit in twoPhase.decided until it is settled, even if outcomes forgets the client. So a participant that asks late is
// never told Aborted or Forgotten for a transaction that has committed. Any command may arrive twice, and the duplicate changes
// nothing.

// checkPrepares checks whether d conflicts with a prepare. d must wait for a prepare that has read a state that d writes, or that
// writes a state that d has read.
//
// isWhole is true if d is a whole transaction rather than one ledger's branch. A branch that has read the version which a prepare
// replaces fails instead of waiting, and those reads are returned in conflicts. The branch's transaction may hold locks in other
// ledgers, so waiting could cause a deadlock.
func (b *decider) checkPrepares(d Decision, isWhole bool) (wait bool, conflicts []Read) {
	if len(b.twoPhase.locks) == 0 {
		return false, nil
	}

	for _, r := range d.Reads {
		if b.twoPhase.locks[r.Key].writer == nil {
			continue
		}

		if current, _ := b.states.get(r.Key); !isWhole && current.version == r.Version {
			conflicts = append(conflicts, r)
		}

		wait = true
	}

	return wait || !(isWhole && b.faults.ignoreReadLocks.On()) && slices.ContainsFunc(d.Writes, func(w Write) bool {
		return b.twoPhase.locks[w.Key].reads > 0
	}), conflicts
}

// prepare casts a participant's vote. A duplicate gets the same result.
func (b *decider) prepare(c Prepare) Result {
	d := c.Share
	if b.number == 0 || c.Home == b.number {
		return invalid("this ledger is no participant")
	}

	if p := b.twoPhase.prepared[d.Attempt]; p != nil && p.Sum != c.Sum {
		// Replicas of all releases must produce the same result, so this text must not change.
		return invalid("another block is prepared under the name of this one")
	} else if p == nil {
		if r, ok := b.checkDecision(d, false); !ok {
			return r
		}

		b.twoPhase.addPrepare(Prepare{Share: Decision{Attempt: d.Attempt, Reads: d.Reads, Writes: b.cloneValues(d.Writes)}, Home: c.Home, Sum: c.Sum})

		// The entry listener (Trail) receives the prepare as a step without writes.
		b.watchers.addStep(nil)
		b.watchers.setLastStage(StagePrepared, c.Sum)
	}

	return Result{Code: Done, Attempt: d.Attempt}
}

// conclude decides a transaction at its coordinating ledger, and keeps a commit until it is settled.
func (b *decider) conclude(c Conclude) Result {
	a := c.Share.Attempt
	if _, ok := b.twoPhase.decided[a]; ok {
		// The attempt has committed, so abort records nothing. It only builds the result, with Decided set if the Sum matches.
		r := b.abort(Abort{Attempt: a, Sum: c.Sum})
		r.Code = AlreadyCommitted
		return r
	}

	r := b.decide(c.Share, false)
	r.Decided = r.Code == Committed
	if r.Decided && !b.faults.forgetDecisions.On() {
		b.twoPhase.decide(c)
		b.watchers.setLastStage(StageConcluded, c.Sum)
		b.progress.raiseFormat(formatV5)
		r.Counted = c.Counted
		r.Hashed = c.Hashed

		if c.Counted {
			for _, participant := range c.Participants {
				b.addToTally(Tally{Other: participant, Committed: 1, CommittedHash: c.Sum.hashIf(c.Hashed)})
			}
		}
	}

	return r
}

// finish ends a prepare as the coordinating ledger has decided.
func (b *decider) finish(c Finish) Result {
	if p := b.twoPhase.prepared[c.Attempt]; p != nil && p.Sum == c.Sum {
		b.twoPhase.release(p)
		if c.Commit {
			b.write(c.Attempt, p.Share.Writes)
			b.watchers.setLastStage(StageFinished, c.Sum)
		}

		if c.Commit && c.Counted {
			b.addToTally(Tally{Other: p.Home, Finished: 1, FinishedHash: c.Sum.hashIf(c.Hashed)})
		}
	}

	// Refuse any later Prepare of this attempt. A delayed duplicate would lock states until it is recovered, and a Prepare of
	// another transaction under the same name would give one version two values.
	b.abort(Abort{Attempt: c.Attempt, Bare: true})
	return Result{Code: Done}
}

// abort records an abort, unless the transaction has committed or is forgotten. A participant also uses it to ask its
// coordinating ledger for the outcome of a prepare. The result then has Decided set if that same transaction, identified by its
// Sum, has committed.
func (b *decider) abort(c Abort) Result {
	id := c.Attempt.ID
	b.outcomes.admit(id.Client)
	r := b.outcomes.peek(Peek{ID: id, Parts: c.Parts})
	if _, ok := b.twoPhase.decided[c.Attempt]; ok && r.Code != Committed {
		r = Result{Code: Committed, Attempt: c.Attempt}
	}

	if c.Bare {
		r.Reply = nil
		r.HasReply = false
	}

	if r.Code != Done { // peek answers Done if nothing has committed, and nothing is forgotten
		r.Decided = hasCommitted(b.twoPhase.decided, c.Attempt, c.Sum)
		r.Counted = r.Decided && b.twoPhase.decided[c.Attempt].counted
		r.Hashed = r.Decided && b.twoPhase.decided[c.Attempt].hashed
		return r
	}

	return b.outcomes.abort(c.Attempt)
}

// settle forgets a commit that all participants have finished.
func (b *decider) settle(c Settled) Result {
	b.twoPhase.settle(c.Attempt)
	return Result{Code: Done}
}

// addToTally adds to the [Tally] for another ledger, which counts the transactions that this ledger has committed as the
// coordinating ledger, and those that it has finished as a participant.
func (b *decider) addToTally(increment Tally) {
	b.twoPhase.count(increment)
	b.progress.raiseFormat(TallyFormat)
}

// addPreparedReads adds to stale the reads of states that a prepare writes, because the prepare's coordinating ledger may have
// committed already. Reads of a version other than the current one are in stale already.
func (b *decider) addPreparedReads(stale, reads []Read) []Read {
	if len(b.twoPhase.locks) == 0 || b.faults.validateIgnoresPrepares.On() {
		return stale
	}

	for _, r := range reads {
		if current, _ := b.states.get(r.Key); b.twoPhase.locks[r.Key].writer != nil && current.version == r.Version {
			stale = append(stale, r)
		}
	}

	slices.SortFunc(stale, func(a, b Read) int { return a.Key.Compare(b.Key) })
	return stale
}

// readPrepared reads a prepare from a snapshot. It rejects a prepare that conflicts with one that was read before.
func (b *decider) readPrepared(record []byte) error {
	c, err := decodeTwoPhaseCommand(tagPrepare, record, formatV6)
	if err != nil {
		return err
	}

	p := c.(Prepare)
	if wait, _ := b.checkPrepares(p.Share, true); wait || p.Share.check() != "" || b.twoPhase.prepared[p.Share.Attempt] != nil {
		return errMalformed
	}

	b.twoPhase.addPrepare(p)
	return nil
}

// readDecided reads an unsettled commit from a snapshot.
func (b *decider) readDecided(record []byte) error {
	format := byte(formatV5)
	if b.progress.format >= TallyFormat { // snapshots with hashes have no magic of their own
		format = TallyHashFormat
	}

	c, err := decodeTwoPhaseCommand(tagConclude, record, format)
	if err == nil {
		b.twoPhase.decide(c.(Conclude))
	}
	return err
}
