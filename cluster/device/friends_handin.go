package device

import (
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A device hands in the signed changes of friends too, because their authors may stay offline. requests.send calls
// askToApply for the next batch, and takeVerdicts gets the answer. An author whose changes the silos keep putting off is
// given up after giveUpTicks.
//
// A change of the device's own logs that depends on a friend's change waits until the silos have the friend's. handIns asks
// holdsUp about each entry.

// askToApply returns a request with the oldest units of friends; nil if none is due. It leaves out a unit that is counted,
// whose author is paused (putOff), or that would pass a change which it needs.
func (rq *requests) askToApply() *Ask {
	if !rq.dueWork.handIn || rq.vars.ofFriends == 0 {
		return nil
	}

	a := &Ask{}
	size := 0
	going := map[*unit]bool{}
	for _, u := range rq.units.all {
		if len(a.units) == friend.MaxBatch || size >= friend.BatchBytes {
			break
		}

		if u.ofFriend() && !u.counted && rq.dueWork.ticks >= rq.putOff[u.owner] && !rq.units.overtakes(u, going) {
			a.units, a.Request.Units = append(a.units, u), append(a.Request.Units, u.Signed)
			going[u] = true
			size = size + len(u.Signed)
		}
	}

	if len(a.units) == 0 {
		rq.dueWork.handedInAll()
		return nil
	}

	return a
}

// takeVerdicts takes the answer to such a request. A counted unit stays in its layers until statements count it, so those
// are asked for. A unit with the outcome Again goes into the next request.
func (rq *requests) takeVerdicts(a *Ask, results []friend.Result) {
	var late []commit.Owner
	for i, u := range a.units {
		switch result := results[i]; result.Outcome {
		case friend.Done:
			u.counted = true
			for _, one := range u.members {
				rq.statements.outdate(one.Variable)
			}
		case friend.Never:
			rq.units.decline(u, true)
		case friend.Later:
			if !slices.Contains(late, u.owner) {
				late, rq.why = append(late, u.owner), fmt.Sprintf("a change of %q waits: %s", u.Author.Principal, result.Reason)
			}
		}
	}

	rq.carrier.sweepIfDue()
	for _, owner := range late {
		rq.postpone(owner, rq.dueWork.ticks-a.tick+retryTicks)
	}

	if !slices.ContainsFunc(rq.units.all, func(u *unit) bool { return u.ofFriend() && !u.counted && !u.gone }) {
		rq.why = ""
		clear(rq.putOff)
	}
}

func (rq *requests) whyWaiting() string { return rq.why }

// postpone pauses the units of an author for retryTicks, and adds ticks to the time that each of them has waited. When the
// oldest has waited for giveUpTicks, it gives them all up. So many units hold nothing up for longer than one does.
func (rq *requests) postpone(owner commit.Owner, ticks int) {
	rq.putOff[owner] = rq.dueWork.ticks + retryTicks
	var oldest *unit
	for _, u := range rq.units.all {
		if !u.ofFriend() || u.owner != owner || u.counted {
			continue
		}

		u.Waited += ticks
		if oldest == nil {
			oldest = u
			rq.units.store(u) // store Waited: the device may never run for giveUpTicks at a time
		}

		if oldest.Waited >= giveUpTicks {
			rq.units.decline(u, false)
		}
	}
}

// holdsUp says that an entry must not be handed in before a friend's change. That is so if a change of its unit depends on
// one (awaitsNames, awaitsReturned). A group also waits for each earlier unit of a friend that is not counted, because a
// group follows all that its author saw. holdsUp notes in blocked since when the entry waits.
func (rq *requests) holdsUp(e *entry) bool {
	u := rq.units.byEntry[e]
	if u == nil {
		return false
	}

	waits := slices.ContainsFunc(u.members, rq.awaitsNames) || slices.ContainsFunc(u.members, rq.units.awaitsReturned)
	for i := 0; e.Grouped() && rq.vars.ofFriends > 0 && !waits && rq.units.all[i] != u; i++ {
		waits = rq.units.all[i].ofFriend() && !rq.units.all[i].counted
	}

	if _, known := rq.blocked[e]; waits && !known {
		rq.blocked[e] = rq.dueWork.ticks
	}

	return waits
}

// awaitsNames says whether a change of a log has observed dots of a friend, whose names in the ledger are yet to come. The
// ledger ignores aliases, so without those names the change would miss what it removes. A statement brings them.
func (rq *requests) awaitsNames(one member) bool {
	v := rq.vars.byID[one.Variable]
	c := rq.shared.byID[one.Variable]
	switch {
	case one.entry.left || c == nil:
		return false
	// The device has given up a friend's change, which the ledger may have all the same: see statements.doubt.
	case c.doubts > 0 && rq.statements.expects(c) && !v.awaitsRight && slices.ContainsFunc(v.observed(one.Op, false), isAlias):
		return true
	}

	return c.logNeedsFriend && rq.units.observesFriend(one) && !rq.units.nextStatementCovers(c, one)
}

// parkBlocked parks the variables whose changes have been held up for stallTicks, so that they no longer hold up other variables.
func (rq *requests) parkBlocked() {
	if len(rq.blocked) == 0 {
		return
	}

	maps.DeleteFunc(rq.blocked, func(e *entry, _ int) bool { return e.done || !rq.holdsUp(e) })
	for _, u := range rq.units.all {
		if since, is := rq.blocked[u.members[0].entry]; is && rq.dueWork.ticks-since >= stallTicks {
			rq.handIns.postpone(rq.vars.byID[u.members[0].Variable], "it follows a friend's change, which the silos do not have yet")
		}
	}
}
