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

// This file has two timers of the goroutine that governs the logs (govern.go). One lets a lost zone come back before its
// voters are replaced: the view.Electorate, which decides the changes of a group, asks awaited about each dead voter. The
// other keeps the lead from being handed over too eagerly, because blocks wait during each hand-over.

// HandOverAgain is how long a leader waits after it has failed to hand the lead over. Blocks wait while it tries.
const HandOverAgain = 5 * time.Second

// ZoneTime is how long a ledger waits for a lost zone before it replaces its replicas there. The ledgers wait for different
// times, so that the other zones do not have to copy all of them at once. There are only twelve different times, because a
// ledger of three replicas survives no further crash while it waits.
func ZoneTime(ledger int) time.Duration {
	shortest := tuning.Get().ZoneTime
	return shortest + time.Duration(ledger%12)*shortest/6
}

// noteDeaths remembers since when each member is dead, as far as this silo has seen. It keeps nothing in a cluster without
// zones.
func (d *Driver) noteDeaths() {
	var died map[view.SiloID]time.Time
	if t := d.Membership.views.Current(); t.Zoned() {
		died = map[view.SiloID]time.Time{}
		for _, o := range t.Members {
			if !o.Alive() {
				died[o.ID] = cmp.Or(d.died[o.ID], time.Now())
			}
		}
	}

	d.died = died
}

// awaited is view.Electorate.Awaited: whether a dead store is still waited for. A death that noteDeaths has not seen yet is
// new. The logs that all silos have wait for the shortest ZoneTime.
func (d *Driver) awaited(id view.SiloID) bool {
	since, seen := d.died[id]
	return !seen || time.Since(since) < ZoneTime(0)
}

// successor is the voter that a leader wants to hand over to.
type successor struct {
	id          view.SiloID
	since, seen time.Time // since when it has been the choice, and when it last was
	tried       time.Time // when this silo last handed the lead to anybody
}

// handLead hands the lead of a group to e.Successor. That is e.Wanted, the silo on which the ledger's grains are placed, or
// else a voter in the leaders' zone. Such a voter must have been the choice for HandOverAgain. So a silo that has just given
// the lead away, to stop, does not get it back. e.Wanted need not wait, because a silo that stops has no grains. Nor does a
// diskless leader wait: it may be one of the last two voters, and its crash would then stop the log permanently.
func (d *Driver) handLead(ctx context.Context, group *consensus.Group, members consensus.Members, e view.Electorate) {
	id, ok := e.Successor()
	h := d.successors[group]
	now := time.Now()

	if !ok {
		d.successors[group] = successor{tried: h.tried}
		return
	}

	// The wait begins anew for another choice, or after a gap in which handLead was not called.
	if h.id != id || now.Sub(h.seen) > HandOverAgain/2 {
		h.id = id
		h.since = now
	}

	fit := id == e.Wanted || !e.Table.MayVote(e.Leader) || now.Sub(h.since) >= HandOverAgain
	h.seen = now
	if !fit || now.Sub(h.tried) < HandOverAgain {
		d.successors[group] = h
		return
	}

	d.successors[group] = successor{tried: now}
	if !d.Membership.Reaches(ctx, id) {
		return
	}

	to, _ := members.Find(string(id))
	faults.Pause("membership/lead-handed-to-successor")
	if err := group.HandTo(to.Server); err != nil {
		d.Membership.log.Info("the lead could not be handed over", "group", group.ClusterID(), "to", to.ID, "error", err)
	}
}
