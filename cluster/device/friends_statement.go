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

// heard sees each message of the silo before the Machine does, and marks variables as outdated. requests.send calls ask for
// a request about those, and passes the answer to answered. Meanwhile holdsBase keeps bases from settling them. take finally
// joins a statement's state into the base, whether the silo or a friend has sent it.
//
// The invariant: a variable shows changes of friends only while its statement counts all that its base contains. Otherwise
// a change could show twice, in the base and in the layer. A wait for a statement may time out (sharedVariable.timedOut), so
// that the base still moves. baseMoved then marks the base as unaccounted, and gives up the layer until a statement covers
// the base again.

// statements keeps the statement of each shared variable up to date. A statement is a state of a variable with the receipts
// of all changes that it contains, signed by a silo.
//
// When the silo sends a delta of a shared variable, the delta stays staged, and the device asks for a statement. The base
// moves when the statement has come, or when the wait has lasted too long. The fields are reset with each session.
type statements struct {
	*env
	openings *openings
	groups   *groupOrder
	logs     *changeLogs
	fetcher  *fetcher
	ranges   *ranges
	cuts     *cuts
	display  *display
	history  *history
	bases    *bases
	dueWork  *dueWork
	identity *identity
	links    *linkSet
	shared   *sharedSet
	units    *unitIndex

	session     uint64                      // session.number at the last step
	closed      error                       // why the silo serves no friends
	outdated    []*sharedVariable           // to be asked for; some may be up to date, or forgotten
	noStatement map[wire.ID]*sharedVariable // of which the silo gives none
	waitsSince  int                         // the tick from which statements have waited for the cut; 0 if none does
}

// changeSession follows the beginning or the end of a session. Statements that waited for the old session's cut are dropped.
// A new session asks for a statement of each shared variable, unless nothing of it waits and its statement is less than a
// day old and equal to its base.
func (st *statements) changeSession() {
	st.session = st.silo.number
	st.closed = nil
	st.outdated = nil
	st.waitsSince = 0
	clear(st.noStatement)

	for _, c := range st.shared.byID {
		if c.next != nil {
			c.next = nil
			c.doubts = max(c.doubts, 1)
		}
	}

	st.dueWork.progressed()
	if !st.silo.online() {
		return
	}

	st.identity.identify()
	for _, c := range st.shared.byID {
		c.outdated = false
		c.asking = false
		c.retry = 0
	}

	for _, v := range st.vars.sorted() {
		if !st.shared.follows(v) {
			continue
		}

		c := st.shared.get(v.id)
		staged := len(v.early)+len(v.staged)+len(v.answered)+len(v.log)+v.ofFriends > 0
		if staged || c.statement == nil || st.clock.now()-c.statement.At > int64(24*time.Hour) || !bytes.Equal(c.stated.State, v.baseState().State()) {
			st.doubt(v.id)
		}
	}
}

// close lets all bases move without statements, because the silo serves no friends.
func (st *statements) close(why error) {
	st.closed = why
	st.outdated = nil
	if errors.Is(why, wire.ErrUnsupported) {
		st.closed = ErrNoFriends
	}

	for _, c := range st.shared.sorted() {
		st.stopWaiting(c)
	}
}

// heard outdates the variables of which a message of the silo has news.
func (st *statements) heard(message Message) {
	for _, d := range message.Deltas {
		st.outdate(d.Variable)
	}

	if h := message.Handed; h != nil {
		st.dueWork.handInLater()
		for _, a := range h.Sequences {
			if a.Stop != commit.CauseLater {
				st.outdate(a.Variable)
			}
		}
	}

	if message.Fetched != nil {
		for _, v := range st.fetcher.running[message.Fetched.Number] {
			if st.shared.byID[v.id].lineage() == nil {
				st.outdate(v.id)
			}
		}
	}
}

// outdate has a statement of a variable asked for, if it is shared.
func (st *statements) outdate(id wire.ID) {
	if st.session == 0 || st.closed != nil {
		return
	}

	if !st.shared.follows(st.vars.byID[id]) {
		if st.shared.byID[id] != nil { // or the cut would wait for a statement that nobody asks for
			st.dueWork.sweepLater()
		}
		return
	}

	c := st.shared.get(id)
	if !c.outdated && !c.asking {
		c.since = st.dueWork.ticks
	}
	if !c.outdated {
		c.outdated, st.outdated = true, append(st.outdated, c)
	}
}

// doubt is outdate for a variable whose log may have observed a friend's change that the device has given up. The friend may
// have handed that change in itself. So an own change that has observed it waits for a statement that is asked for from now
// on.
func (st *statements) doubt(id wire.ID) {
	st.outdate(id)
	if c := st.shared.byID[id]; c != nil {
		// doubts counts the statements that must come. One that is under way may be too old, so it takes two then.
		c.doubts = 1
		if c.asking {
			c.doubts++
		}
	}
}

// outdateTied asks for new statements of the variables that s is tied to, if theirs are older than the tie. Without those,
// no friend would take s. The silo may send no delta of such a variable, because a group may have added nothing to it.
func (st *statements) outdateTied(s *friend.Statement) {
	for _, tie := range s.Ties.All {
		if c := st.shared.byTag[tie.Variable]; c.lineage() != nil && !c.asking && c.latest().lineage().Head().Position < tie.Position {
			st.outdate(c.id)
		}
	}
}

// holdsBase says that what the silo has sent of a variable waits for a statement.
func (st *statements) holdsBase(v *variable) bool {
	c := st.shared.byID[v.id]
	return c != nil && (c.next != nil || (c.outdated || c.asking) && !c.timedOut)
}

// expects says that a statement of a variable is likely to come.
func (st *statements) expects(c *sharedVariable) bool {
	return (c.outdated || c.asking) && c.noStatement == "" && st.closed == nil
}

// tick ends the waits that have taken too long. asking is the request for statements that is under way, or nil.
func (st *statements) tick(asking *Ask) {
	waiting := st.outdated
	if asking != nil {
		waiting = slices.Concat(waiting, asking.variables)
	}

	for _, c := range waiting {
		if v := st.vars.byID[c.id]; v != nil && !st.silo.follows(v) {
			c.since = st.dueWork.ticks // it waits for its fetch
		} else if waited := st.dueWork.ticks - c.since; waited > giveUpTicks || waited > statementTicks && len(c.layer) == 0 {
			st.stopWaiting(c)
		}
	}

	st.stopWaitingForCut(waiting)
}

// stopWaiting lets a base move without statements, until one comes.
func (st *statements) stopWaiting(c *sharedVariable) {
	if v := st.vars.byID[c.id]; !c.timedOut && st.shared.byID[c.id] == c && v != nil {
		c.timedOut = true
		st.bases.settle(v)
	}
}

// baseMoved gives up the changes of friends if the base has moved without a statement: it may contain them now. The device takes
// none until the next statement.
func (st *statements) baseMoved(v *variable, delta []byte) {
	c := st.shared.byID[v.id]
	// A delta that is the statement's own state comes from take. One that this state covers changes nothing either.
	if c == nil || bytes.Equal(delta, c.stated.State) {
		return
	}
	if !c.unaccounted && st.identity.judge.Passes(friend.LooseBase, c.statement != nil && v.covers(c.stated.State, delta)) {
		return
	}

	for _, one := range c.layer {
		one.unit.gone = true
		st.dueWork.sweepLater()
	}

	if !c.unaccounted {
		c.unaccounted = true
		st.shared.storeStatement(c)
	}

	st.outdate(v.id)
}

func (st *statements) baseDropped(v *variable) {
	if c := st.shared.byID[v.id]; c != nil {
		st.shared.forget(c)
		st.links.askAgain()
	}
	st.vars.setOfFriends(v, 0)
}

// ask returns the next request for statements; nil if none is due. For each variable it sends the hash of the base with the
// staged deltas. If the silo's state has that hash, the answer leaves the state out, and answered takes it from Ask.states.
func (st *statements) ask() *Ask {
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

		// The right to read a new variable may come with a friend's change, or never.
		fetched := st.silo.follows(v) || v.awaitsRight && len(c.layer) > 0 && c.layer[0].unit.counted
		if len(a.variables) == friend.MaxBatch || size > friend.MaxState || !fetched || st.dueWork.ticks < c.retry {
			return false
		}

		state := st.vars.joinStaged(v, v.base).State()
		sum := st.identity.scheme.Hash(state)
		a.Request.Wants = append(a.Request.Wants, friend.Want{Variable: c.id, Hash: sum[:]})
		a.variables, a.states, size = append(a.variables, c), append(a.states, state), size+len(state)
		c.outdated = false
		c.asking = true

		return true
	})

	if len(a.variables) == 0 {
		return nil
	}

	for _, u := range st.units.all {
		if u.counted {
			a.units = append(a.units, u)
		}
	}

	return a
}

// answered takes the answer to such a request.
func (st *statements) answered(a *Ask, results []friend.Result) {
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

			st.outdateTied(s)
			if !st.takeOfSilo(v, &pendingStatement{Stated: friend.Stated{Statement: result.Signed, State: result.State}, statement: s}) {
				result = friend.Result{Outcome: friend.Again}
				c.retry = st.dueWork.ticks + 1
			} else {
				st.stated(c, a)
				if v.awaitsRight {
					st.ranges.askForNew()
				}
			}
		}

		switch result.Outcome {
		case friend.Done:
		case friend.Never:
			c.noStatement, c.timedOut, c.retry, st.noStatement[c.id] = result.Reason, true, st.dueWork.ticks+giveUpTicks, c
			st.shared.dropStatement(c)
		case friend.Later:
			c.retry = st.dueWork.ticks + retryTicks
			fallthrough
		default:
			st.outdate(c.id)
		}

		// A statement was taken, the next is due already, and no fetch has begun since the request. While arrived is set,
		// Machine.Current is false.
		c.asking = false
		if c.outdated && c.next == nil && len(result.Signed) > 0 && a.fetches == st.fetcher.last && st.silo.follows(v) {
			v.arrived = false // the statement has all that the fetch has brought, and a busy variable may never settle
		}

		st.bases.settle(v)
	}
}

// stated notes that the silo has answered a with a statement of c. It gives up each unit that the silo had counted before
// the request and that the statement lacks, because no later statement will have it.
func (st *statements) stated(c *sharedVariable, a *Ask) {
	c.since = st.dueWork.ticks
	c.timedOut = false
	c.noStatement = ""
	c.doubts = max(0, c.doubts-1)
	delete(st.noStatement, c.id)

	for _, one := range c.layer {
		if one.unit.counted && one.Number > c.latest().receipt(one.sequence.alias).Count && slices.Contains(a.units, one.unit) {
			st.units.decline(one.unit, true)
		}
	}
}

// take joins the state of a statement into the base, and takes the changes that it contains out of the log. Those of friends leave in
// the next sweep, which comes before anything is stored or shown.
func (st *statements) take(v *variable, from PeerID, stated friend.Stated, s *friend.Statement) {
	c := st.shared.get(v.id)
	past, err := DecodePast(s.Past)
	if err != nil { // without its marks, nobody would notice if the cluster lost that state
		return
	}

	st.history.takeMarks(from, &past)
	if c.statement == nil || c.unaccounted || st.display.unreadable(v) != nil { // its changes may have been passed over
		st.links.offerUnits()
	}

	// A friend may have brought a later statement of the same history while the request was under way. That one stays.
	overtaken := from == Silo && c.statement != nil && c.statement.Version().After(s.Version()) && c.lineage().Has(s.Head())
	c.unaccounted = c.unaccounted && c.outdated && !v.within(stated.State) // a silo states all that the base had when it was asked
	if !overtaken {
		own := *s // so it shares no memory with a message
		own.Hash = slices.Clone(s.Hash)
		own.Past = nil
		c.stated, c.statement = friend.Stated{Statement: slices.Clone(stated.Statement), State: slices.Clone(stated.State)}, &own
	}

	st.shared.storeStatement(c)
	st.links.offerStatement(v.id)
	if at := min(s.At, st.clock.now()); at > v.confirmed {
		if st.display.unreadable(v) != nil {
			st.out.changed(v)
		}
		st.vars.confirm(v, at)
	}

	// The log knows its changes by opening, so look up the statement's receipts by alias, and pass them on by opening.
	var receipts []Receipt
	for _, e := range v.log {
		if r := c.receipt(st.identity.alias(st.identity.owner, e.Opening.Name)); r.Count > 0 && find(receipts, e.Opening.Name) == nil {
			receipts = append(receipts, Receipt{Opening: e.Opening.Name, Receipt: r})
		}
	}

	for _, e := range v.log {
		if r := find(receipts, e.Opening.Name); r != nil {
			st.conclude(v, e, &r.Receipt)
		}
	}

	st.bases.absorb(v, nil, [][]byte{stated.State}, receipts, true, func(e *entry) bool {
		r := find(receipts, e.Opening.Name)
		return e.done && (e.Refusal != 0 || r != nil && e.Number <= r.Count)
	})

	for _, e := range v.log {
		// The entries that stay may have observed dots whose names in the ledger this statement is the first to tell.
		st.translate(v, e)
		if e.found.Observed && slices.ContainsFunc(v.observed(e.Op, false), func(r crdt.Run) bool { return st.shared.onlyStated(v, r) }) {
			v.rebuild()
			st.out.changed(v)
		}
	}

	st.dueWork.sweepLater()
	st.dueWork.progressed()
	st.out.wake()
}

// conclude notes what a statement says of an entry. One that was refused is only hidden: the silo's answer has the reason.
func (st *statements) conclude(v *variable, e *entry, r *commit.Receipt) {
	switch _, refused := r.Refused(e.Number); {
	case e.done || refused && e.hidden:
	case !refused:
		st.openings.conclude(e, r)
	case e.Grouped():
		st.groups.hide(e.Group.ID)
	default:
		e.hidden = true
		st.out.write(e.record())
		v.rebuild()
		st.out.changed(v)
	}
}

// translate gives the dots that e has observed the ledger's names from the statement, and stores e again. It keeps the Sum,
// so that a receipt still matches.
func (st *statements) translate(v *variable, e *entry) {
	op := st.shared.byID[v.id].translated(v, v.baseState, e.Op)
	if bytes.Equal(op, e.Op) {
		return
	}

	st.logs.setOperation(e, op)
	v.rebuild()
	st.out.changed(v)
}
