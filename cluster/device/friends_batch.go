package device

import (
	"fmt"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A statement batch is a set of statements that a friend sends together, in one message or several. The friend may omit any of them, so the
// device could receive only part of a group. To prevent that, each statement lists the group dependencies of its variable, under
// the silo's signature. A group dependency (commit.Tie) names another variable, and the position of the last group that has
// changed both.
//
// Friends.Receive collects a batch, and calls applyStatementBatch when it has ended. In one step, the device applies as many statements
// as it can without leaving its copy of such a variable behind. The others wait on their link, and exchange.tick checks them
// again. They block nothing that a silo or another friend sends.
//
// There are two filters. usable checks each statement separately. groupDepCheck then delays each statement that has an unsatisfied
// group dependency (see groupDepCheck.isSatisfied), together with all statements that depend on it. Whenever a statement is
// dropped, l.needsInventory makes the device send another inventory later, and the friend offers the statement again.
//
// See doc.go for the terms that this file uses.
//
// See doc.go for the terms that this file uses.

// collect keeps a friend's statement until its batch has ended.
func (x *exchange) collect(l *friendLink, next *pendingStatement) {
	id := next.statement.Variable
	wanted := x.vars.requested(id) || x.shared.isNew(id) && len(next.State) > 0
	if !wanted || !x.identity.granted(id, x.clock.now()) || l.statementBatch[id] == nil && len(l.statementBatch) == MaxHeld {
		l.needsInventory = true
		return
	}

	if l.statementBatch == nil {
		l.statementBatch = map[wire.ID]*pendingStatement{}
	}

	l.statementBatch[id] = next
}

// applyStatementBatch applies those statements of a friend's batch that do not have to wait.
func (x *exchange) applyStatementBatch(l *friendLink) {
	x.applyStatements(l, x.applicableStatements(l, x.meta.cut))
}

func (x *exchange) applyStatements(l *friendLink, applicable []*pendingStatement) {
	for _, next := range applicable {
		s := next.statement
		if x.shared.advancesBase(next) {
			x.bases.noteGrouped(Kinds(s.Grouped))
			x.cuts.noteFriendGroup(s.Ties.Last())
		}

		x.statements.apply(x.vars.byID[s.Variable], l.id, next.Stated, s)
		l.finishStatement(s)
	}
}

// finishStatement removes a statement from the batch, and records that the other side has it.
func (l *friendLink) finishStatement(s *friend.Statement) {
	delete(l.statementBatch, s.Variable)
	if l.statements != nil {
		l.statements[s.Variable] = s.Version()
	}
}

// advancesBase reports whether a statement would change what the device can read.
func (ss *sharedSet) advancesBase(next *pendingStatement) bool {
	v := ss.vars.byID[next.statement.Variable]
	return ss.visibleState.unreadable(v) != nil || next.addsTo(v.baseState())
}

// usable returns the statements of a batch that the device could apply if it ignored their group dependencies. It drops from the
// batch those that the device cannot use. While the silo serves the device, new data of grouped kinds is not usable, because the
// silo will send it together with the variables that the friend lacks.
func (x *exchange) usable(l *friendLink) (candidates []*pendingStatement) {
	for id, next := range l.statementBatch {
		grouped := x.meta.grouped.Has(id) || next.statement.Ties.Last() > 0
		next.heldBack = false
		if !x.shared.supersedes(next.statement) {
			l.finishStatement(next.statement)
		} else if !grouped || !x.silo.serves() || !x.shared.advancesBase(next) {
			candidates = append(candidates, next)
		}
	}

	sort.Slice(candidates, func(i, j int) bool {
		return compareIDs(candidates[i].statement.Variable, candidates[j].statement.Variable) < 0
	})
	for _, next := range candidates { // do this before any statement is checked, because holding one variable may evict another
		if id := next.statement.Variable; x.shared.isNew(id) && len(next.State) > 0 { // anybody can get statements of keys that were never written
			x.holds.holdIfKnownEmpty(id)
		}
	}

	return slices.DeleteFunc(candidates, func(next *pendingStatement) bool {
		if x.mayApply(next) {
			return false
		}

		delete(l.statementBatch, next.statement.Variable)
		l.needsInventory = true
		return true
	})
}

// supersedes reports whether a statement is newer than the device's statement of that variable, and belongs to the same history
// of the ledger (lineage).
func (ss *sharedSet) supersedes(s *friend.Statement) bool {
	c := ss.byID[s.Variable]
	newer := c.lineage() == nil || s.Version().After(c.statement.Version())
	// Bulletin is the cluster's revocation list, which carries a lineage too.
	sameHistory := grant.Lineage(s.Lineage).Has(c.lineage().Head()) && grant.Lineage(s.Lineage).Agrees(ss.identity.verifier.Bulletin.Lineage)
	return ss.identity.verifier.Passes(friend.StatementOrder, newer && sameHistory)
}

// mayApply reports whether the device holds and shares the variable of a statement, and the statement is recent enough for a
// first copy. If the device does not know which changes the base contains, the statement must also contain the whole base.
func (x *exchange) mayApply(next *pendingStatement) bool {
	v := x.vars.byID[next.statement.Variable]
	if v == nil || !v.requested || v.accessDenied || !x.identity.granted(v.id, x.clock.now()) {
		return false
	}

	tooEarly := !x.cuts.includes(v) && x.meta.grouped.Has(v.id) && next.statement.Head().Position < x.cuts.lastGroup() // for a first copy
	return !tooEarly && (x.shared.knowsBaseChanges(v) || v.baseCoveredBy(next.State))
}

// applicableStatements returns the statements of a batch that can be applied together without showing part of a group. It
// assumes that all bases are at cut or beyond. It marks the other usable statements as heldBack.
func (x *exchange) applicableStatements(l *friendLink, cut uint64) []*pendingStatement {
	if l.inStatementBatch || len(l.statementBatch) == 0 || x.identity.validCredentials() == nil {
		return nil
	}

	candidates := x.usable(l)
	t := groupDepCheck{
		env: x.env, ranges: x.ranges, cuts: x.cuts, shared: x.shared,
		cut: cut, statementBatch: map[wire.ID]*pendingStatement{}, dependents: map[*pendingStatement][]*pendingStatement{},
	}

	for _, next := range candidates {
		t.statementBatch[next.statement.Variable] = next
	}

	for _, next := range candidates {
		if !x.identity.verifier.Passes(friend.StatementTies, t.canApply(next)) {
			t.holdBack(next)
		}
	}

	l.lastCheckSize = len(t.byTag) + t.groupDeps
	return slices.DeleteFunc(candidates, func(next *pendingStatement) bool { return next.heldBack })
}

// groupDepCheck compares the group dependencies of some statements with the device's copies.
type groupDepCheck struct {
	*env
	ranges *ranges
	cuts   *cuts
	shared *sharedSet

	cut            uint64
	statementBatch map[wire.ID]*pendingStatement
	dependents     map[*pendingStatement][]*pendingStatement // the statements that can be applied only together with the key
	byTag          map[commit.Tag]*variable                  // nil until a group dependency needs it
	groupDeps      int                                       // how many group dependencies have been checked
}

// holdBack makes a statement wait, together with all statements that depend on it.
func (t *groupDepCheck) holdBack(next *pendingStatement) {
	if next.heldBack {
		return
	}

	next.heldBack = true
	for _, other := range t.dependents[next] {
		t.holdBack(other)
	}
}

// position returns the ledger position up to which a base contains all groups.
func (t *groupDepCheck) position(id wire.ID) uint64 {
	return max(t.cut, t.shared.byID[id].lineage().Head().Position)
}

// canApply reports whether a statement can be applied without showing part of a group. Only groups after the position of the
// device's own copy matter. The list of group dependencies is bounded, and Forgotten is the last group that it omits. If that
// group matters, the statement cannot be checked, so the result is false.
func (t *groupDepCheck) canApply(next *pendingStatement) bool {
	groupDeps, position := &next.statement.Ties, t.position(next.statement.Variable)
	if groupDeps.Last() <= position || !t.shared.advancesBase(next) {
		return true
	}

	t.groupDeps += len(groupDeps.All)
	return groupDeps.Forgotten <= position && !slices.ContainsFunc(groupDeps.All, func(groupDep commit.Tie) bool {
		return groupDep.Position > position && !t.isSatisfied(next, groupDep)
	})
}

// isSatisfied reports whether the variable that groupDep names will contain that group if next is applied. That is the case
// if the device has no copy of the variable, if the copy contains the group, or if the batch supplies the group. A copy that a
// silo is still sending may be older than the group, so it counts as a copy.
func (t *groupDepCheck) isSatisfied(next *pendingStatement, groupDep commit.Tie) bool {
	v := t.variable(groupDep.Variable)
	if v == nil || !v.requested && !v.accessDenied { // it may be a new key of a range, which a tag does not reveal
		return !slices.ContainsFunc(t.ranges.all, func(p *prefix) bool {
			return (p.confirmed != 0 || t.silo.online()) && commit.FamilyOf(p.id.Kind()) == groupDep.Family
		})
	}

	if !v.requested || t.position(v.id) >= groupDep.Position {
		return true
	}

	other := t.statementBatch[v.id]
	if other == nil {
		return !t.cuts.includes(v) && !t.silo.online()
	}

	t.dependents[other] = append(t.dependents[other], next)
	return !other.heldBack && other.statement.Head().Position >= groupDep.Position && grant.Lineage(other.statement.Lineage).Agrees(next.statement.Lineage)
}

func (t *groupDepCheck) variable(tag commit.Tag) *variable {
	if t.byTag == nil {
		t.byTag = make(map[commit.Tag]*variable, len(t.vars.byID))
		for id, v := range t.vars.byID {
			t.byTag[t.shared.tagOf(id)] = v
		}
	}

	return t.byTag[tag]
}

// heldBackReason returns a message that names a statement which is waiting for its group dependencies, or "" if there is none.
func (x *exchange) heldBackReason() string {
	for _, l := range x.links.all {
		var first *wire.ID
		for id, next := range l.statementBatch {
			if next.heldBack && (first == nil || compareIDs(id, *first) < 0) {
				first = &id
			}
		}

		if first != nil {
			return fmt.Sprintf("a device of %q has a newer copy of %.300v, and has not sent all that groups may have changed with it. "+
				"Go online, or share all variables of those groups", l.certificate.Principal, *first)
		}
	}

	return ""
}
