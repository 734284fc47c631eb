package device

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The method received sees each message from the silo before the Machine does, and marks variables as outdated. requests.send
// calls nextRequest to build a request for those variables, and the answer goes to handleAnswer. Meanwhile blocksBase keeps their
// staged deltas from being merged. Finally, apply joins a statement's state into the base, whether the statement came from the
// silo or from a friend.
//
// The invariant is that a variable shows changes from friends only while its statement covers everything that its base contains.
// Otherwise a change could be shown twice, in the base and in the layer. A wait for a statement may time out
// (sharedVariable.timedOut), so that the base still advances. onBaseAdvanced then sets unknownChanges, and abandons the layer
// until a statement covers the base again.
//
// See doc.go for the terms that this file uses.

// statements keeps the statement of each shared variable up to date. A statement is a snapshot of a variable with the receipts of
// all changes that it contains, signed by a silo.
//
// When the silo sends a delta of a shared variable, the delta stays staged, and the device asks for a statement. The base
// advances when the statement has arrived, or when the wait has lasted too long. The fields are reset with each session.
type statements struct {
	*env
	openings     *openings
	groups       *groupOrder
	logs         *changeLogs
	fetcher      *fetcher
	ranges       *ranges
	cuts         *cuts
	visibleState *visibleState
	history      *history
	bases        *bases
	dueWork      *dueWork
	identity     *identity
	links        *linkSet
	shared       *sharedSet
	units        *unitIndex

	session     uint64                      // session.number at the last step
	unsupported error                       // why the silo does not support friends
	outdated    []*sharedVariable           // statements to request; some may be up to date or forgotten by now
	noStatement map[wire.ID]*sharedVariable // the variables for which the silo issues no statement
	waitsSince  int                         // the tick since which statements have waited for the cut; 0 if none is waiting
}

// changeSession is called after a session has begun or ended. It drops the statements that were waiting for the old session's
// cut. A new session requests a statement for each shared variable, unless the variable has nothing pending and its statement is
// less than a day old and equal to its base.
func (st *statements) changeSession() {
	st.session = st.silo.number
	st.unsupported = nil
	st.outdated = nil
	st.waitsSince = 0
	clear(st.noStatement)

	for _, c := range st.shared.byID {
		if c.next != nil {
			c.next = nil
			c.statementsNeeded = max(c.statementsNeeded, 1)
		}
	}

	st.dueWork.progressed()
	if !st.silo.online() {
		return
	}

	st.identity.identify()
	for _, c := range st.shared.byID {
		c.outdated = false
		c.requestInFlight = false
		c.retry = 0
	}

	for _, v := range st.vars.sorted() {
		if !st.shared.keepsStatement(v) {
			continue
		}

		c := st.shared.get(v.id)
		hasPending := len(v.early)+len(v.staged)+len(v.answered)+len(v.log)+v.friendChanges > 0
		if hasPending || c.statement == nil || st.clock.now()-c.statement.At > int64(24*time.Hour) || !bytes.Equal(c.signed.State, v.baseState().State()) {
			st.requireFreshStatement(v.id)
		}
	}
}

// handleUnsupported lets all bases advance without statements, because the silo does not support friends.
func (st *statements) handleUnsupported(cause error) {
	st.unsupported = cause
	st.outdated = nil
	if errors.Is(cause, wire.ErrUnsupported) {
		st.unsupported = ErrNoFriends
	}

	for _, c := range st.shared.sorted() {
		st.stopWaiting(c)
	}
}

// received marks as outdated the variables for which a message from the silo contains updates.
func (st *statements) received(message Message) {
	for _, d := range message.Deltas {
		st.markOutdated(d.Variable)
	}

	// Handed is the answer to a push. CauseLater means that the silo has postponed the changes of a sequence.
	if h := message.Handed; h != nil {
		st.dueWork.pushLater()
		for _, a := range h.Sequences {
			if a.Stop != commit.CauseLater {
				st.markOutdated(a.Variable)
			}
		}
	}

	if message.Fetched != nil {
		for _, v := range st.fetcher.running[message.Fetched.Number] {
			if st.shared.byID[v.id].lineage() == nil {
				st.markOutdated(v.id)
			}
		}
	}
}

// markOutdated schedules a request for a variable's statement, if the variable is shared.
func (st *statements) markOutdated(id wire.ID) {
	if st.session == 0 || st.unsupported != nil {
		return
	}

	if !st.shared.keepsStatement(st.vars.byID[id]) {
		if st.shared.byID[id] != nil { // otherwise the cut would wait for a statement that nobody requests
			st.dueWork.sweepLater()
		}
		return
	}

	c := st.shared.get(id)
	if !c.outdated && !c.requestInFlight {
		c.since = st.dueWork.ticks
	}
	if !c.outdated {
		c.outdated, st.outdated = true, append(st.outdated, c)
	}
}

// requireFreshStatement is markOutdated for a variable whose log may have observed a friend's change that the device has
// abandoned. The friend may have pushed that change itself. So a local change that has observed it waits for a statement that is
// requested from now on.
func (st *statements) requireFreshStatement(id wire.ID) {
	st.markOutdated(id)
	if c := st.shared.byID[id]; c != nil {
		// A statement that has already been requested may be too old, so two statements are needed in that case.
		c.statementsNeeded = 1
		if c.requestInFlight {
			c.statementsNeeded++
		}
	}
}

// markGroupDepsOutdated requests new statements for the variables that a group has changed together with the variable of s, if
// their statements are older than that group. Without the new statements, no friend would accept s. The silo may send no delta for
// such a variable, because a group may have added nothing to it.
func (st *statements) markGroupDepsOutdated(s *friend.Statement) {
	for _, groupDep := range s.Ties.All { // Ties lists the other variables that groups have changed together with this one
		if c := st.shared.byTag[groupDep.Variable]; c.lineage() != nil && !c.requestInFlight && c.latest().lineage().Head().Position < groupDep.Position {
			st.markOutdated(c.id)
		}
	}
}

// blocksBase reports whether the silo's deltas of a variable are waiting for a statement.
func (st *statements) blocksBase(v *variable) bool {
	c := st.shared.byID[v.id]
	return c != nil && (c.next != nil || (c.outdated || c.requestInFlight) && !c.timedOut)
}

// expects reports whether a statement for a variable is likely to arrive.
func (st *statements) expects(c *sharedVariable) bool {
	return (c.outdated || c.requestInFlight) && c.noStatement == "" && st.unsupported == nil
}

// tick ends the waits that have taken too long. inFlight is the request for statements that is in flight, or nil.
func (st *statements) tick(inFlight *Ask) {
	waiting := st.outdated
	if inFlight != nil {
		waiting = slices.Concat(waiting, inFlight.variables)
	}

	for _, c := range waiting {
		if v := st.vars.byID[c.id]; v != nil && !st.silo.isSubscribed(v) {
			c.since = st.dueWork.ticks // the variable is still waiting for its fetch
		} else if waited := st.dueWork.ticks - c.since; waited > abandonTicks || waited > statementTicks && len(c.layer) == 0 {
			st.stopWaiting(c)
		}
	}

	st.stopWaitingForCut(waiting)
}

// stopWaiting lets a base advance without statements until the next statement arrives.
func (st *statements) stopWaiting(c *sharedVariable) {
	if v := st.vars.byID[c.id]; !c.timedOut && st.shared.byID[c.id] == c && v != nil {
		c.timedOut = true
		st.bases.mergeStaged(v)
	}
}

// onBaseAdvanced abandons the changes from friends if the base has advanced without a statement, because the base may contain them
// now. The device accepts no further changes from friends for v until the next statement.
func (st *statements) onBaseAdvanced(v *variable, delta []byte) {
	c := st.shared.byID[v.id]
	// A delta that equals the statement's own state comes from apply. A delta that this state covers changes nothing either.
	if c == nil || bytes.Equal(delta, c.signed.State) {
		return
	}
	if !c.unknownChanges && st.identity.verifier.Passes(friend.LooseBase, c.statement != nil && v.covers(c.signed.State, delta)) {
		return
	}

	for _, mem := range c.layer {
		mem.unit.abandoned = true
		st.dueWork.sweepLater()
	}

	if !c.unknownChanges {
		c.unknownChanges = true
		st.shared.storeStatement(c)
	}

	st.markOutdated(v.id)
}

func (st *statements) baseDropped(v *variable) {
	if c := st.shared.byID[v.id]; c != nil {
		st.shared.forget(c)
		st.links.scheduleInventories()
	}
	st.vars.setFriendChanges(v, 0)
}

// nextRequest returns the next request for statements, or nil if none is due. For each variable it sends the hash of the base
// joined with the staged deltas. If the silo's state has that hash, the answer omits the state, and handleAnswer gets it from
// Ask.states.
func (st *statements) nextRequest() *Ask {
	if len(st.outdated) == 0 {
		return nil
	}

	a := &Ask{fetches: st.fetcher.last}
	size := 0
	st.outdated = slices.DeleteFunc(st.outdated, func(c *sharedVariable) bool {
		v := st.vars.byID[c.id]
		if st.shared.byID[c.id] != c || v == nil {
			return true
		}

		// Permission to read a new variable may be granted by a friend's change, or never.
		fetched := st.silo.isSubscribed(v) || v.awaitsPermission && len(c.layer) > 0 && c.layer[0].unit.processed
		if len(a.variables) == friend.MaxBatch || size > friend.MaxState || !fetched || st.dueWork.ticks < c.retry {
			return false
		}

		state := st.vars.joinStaged(v, v.base).State()
		sum := st.identity.scheme.Hash(state)
		a.Request.Wants = append(a.Request.Wants, friend.Want{Variable: c.id, Hash: sum[:]})
		a.variables, a.states, size = append(a.variables, c), append(a.states, state), size+len(state)
		c.outdated = false
		c.requestInFlight = true

		return true
	})

	if len(a.variables) == 0 {
		return nil
	}

	for _, u := range st.units.all {
		if u.processed {
			a.units = append(a.units, u)
		}
	}

	return a
}

// handleAnswer handles the answer to a request from nextRequest.
func (st *statements) handleAnswer(a *Ask, results []friend.Result) {
	for i, c := range a.variables {
		v := st.vars.byID[c.id]
		result := results[i]
		if st.shared.byID[c.id] != c {
			continue
		}

		if s, err := friend.DecodeStatement(grant.Body(result.Signed)); err == nil && s.Variable == c.id {
			if bytes.Equal(s.Hash, a.Request.Wants[i].Hash) {
				result.State = a.states[i]
			}

			st.markGroupDepsOutdated(s)
			if !st.applyFromSilo(v, &pendingStatement{Stated: friend.Stated{Statement: result.Signed, State: result.State}, statement: s}) {
				result = friend.Result{Outcome: friend.Again}
				c.retry = st.dueWork.ticks + 1
			} else {
				st.noteStatement(c, a)
				if v.awaitsPermission {
					st.ranges.retryCreated()
				}
			}
		}

		switch result.Outcome {
		case friend.Done:
		case friend.Never:
			c.noStatement, c.timedOut, c.retry, st.noStatement[c.id] = result.Reason, true, st.dueWork.ticks+abandonTicks, c
			st.shared.dropStatement(c)
		case friend.Later:
			c.retry = st.dueWork.ticks + retryTicks
			fallthrough
		default:
			st.markOutdated(c.id)
		}

		// The condition below holds if a statement was applied, the next one is already due, and no fetch has begun since the
		// request. It clears fetchEnded, because Machine.Current is false while that field is set.
		c.requestInFlight = false
		if c.outdated && c.next == nil && len(result.Signed) > 0 && a.fetches == st.fetcher.last && st.silo.isSubscribed(v) {
			v.fetchEnded = false // the statement contains the whole fetch, and a busy variable may always have staged deltas
		}

		st.bases.mergeStaged(v)
	}
}

// noteStatement records that the silo has answered the request a with a statement for c. It abandons each unit that the silo had
// processed before the request and that the statement lacks, because no later statement will contain it.
func (st *statements) noteStatement(c *sharedVariable, a *Ask) {
	c.since = st.dueWork.ticks
	c.timedOut = false
	c.noStatement = ""
	c.statementsNeeded = max(0, c.statementsNeeded-1)
	delete(st.noStatement, c.id)

	for _, mem := range c.layer {
		if mem.unit.processed && mem.Number > c.latest().receipt(mem.sequence.alias).Count && slices.Contains(a.units, mem.unit) {
			st.units.decline(mem.unit, true)
		}
	}
}

// apply joins the state of a statement into the base, and removes the changes that it contains from the log. Changes from friends
// are removed in the next sweep, which runs before anything is stored or shown.
func (st *statements) apply(v *variable, from PeerID, stated friend.Stated, s *friend.Statement) {
	c := st.shared.get(v.id)
	past, err := DecodePast(s.Past)
	if err != nil { // without its marks (see Mark), nobody would notice if the cluster lost the statement's state
		return
	}

	st.history.recordMarks(from, &past)
	if c.statement == nil || c.unknownChanges || st.visibleState.unreadable(v) != nil { // the variable's changes may have been skipped in earlier offers
		st.links.offerUnits()
	}

	// A friend may have supplied a later statement of the same history while the request was in flight. That statement is kept.
	overtaken := from == Silo && c.statement != nil && c.statement.Version().After(s.Version()) && c.lineage().Has(s.Head())
	// A silo's statement covers all that the base had at the time of the request.
	c.unknownChanges = c.unknownChanges && c.outdated && !v.baseCoveredBy(stated.State)
	if !overtaken {
		copied := *s // copied so that it shares no memory with a message
		copied.Hash = slices.Clone(s.Hash)
		copied.Past = nil
		c.signed, c.statement = friend.Stated{Statement: slices.Clone(stated.Statement), State: slices.Clone(stated.State)}, &copied
	}

	st.shared.storeStatement(c)
	st.links.offerStatement(v.id)
	if authorizedAt := min(s.At, st.clock.now()); authorizedAt > v.confirmed {
		if st.visibleState.unreadable(v) != nil {
			st.out.changed(v)
		}
		st.vars.markAuthorized(v, authorizedAt)
	}

	// The log knows its changes by opening, so look up the statement's receipts by alias, and pass them on by opening.
	var receipts []Receipt
	for _, e := range v.log {
		if r := c.receipt(st.identity.alias(st.identity.owner, e.Opening.Name)); r.Count > 0 && findReceipt(receipts, e.Opening.Name) == nil {
			receipts = append(receipts, Receipt{Opening: e.Opening.Name, Receipt: r})
		}
	}

	for _, e := range v.log {
		if r := findReceipt(receipts, e.Opening.Name); r != nil {
			st.applyReceipt(v, e, &r.Receipt)
		}
	}

	st.bases.absorb(v, nil, [][]byte{stated.State}, receipts, true, func(e *entry) bool {
		r := findReceipt(receipts, e.Opening.Name)
		return e.done && (e.Refusal != 0 || r != nil && e.Number <= r.Count)
	})

	for _, e := range v.log {
		// The remaining entries may have observed dots whose ledger names first become known through this statement.
		st.translate(v, e)

		// findings.Observed is set if the operation has observed dots of a device.
		if e.findings.Observed && slices.ContainsFunc(v.observed(e.Op, false), func(r crdt.Run) bool { return st.shared.onlyInStatement(v, r) }) {
			v.invalidate()
			st.out.changed(v)
		}
	}

	st.dueWork.sweepLater()
	st.dueWork.progressed()
	st.out.wake()
}

// applyReceipt updates an entry from a statement's receipt. A refused entry is only hidden, because the reason arrives with the
// silo's answer.
func (st *statements) applyReceipt(v *variable, e *entry, r *commit.Receipt) {
	switch _, refused := r.Refused(e.Number); {
	case e.done || refused && e.hidden:
	case !refused:
		st.openings.applyReceipt(e, r)
	case e.Grouped():
		st.groups.hide(e.Group.ID)
	default:
		e.hidden = true
		st.out.write(e.record())
		v.invalidate()
		st.out.changed(v)
	}
}

// translate adds the ledger's names from the statement to the dots that e has observed, and stores e again. It keeps the Sum, so
// that a receipt still matches.
func (st *statements) translate(v *variable, e *entry) {
	op := st.shared.byID[v.id].translated(v, v.baseState, e.Op)
	if bytes.Equal(op, e.Op) {
		return
	}

	st.logs.setOperation(e, op)
	v.invalidate()
	st.out.changed(v)
}
