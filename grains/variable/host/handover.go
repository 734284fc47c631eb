package host

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A silo may have the only copy of writes to a variable that it does not hold. That happens if it was a replica until the last
// view, if it has kept a delta of the ledger, or if a leaving silo has handed the variable to it. The replication state machine does
// not replicate such variables, so the handover's goroutine transfers them to an active replica (handover_transfer.go), which passes
// them on to the others. The sending silo drives the whole process, whichever views the other silos have seen, and resumes it after a
// restart. A silo that leaves does the same for all its variables (departure.go).
//
// Only a change of the storage silos (see doc.go) or of their states requires a scan of all variables. In between, the committer records the
// keys that change.

// handoverRetryDelay is the delay before a failed handover is retried.
const handoverRetryDelay = time.Second

// handover sends the variables that this silo does not hold to their replicas, because it may have the only copy of some writes.
type handover struct {
	cfg       *Config
	placement *placementPointer
	table     *table
	changed   *changedKeys
	transfer  *transfer

	handoverDue signal                     // raised when a scan of all variables is needed
	handedOver  atomic.Pointer[view.Table] // the latest view as of which everything was handed over, or nil; used by listings
	failing     wire.Failing               // see Host.Examine

	postponed bool // since the last scan, a variable had replicas that were up, but no active one
}

// run hands variables over until ctx ends, or the silo begins to leave.
func (ho *handover) run(ctx context.Context) {
	defer ho.failing.Note(nil)

	var scanned *view.Table // the view of the last scan
	var retry <-chan time.Time
	for {
		changes := ho.changed.due
		if retry != nil {
			changes = nil // changed variables wait for the next attempt
		}

		needsScan := false
		select {
		case <-ctx.Done():
			return
		case <-ho.handoverDue:
			needsScan = true
		case <-changes:
		case <-retry:
			faults.Probe("variables/handover-repeated")
		}

		retry = nil
		changed, leaving := ho.changed.takeUnlessLeaving()
		if leaving {
			return
		}

		placement := ho.placement.Load()
		if own, _ := memberOf(placement.view, placement.self); own.State != view.Active && own.State != view.Leaving {
			ho.failing.Note(nil)
			continue // the silo is about to become a replica again, which causes a scan
		}

		if needsScan {
			ho.scan(placement)
			scanned = placement.view
		}
		maps.Copy(ho.transfer.pending, changed)

		err := ho.transfer.round(ctx, placement, ho.routeOf)
		ho.failing.Note(err)
		if err != nil {
			retry = time.After(handoverRetryDelay)
		} else if scanned != nil && !ho.postponed {
			ho.handedOver.Store(scanned)
		}
	}
}

// scan marks all variables that this silo does not hold as pending.
func (ho *handover) scan(p *placement) {
	ho.postponed = false
	clear(ho.transfer.receivers) // only a departure uses them

	for id := range ho.table.ids {
		if p.holds(ho.cfg.Kinds[id.Kind()].Variable(), id) {
			delete(ho.transfer.confirmed, id)
		} else {
			ho.transfer.pending[id] = struct{}{}
		}
	}
}

// routeOf returns the route for a variable that this silo may no longer hold. Replicas that are joining or leaving receive
// nothing. Their next state change causes another scan.
func (ho *handover) routeOf(p *placement, k *wire.VariableKind, id wire.ID) route {
	if p.holds(k, id) {
		return route{unneeded: true}
	}

	replicas := p.view.Replicas(id, k.Replicas)
	anyUp := slices.ContainsFunc(replicas, func(m view.Member) bool { return m.Alive() })
	active := activeOthers(replicas, p.self)
	if anyUp && len(active) == 0 {
		ho.postponed = true
		return route{unneeded: true}
	}

	return route{receivers: active}
}

// isLeaving reports whether a silo is leaving or has left. The variables that it hands over are accepted even by a silo that is
// not their replica.
func (p *placement) isLeaving(silo view.SiloID) bool {
	m, ok := memberOf(p.view, silo)
	return ok && m.State != view.Active
}

// idSet is a set of variables.
type idSet map[wire.ID]struct{}

// changedKeys collects the variables that have changed and must be handed over. The committer adds to it. Its lock is a leaf.
type changedKeys struct {
	cfg       *Config
	placement *placementPointer
	due       signal // raised when ids is not empty

	mu      sync.Mutex
	ids     idSet
	leaving atomic.Bool // every change is collected, for the departure; set under mu
}

// note adds those variables of a joined batch that must be handed over. No delta can be missed by both a scan and this call. If a
// scan has missed one of the batch's deltas, it began after the placement changed or the silo began to leave, so this call sees
// that change.
func (c *changedKeys) note(batch []*entry) {
	current := c.placement.Load()
	leaving := c.leaving.Load()

	for _, e := range batch {
		if e.variable == nil {
			continue
		}

		id := e.variable.id
		moved := e.placement != nil && e.placement != current && !current.holds(c.cfg.Kinds[id.Kind()].Variable(), id)
		if leaving || e.handoverDue || moved {
			c.add(id)
		}
	}
}

func (c *changedKeys) add(id wire.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.ids == nil {
		c.ids = idSet{}
	}
	c.ids[id] = struct{}{}
	c.due.raise()
}

// takeUnlessLeaving returns the variables that have changed since the last call, unless they belong to the departure.
func (c *changedKeys) takeUnlessLeaving() (ids idSet, leaving bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.leaving.Load() {
		return nil, true
	}

	ids = c.ids
	c.ids = nil

	return ids, false
}

// takeForDeparture returns the variables that have changed since the last call. From the first call on, all changes are
// collected.
func (c *changedKeys) takeForDeparture() (ids idSet, first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	ids = c.ids
	c.ids = nil

	return ids, !c.leaving.Swap(true)
}
