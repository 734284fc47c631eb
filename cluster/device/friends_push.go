package device

import (
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A device also pushes the signed changes of friends, because their authors may stay offline. requests.send calls nextPush for
// the next batch, and handlePushAnswer gets the answer. If the silos keep postponing an author's changes, the device abandons
// them after abandonTicks.
//
// A change in the device's own logs that depends on a friend's change waits until the silos have the friend's change. The pusher
// calls isBlocked for each entry.
//
// See doc.go for the terms that this file uses.

// nextPush returns a request with the oldest units of friends, or nil if none is due. It skips a unit that is processed, whose
// author is postponed (authorRetryTick), or that would overtake a change on which it depends.
func (rq *requests) nextPush() *Ask {
	if !rq.dueWork.push || rq.vars.friendChanges == 0 {
		return nil
	}

	a := &Ask{}
	size := 0
	inRequest := map[*unit]bool{}
	for _, u := range rq.units.all {
		if len(a.units) == friend.MaxBatch || size >= friend.BatchBytes {
			break
		}

		if u.fromFriend() && !u.processed && rq.dueWork.ticks >= rq.authorRetryTick[u.owner] && !rq.units.overtakes(u, inRequest) {
			a.units, a.Request.Units = append(a.units, u), append(a.Request.Units, u.Signed)
			inRequest[u] = true
			size = size + len(u.Signed)
		}
	}

	if len(a.units) == 0 {
		rq.dueWork.pushedAll()
		return nil
	}

	return a
}

// handlePushAnswer handles the answer to a request from nextPush. A processed unit stays in its layers until statements cover it,
// so those statements are requested. A unit with the outcome friend.Again, which asks for a retry, goes into the next request.
func (rq *requests) handlePushAnswer(a *Ask, results []friend.Result) {
	var postponed []commit.Owner
	for i, u := range a.units {
		switch result := results[i]; result.Outcome {
		case friend.Done:
			u.processed = true
			for _, mem := range u.members {
				rq.statements.markOutdated(mem.Variable)
			}
		case friend.Never:
			rq.units.decline(u, true)
		case friend.Later:
			if !slices.Contains(postponed, u.owner) {
				postponed, rq.lastFailure = append(postponed, u.owner), fmt.Sprintf("a change of %q waits: %s", u.Author.Principal, result.Reason)
			}
		}
	}

	rq.relay.sweepIfDue()
	for _, owner := range postponed {
		rq.postpone(owner, rq.dueWork.ticks-a.tick+retryTicks)
	}

	if !slices.ContainsFunc(rq.units.all, func(u *unit) bool { return u.fromFriend() && !u.processed && !u.abandoned }) {
		rq.lastFailure = ""
		clear(rq.authorRetryTick)
	}
}

func (rq *requests) waitingReason() string { return rq.lastFailure }

// postpone delays the units of an author by retryTicks, and adds ticks to the time that each of them has waited. When the oldest
// has waited for abandonTicks, it abandons them all. As a result, several units block other changes for no longer than a single
// unit does.
func (rq *requests) postpone(owner commit.Owner, ticks int) {
	rq.authorRetryTick[owner] = rq.dueWork.ticks + retryTicks
	var oldest *unit
	for _, u := range rq.units.all {
		if !u.fromFriend() || u.owner != owner || u.processed {
			continue
		}

		u.Waited += ticks
		if oldest == nil {
			oldest = u
			rq.units.store(u) // store Waited, because the device may never run for abandonTicks without a restart
		}

		if oldest.Waited >= abandonTicks {
			rq.units.decline(u, false)
		}
	}
}

// isBlocked reports whether an entry must not be pushed before a friend's change. That is the case if a change of its unit depends
// on a friend's change (awaitsLedgerNames, awaitsReacquired). A group also waits for every earlier unit of a friend that is not
// processed, because a group follows everything that its author saw. isBlocked records in blocked when the entry began to wait.
func (rq *requests) isBlocked(e *entry) bool {
	u := rq.units.byEntry[e]
	if u == nil {
		return false
	}

	waits := slices.ContainsFunc(u.members, rq.awaitsLedgerNames) || slices.ContainsFunc(u.members, rq.units.awaitsReacquired)
	for i := 0; e.Grouped() && rq.vars.friendChanges > 0 && !waits && rq.units.all[i] != u; i++ {
		waits = rq.units.all[i].fromFriend() && !rq.units.all[i].processed
	}

	if _, known := rq.blocked[e]; waits && !known {
		rq.blocked[e] = rq.dueWork.ticks
	}

	return waits
}

// awaitsLedgerNames reports whether a change in a log has observed dots of a friend whose ledger names are not known yet. The
// ledger ignores aliases, so without those names the change would miss what it removes. The names arrive with a statement.
func (rq *requests) awaitsLedgerNames(mem member) bool {
	v := rq.vars.byID[mem.Variable]
	c := rq.shared.byID[mem.Variable]
	switch {
	case mem.entry.removed || c == nil:
		return false
		// The device has abandoned a friend's change that the ledger may have nevertheless: see statements.requireFreshStatement.
	case c.statementsNeeded > 0 && rq.statements.expects(c) && !v.awaitsPermission && slices.ContainsFunc(v.observed(mem.Op, false), isAlias):
		return true
	}

	return c.logNeedsFriend && rq.units.observesFriend(mem) && !rq.units.nextStatementCovers(c, mem)
}

// parkBlocked parks the variables whose changes have been blocked for stallTicks, so that they no longer block other variables.
func (rq *requests) parkBlocked() {
	if len(rq.blocked) == 0 {
		return
	}

	maps.DeleteFunc(rq.blocked, func(e *entry, _ int) bool { return e.done || !rq.isBlocked(e) })
	for _, u := range rq.units.all {
		if since, ok := rq.blocked[u.members[0].entry]; ok && rq.dueWork.ticks-since >= stallTicks {
			rq.pusher.postpone(rq.vars.byID[u.members[0].Variable], "it follows a friend's change, which the silos do not have yet")
		}
	}
}
