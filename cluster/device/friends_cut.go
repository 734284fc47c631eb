package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A statement covers one variable, so it may contain only part of a group. While the silo is at a later cut (see cuts) than the
// bases, a statement from the silo therefore waits in sharedVariable.next. bases.advanceTo calls onCutAdvanced, which applies all
// such statements in the same step in which the bases advance (base_cut.go). For the statements that friends send, see
// friends_batch.go.
//
// See doc.go for the terms that this file uses.

// pendingStatement is a statement that has been verified, but not applied yet.
type pendingStatement struct {
	friend.Stated
	statement *friend.Statement
	joined    wire.Copyable // see latestState
	heldBack  bool          // it stays in friendLink.statementBatch until the rest of a group arrives
}

// addsTo reports whether the statement contains something that state lacks.
func (c *pendingStatement) addsTo(state wire.Copyable) bool {
	return len(c.State) > 0 && !state.Covers(c.State)
}

// latest returns a stand-in for c whose statement is c.next. It returns c itself if there is no c.next, or if the current
// statement is newer than c.next. c may be nil.
func (c *sharedVariable) latest() *sharedVariable {
	if c == nil || c.next == nil || c.statement != nil && c.statement.Version().After(c.next.statement.Version()) {
		return c
	}
	return &sharedVariable{id: c.id, signed: c.next.Stated, statement: c.next.statement}
}

// applyFromSilo applies a statement from the silo, or makes it wait for the cut. It returns false if the statement may contain
// part of a group that the silo has not sent yet. The caller then requests it again.
//
// maySplitGroup means that the statement could show part of a group, because it contains new data of a grouped kind. The silo's
// cut covers only the deltas that the silo has sent. So such a statement must contain no more than the base and the staged
// deltas.
func (st *statements) applyFromSilo(v *variable, next *pendingStatement) bool {
	c := st.shared.get(v.id)
	maySplitGroup := st.meta.grouped.Has(v.id) && !v.awaitsPermission && !st.config.faults.noCuts.On() && (!v.complete || next.addsTo(v.baseState()))
	switch {
	case maySplitGroup && (!st.silo.isSubscribed(v) || next.addsTo(st.vars.joinStaged(v, v.base))):
		return false
	case maySplitGroup && st.cuts.behind():
		c.next = next
		if st.waitsSince == 0 {
			st.waitsSince = st.dueWork.ticks + 1 // never 0, which means that no statement is waiting
		}
	default:
		c.next = nil
		st.apply(v, Silo, next.Stated, next.statement)
	}

	return true
}

// lags reports whether a variable keeps the bases from advancing to the silo's cut. It does not if a statement contains
// everything that the silo has sent, because the receipts of the statement identify the changes in that data.
func (st *statements) lags(v *variable) bool {
	c := st.shared.byID[v.id]
	// The base has stopped waiting for statements, so only an unanswered change blocks it, as in cuts.lags.
	if c.timedOut {
		return v.inDoubt(true)
	}
	if !v.complete && c.next == nil {
		return true
	}

	state := c.latestState(v)
	return slices.ContainsFunc(slices.Concat(v.early, v.staged), func(d []byte) bool { return len(d) > 0 && !state.Covers(d) })
}

// latestState returns the base joined with the state of the waiting statement, c.next.
func (c *sharedVariable) latestState(v *variable) wire.Copyable {
	if c.next == nil || len(c.next.State) == 0 {
		return v.baseState()
	}

	if c.next.joined == nil {
		c.next.joined = v.baseState().Clone()
		_, _ = c.next.joined.Join(c.next.State) // a decoding error is reported when the statement is applied
	}

	return c.next.joined
}

// onCutAdvanced applies the waiting statements once the bases have reached the silo's cut.
func (st *statements) onCutAdvanced() {
	if st.cuts.behind() || st.session != st.silo.number {
		return
	}

	st.waitsSince = 0
	for _, c := range st.shared.sorted() {
		if v, next := st.vars.byID[c.id], c.next; next != nil {
			c.next, v.fetchEnded = nil, v.fetchEnded && !c.outdated && !c.requestInFlight // a busy variable may always have staged deltas
			st.apply(v, Silo, next.Stated, next.statement)
			st.bases.mergeStaged(v)
		}
	}
}

// stopWaitingForCut lets the bases of the variables in waiting advance without statements, if the cut has been blocked for
// statementTicks. That happens when deltas keep arriving faster than statements.
func (st *statements) stopWaitingForCut(waiting []*sharedVariable) {
	if st.waitsSince != 0 && st.dueWork.ticks-st.waitsSince > statementTicks && st.silo.serves() {
		for _, c := range waiting {
			st.stopWaiting(c)
		}
	}
}

// nextStatementCovers reports whether the waiting statement, c.next, covers all changes from friends that a change in a log
// depends on. If so, that change can already be pushed, because sharedSet.forSilo gets the ledger's names from that statement.
func (us *unitIndex) nextStatementCovers(c *sharedVariable, mem member) bool {
	isUnprocessed := func(in insertion) bool {
		return in.member.unit.fromFriend() && in.member.Number > c.latest().receipt(in.member.sequence.alias).Count
	}
	if c.next == nil || slices.ContainsFunc(us.earlierInsertions(mem), isUnprocessed) {
		return false
	}

	return !slices.ContainsFunc(us.vars.byID[c.id].observed(mem.Op, false), func(run crdt.Run) bool {
		return slices.ContainsFunc(us.bySequence[sequenceID{mem.sequence.variable, run.Actor}], func(other member) bool {
			return other.unit.fromFriend() && other.After < run.To && other.Number > c.latest().receipt(run.Actor).Count
		})
	})
}

// persistPartialGroup stores a local group as a signed unit while some of its changes have been removed from their logs and
// others have not. After a restart the device could not sign the partial group, so it relays the stored unit like a friend's.
// pending means that a change of u is still in a log.
func (rl *relay) persistPartialGroup(u *unit, pending bool) {
	partial := pending && slices.ContainsFunc(u.members, func(mem member) bool { return mem.entry.removed })
	if u.persisted && !partial {
		rl.out.store(u.key(), nil)
	}

	if u.persisted || !partial || slices.ContainsFunc(u.members, func(mem member) bool { return !rl.vars.requested(mem.Variable) }) {
		return
	}

	rl.sign(u, rl.clock.now())
	if u.Signed != nil {
		u.persisted = true
		rl.units.store(u)
	}
}
