package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A statement covers one variable, so it may have only a part of a group. While the silo is at a later cut than the bases, a
// statement from the silo therefore waits in sharedVariable.next. bases.moveTo calls moved, which takes all such statements
// in the step in which the bases move (cut.go). For the statements that friends send, see friends_series.go.

// pendingStatement is a statement that is checked, and not taken yet.
type pendingStatement struct {
	friend.Stated
	statement *friend.Statement
	joined    wire.Copyable // see latestState
	heldBack  bool          // it waits on its link for the rest of a group
}

// isNews says whether a statement has something that a state lacks.
func (c *pendingStatement) isNews(to wire.Copyable) bool {
	return len(c.State) > 0 && !to.Covers(c.State)
}

// latest returns c, or a stand-in with c.next as its statement unless the present statement is later. c may be nil.
func (c *sharedVariable) latest() *sharedVariable {
	if c == nil || c.next == nil || c.statement != nil && c.statement.Version().After(c.next.statement.Version()) {
		return c
	}
	return &sharedVariable{id: c.id, stated: c.next.Stated, statement: c.next.statement}
}

// takeOfSilo takes a statement of the silo, or lets it wait for the cut. It says false if the statement may have a part of a
// group that the silo has not sent yet. The caller then asks again.
//
// mayTear says that the statement could show a part of a group, because it brings news of a grouped kind. The silo's cut
// covers only the deltas that the silo has sent. So such a statement must have no more than the base and the staged deltas.
func (st *statements) takeOfSilo(v *variable, next *pendingStatement) bool {
	c := st.shared.get(v.id)
	mayTear := st.meta.grouped.Has(v.id) && !v.awaitsRight && !st.config.faults.noCuts.On() && (!v.complete || next.isNews(v.baseState()))
	switch {
	case mayTear && (!st.silo.follows(v) || next.isNews(st.vars.joinStaged(v, v.base))):
		return false
	case mayTear && st.cuts.behind():
		c.next = next
		if st.waitsSince == 0 {
			st.waitsSince = st.dueWork.ticks + 1 // never 0, which means that none waits
		}
	default:
		c.next = nil
		st.take(v, Silo, next.Stated, next.statement)
	}

	return true
}

// lags says whether a variable keeps the bases from moving to the silo's cut. It does not if a statement has all that the silo has
// sent: the receipts of the statement say which changes that contains.
func (st *statements) lags(v *variable) bool {
	c := st.shared.byID[v.id]
	// The base has stopped waiting for statements, so only an unanswered change holds it up, as in cuts.lags.
	if c.timedOut {
		return v.inDoubt(true)
	}
	if !v.complete && c.next == nil {
		return true
	}

	state := c.latestState(v)
	return slices.ContainsFunc(slices.Concat(v.early, v.staged), func(d []byte) bool { return len(d) > 0 && !state.Covers(d) })
}

// latestState returns the base with the statement that waits.
func (c *sharedVariable) latestState(v *variable) wire.Copyable {
	if c.next == nil || len(c.next.State) == 0 {
		return v.baseState()
	}

	if c.next.joined == nil {
		c.next.joined = v.baseState().Clone()
		_, _ = c.next.joined.Join(c.next.State) // taking it reports what cannot be read
	}

	return c.next.joined
}

// moved takes the statements that have waited, when the bases have reached the silo's cut.
func (st *statements) moved() {
	if st.cuts.behind() || st.session != st.silo.number {
		return
	}

	st.waitsSince = 0
	for _, c := range st.shared.sorted() {
		if v, next := st.vars.byID[c.id], c.next; next != nil {
			c.next, v.arrived = nil, v.arrived && !c.outdated && !c.asking // a busy variable may never settle
			st.take(v, Silo, next.Stated, next.statement)
			st.bases.settle(v)
		}
	}
}

// stopWaitingForCut lets the bases of waiting move without statements, if the cut has been held up for statementTicks. That
// happens when deltas keep coming faster than statements.
func (st *statements) stopWaitingForCut(waiting []*sharedVariable) {
	if st.waitsSince != 0 && st.dueWork.ticks-st.waitsSince > statementTicks && st.silo.serves() {
		for _, c := range waiting {
			st.stopWaiting(c)
		}
	}
}

// nextStatementCovers says that the statement which waits counts all changes of friends that a change of a log depends on.
// That change can then be handed in already: sharedSet.forSilo takes the ledger's names from that statement.
func (us *unitIndex) nextStatementCovers(c *sharedVariable, one member) bool {
	lacks := func(in insertion) bool {
		return in.by.unit.ofFriend() && in.by.Number > c.latest().receipt(in.by.sequence.alias).Count
	}
	if c.next == nil || slices.ContainsFunc(us.earlierInsertions(one), lacks) {
		return false
	}

	return !slices.ContainsFunc(us.vars.byID[c.id].observed(one.Op, false), func(run crdt.Run) bool {
		return slices.ContainsFunc(us.bySequence[sequenceID{one.sequence.variable, run.Actor}], func(of member) bool {
			return of.unit.ofFriend() && of.After < run.To && of.Number > c.latest().receipt(run.Actor).Count
		})
	})
}

// keepWhole stores a group of the logs as a signed unit, while some of its changes have left their logs and others have not.
// After a restart the device could not sign the partial group, so it carries the stored unit like a friend's. waits says
// that a change of u is still in a log.
func (ca *carrier) keepWhole(u *unit, waits bool) {
	partly := waits && slices.ContainsFunc(u.members, func(one member) bool { return one.entry.left })
	if u.kept && !partly {
		ca.out.store(u.key(), nil)
	}

	if u.kept || !partly || slices.ContainsFunc(u.members, func(one member) bool { return !ca.vars.asked(one.Variable) }) {
		return
	}

	ca.sign(u, ca.clock.now())
	if u.Signed != nil {
		u.kept = true
		ca.units.store(u)
	}
}
