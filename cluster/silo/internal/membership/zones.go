package membership

import (
	"cmp"
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// This file contains two timers of the goroutine that reconfigures the logs (reconfigure.go). The first gives a lost zone, whose
// silos are all down, time to come back before its voters are replaced: the view.Electorate, which decides the changes to a
// group, calls isAwaited for each dead voter. The second keeps the leadership from being transferred too eagerly, because
// transactions wait during each transfer.

// HandOverAgain is how long a leader waits after a failed leadership transfer. Transactions wait during each attempt.
const HandOverAgain = 5 * time.Second

// ZoneTime is how long a ledger waits for a lost zone before it replaces its replicas there. The ledgers wait for different
// times, so that the other zones do not have to copy all of them at once. There are only twelve different times, because a
// ledger of three replicas survives no further crash while it waits.
func ZoneTime(ledger int) time.Duration {
	shortest := tuning.Get().ZoneTime
	return shortest + time.Duration(ledger%12)*shortest/6
}

// recordDeaths records when each dead member died, as far as this silo has seen. It records nothing in a cluster without zones.
func (d *Driver) recordDeaths() {
	var died map[view.SiloID]time.Time
	if t := d.Membership.views.Current(); t.Zoned() {
		died = map[view.SiloID]time.Time{}
		for _, o := range t.Members {
			if !o.Alive() {
				died[o.ID] = cmp.Or(d.diedAt[o.ID], time.Now())
			}
		}
	}

	d.diedAt = died
}

// isAwaited implements view.Electorate.Awaited: it reports whether the leader still waits for a dead store. A death that
// recordDeaths has not seen yet counts as recent. The logs that all silos have wait for the shortest ZoneTime.
func (d *Driver) isAwaited(id view.SiloID) bool {
	since, seen := d.diedAt[id]
	return !seen || time.Since(since) < ZoneTime(0)
}

// successor is the voter to which a leader wants to transfer its leadership.
type successor struct {
	id                view.SiloID
	since, lastChosen time.Time // when it first became the choice, and when it was last chosen
	lastAttempt       time.Time // when this silo last tried to transfer the leadership to any silo
}

// transferLeadership transfers the leadership of a group to e.Successor. That is e.Wanted, the silo on which the ledger's grains
// are placed, or else a voter in silo.Config.LeaderZone. Such a voter must have been the choice for HandOverAgain, so that a silo
// which has just given up the leadership in order to stop does not get it back. e.Wanted need not wait, because a stopping silo
// has no grains. A diskless leader does not wait either: it may be one of the last two voters, and its crash would then stop the
// log permanently.
func (d *Driver) transferLeadership(ctx context.Context, group *consensus.Group, members consensus.Members, e view.Electorate) {
	id, ok := e.Successor()
	candidate := d.successors[group]
	now := time.Now()

	if !ok {
		d.successors[group] = successor{lastAttempt: candidate.lastAttempt}
		return
	}

	// The wait restarts for a different choice, or after a gap in which transferLeadership was not called.
	if candidate.id != id || now.Sub(candidate.lastChosen) > HandOverAgain/2 {
		candidate.id = id
		candidate.since = now
	}

	isReady := id == e.Wanted || !e.Table.MayVote(e.Leader) || now.Sub(candidate.since) >= HandOverAgain
	candidate.lastChosen = now
	if !isReady || now.Sub(candidate.lastAttempt) < HandOverAgain {
		d.successors[group] = candidate
		return
	}

	d.successors[group] = successor{lastAttempt: now}
	if !d.Membership.Reaches(ctx, id) {
		return
	}

	target, _ := members.Find(string(id))
	faults.Pause("membership/lead-handed-to-successor")
	if err := group.HandTo(target.Server); err != nil {
		d.Membership.log.Info("cannot transfer the leadership", "group", group.ClusterID(), "to", target.ID, "error", err)
	}
}
