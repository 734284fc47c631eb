package commit

import "slices"

// This file has the rules of decider for blocks that span ledgers: two-phase commit. Each participant logs a Prepare. The
// coordinating ledger, the home, logs a Conclude or an Abort. Then each participant logs a Finish, and the home a Settled.
//
// The home's log alone decides: whichever of Conclude and Abort comes first there wins. The home keeps a commit in
// spans.decided until it is settled, even if outcomes forgets the client. So a participant that asks late is never told
// Aborted or Forgotten for a block that has committed. Any command may come twice, and the second copy changes nothing.

// obstacles says which prepares are in the way of d. d must wait for a prepare that has read what d writes, or that writes
// what d has read.
//
// alone says that d is a whole block, and not one ledger's share. A share that has read the version which a prepare replaces
// does not wait, but fails: lost has those reads. Its block may hold states in other ledgers, so the two blocks could wait
// for each other.
func (b *decider) obstacles(d Decision, alone bool) (wait bool, lost []Read) {
	if len(b.spans.holds) == 0 {
		return false, nil
	}

	for _, r := range d.Reads {
		if b.spans.holds[r.Key].writer == nil {
			continue
		}

		if current, _ := b.states.get(r.Key); !alone && current.version == r.Version {
			lost = append(lost, r)
		}

		wait = true
	}

	return wait || !(alone && b.faults.freeReads.On()) && slices.ContainsFunc(d.Writes, func(w Write) bool { return b.spans.holds[w.Key].reads > 0 }), lost
}

// prepare is a participant's vote. A second copy gets the same answer.
func (b *decider) prepare(c Prepare) Result {
	d := c.Share
	if b.number == 0 || c.Home == b.number {
		return invalid("this ledger is no participant")
	}

	if p := b.spans.prepared[d.Attempt]; p != nil && p.Sum != c.Sum {
		return invalid("another block is prepared under the name of this one")
	} else if p == nil {
		if r, ok := b.examine(d, false); !ok {
			return r
		}

		b.spans.hold(Prepare{Share: Decision{Attempt: d.Attempt, Reads: d.Reads, Writes: b.cloneValues(d.Writes)}, Home: c.Home, Sum: c.Sum})

		// The Trail hears of the prepare, as a step without writes.
		b.watchers.addStep(nil)
		b.watchers.stageStep(StagePrepared, c.Sum)
	}

	return Result{Code: Done, Attempt: d.Attempt}
}

// conclude decides a block at its home, and keeps a commit until it is settled.
func (b *decider) conclude(c Conclude) Result {
	a := c.Share.Attempt
	if _, ok := b.spans.decided[a]; ok {
		// The attempt has committed, so abort records nothing. It only builds the answer, with Decided if the Sum is the
		// same.
		r := b.abort(Abort{Attempt: a, Sum: c.Sum})
		r.Code = AlreadyCommitted
		return r
	}

	r := b.decide(c.Share, false)
	r.Decided = r.Code == Committed
	if r.Decided && !b.faults.forgetDecisions.On() {
		b.spans.decide(c)
		b.watchers.stageStep(StageConcluded, c.Sum)
		b.progress.raiseFormat(formatV5)
		r.Counted = c.Counted
		r.Hashed = c.Hashed

		if c.Counted {
			for _, participant := range c.Participants {
				b.count(Tally{Other: participant, Committed: 1, CommittedHash: c.Sum.hashIf(c.Hashed)})
			}
		}
	}

	return r
}

// finish ends a prepare as the home has decided.
func (b *decider) finish(c Finish) Result {
	if p := b.spans.prepared[c.Attempt]; p != nil && p.Sum == c.Sum {
		b.spans.release(p)
		if c.Commit {
			b.write(c.Attempt, p.Share.Writes)
			b.watchers.stageStep(StageFinished, c.Sum)
		}

		if c.Commit && c.Counted {
			b.count(Tally{Other: p.Home, Finished: 1, FinishedHash: c.Sum.hashIf(c.Hashed)})
		}
	}

	// No Prepare of this name is taken from now on. A late one would hold states until it is recovered, and that of another
	// block would give a version two values.
	b.abort(Abort{Attempt: c.Attempt, Bare: true})
	return Result{Code: Done}
}

// abort records an abort, unless the block has committed or is forgotten. It is also how a participant asks its home for the
// outcome of a prepare: the answer then has Decided if that very block, by its Sum, has committed.
func (b *decider) abort(c Abort) Result {
	id := c.Attempt.ID
	b.outcomes.admit(id.Client)
	r := b.outcomes.peek(Peek{ID: id, Parts: c.Parts})
	if _, ok := b.spans.decided[c.Attempt]; ok && r.Code != Committed {
		r = Result{Code: Committed, Attempt: c.Attempt}
	}

	if c.Bare {
		r.Reply = nil
		r.HasReply = false
	}

	if r.Code != Done { // peek answers Done if nothing has committed, and nothing is forgotten
		r.Decided = commits(b.spans.decided, c.Attempt, c.Sum)
		r.Counted = r.Decided && b.spans.decided[c.Attempt].counted
		r.Hashed = r.Decided && b.spans.decided[c.Attempt].hashed
		return r
	}

	return b.outcomes.abort(c.Attempt)
}

// settle forgets a commit that all participants have finished.
func (b *decider) settle(c Settled) Result {
	b.spans.settle(c.Attempt)
	return Result{Code: Done}
}

// count adds to the [Tally] for another ledger: blocks that this ledger has committed as the home, and finished as a
// participant.
func (b *decider) count(more Tally) {
	b.spans.count(more)
	b.progress.raiseFormat(TallyFormat)
}

// addPrepared adds to stale those of reads that a prepare writes. Its home may have committed already. A read of another
// version than the current one is in stale already.
func (b *decider) addPrepared(stale, reads []Read) []Read {
	if len(b.spans.holds) == 0 || b.faults.seePastPrepares.On() {
		return stale
	}

	for _, r := range reads {
		if current, _ := b.states.get(r.Key); b.spans.holds[r.Key].writer != nil && current.version == r.Version {
			stale = append(stale, r)
		}
	}

	slices.SortFunc(stale, func(a, b Read) int { return a.Key.Compare(b.Key) })
	return stale
}

// readPrepared reads a prepare from a snapshot. It refuses one that could not have been prepared beside those before it.
func (b *decider) readPrepared(record []byte) error {
	c, err := decodeSpanCommand(tagPrepare, record, formatV6)
	if err != nil {
		return err
	}

	p := c.(Prepare)
	if wait, _ := b.obstacles(p.Share, true); wait || p.Share.check() != "" || b.spans.prepared[p.Share.Attempt] != nil {
		return errMalformed
	}

	b.spans.hold(p)
	return nil
}

// readDecided reads a record of a snapshot.
func (b *decider) readDecided(record []byte) error {
	format := byte(formatV5)
	if b.progress.format >= TallyFormat { // snapshots with hashes have no magic of their own
		format = TallyHashFormat
	}

	c, err := decodeSpanCommand(tagConclude, record, format)
	if err == nil {
		b.spans.decide(c.(Conclude))
	}
	return err
}
