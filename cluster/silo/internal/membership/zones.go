package membership

import (
	"cmp"
	"time"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// HandOverAgain is how long a leader waits after it has failed to hand the lead over. Blocks wait while it tries.
const HandOverAgain = 5 * time.Second

// ZoneTime is how long a ledger waits for a lost zone before it replaces its replicas there. The ledgers take turns, so that the
// other zones do not have to copy all of them at once. There are twelve turns: a ledger of three that waits survives no further crash.
func ZoneTime(ledger int) time.Duration {
	return 30*time.Second + time.Duration(ledger%12)*5*time.Second
}

// noteDeaths remembers since when each member is dead, as far as this silo has seen.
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

// awaited is view.Electorate.Awaited. The logs that all silos have take the first turn.
func (d *Driver) awaited(id view.SiloID) bool {
	since, seen := d.died[id]
	return !seen || time.Since(since) < ZoneTime(0)
}

// heir is the voter that a leader wants to hand over to.
type heir struct {
	id          view.SiloID
	since, seen time.Time
}

// leadFromZone hands the lead of a group to the leaders' zone. A voter there must have been fit for a while: a silo that has just
// given the lead away, to stop, does not get it back.
func (d *Driver) leadFromZone(group *consensus.Group, members consensus.Members, e view.Electorate) {
	id, ok := e.Successor()
	if !ok {
		delete(d.heirs, group)
		return
	}
	h, now := d.heirs[group], time.Now()
	if h.id != id || now.Sub(h.seen) > HandOverAgain/2 {
		h = heir{id: id, since: now}
	}
	if h.seen = now; now.Sub(h.since) < HandOverAgain {
		d.heirs[group] = h
		return
	}
	delete(d.heirs, group)
	to, _ := members.Find(string(id))
	if err := group.HandTo(to.Server); err != nil {
		d.Membership.log.Info("the lead could not be handed to the zone of leaders", "group", group.ClusterID(), "to", to.ID, "error", err)
	}
}
