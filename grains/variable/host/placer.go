package host

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The placement (placement.go) says which silos keep which variables, and only the placer replaces it. onView is called with
// each view of the membership. It works out what this silo has to fetch, and wakes the parts that act on a change: the
// machine, the catchUp, the handover and the announcer. Reads and writes on this silo go through nearest, on the caller's
// goroutine, which chooses between this replica and another.

// placer takes the views of the membership, and makes the placement from them. It also decides whether this silo serves a
// variable. It changes the placement under replicator.mu, so that the placement stays the same during a step of the machine.
type placer struct {
	cfg        *Config
	lifetime   *lifetime
	queue      *queue
	replicator *replicator
	fence      *fence

	placement *placementPointer
	settled   *view.Table // who kept variables when this silo had last caught up; under replicator.mu

	handoverDue    signal       // to the handover: there may be something to hand over
	announce       signal       // to the announcer: there may be something to announce
	keepersChanged signal       // to the catchUp: there may be something to fetch
	installed      signal       // to the collector: there is a new placement
	wanted         chan wire.ID // to the catchUp: a variable that a caller waits for; capacity maxWanted
}

// onView takes a new view, perhaps again.
func (pl *placer) onView(v *view.Table) {
	pl.replicator.mu.Lock()
	defer pl.replicator.mu.Unlock()
	if pl.lifetime.over() {
		return
	}
	old := pl.placement.Load()
	if old.view != nil && v.Number <= old.view.Number {
		return
	}
	pl.fence.onView(v)
	next := *old
	next.view, next.theirs = v, maps.Clone(old.theirs)
	for _, s := range v.Members {
		if s.Incarnation > next.theirs[s.ID].incarnation {
			delete(next.theirs, s.ID) // a new incarnation announces again what it follows
		}
	}
	next.forgetFollowers(old.view)
	if old.view == nil || v.Number > old.view.Number+1 {
		next.consecutiveFrom = v.Number
	}
	moved := old.view == nil || !old.view.SameKeepers(v)
	if moved {
		next.formerViews, next.since = old.formerViewsAt(time.Now()), v.Number
	}
	if moved && old.view != nil {
		next.epochs = newest(old.epochs, epoch{old.since, onlyKeepers(old.view)}, maxEpochs)
	}
	if next.history = old.history.with(v); next.history != old.history {
		pl.storeHistory(next.history, !next.inEpoch(old.history.present()))
	}
	next.stages = old.stages.with(old.view, v)
	next.keeperChanges = pl.keeperChangesAt(old, v)
	pl.install(&next)
	if moved {
		pl.replicator.step(replica.Replaced{})
	}
	// The handover waits for this silo and for the receivers to be active, so it also depends on the states of the keepers.
	if moved || !sameStage(old.view, v) {
		pl.handoverDue.raise()
	}
	pl.replicator.onView(v)
	pl.announce.raise()
}

// keeperChangesAt returns the changes with which this silo has yet to catch up, as of a newer view.
func (pl *placer) keeperChangesAt(old *placement, v *view.Table) []*keeperChange {
	before := old.view
	// After a start, the views may be older than the stored keepers, because the membership log is replayed. Only changes
	// since the stored keepers count. A change with nothing left to fetch from silos that are up is dropped.
	if before == nil || before.Number < pl.settled.Number {
		before = pl.settled
	}

	changes := slices.Clone(old.keeperChanges)
	for i, kc := range changes {
		if kc.mayMissHandover(old.view, v, pl.cfg.Self) {
			faults.Probe("variables/catch-up-begins-again")
			changes[i] = kc.again()
		}
	}

	hidden := mayHideKeepers(before, v, pl.cfg.Self)
	if hidden || v.Number > before.Number && mayAddVariables(before, v, pl.cfg.Self) {
		changes = append(changes, &keeperChange{from: before, to: v, since: time.Now(), hidesKeepers: hidden})
	}
	return slices.DeleteFunc(changes, func(kc *keeperChange) bool { return len(kc.missing(v, pl.cfg.Self)) == 0 })
}

// install makes next the present placement. If nothing is left to fetch, it stores the keepers. The caller holds replicator.mu.
func (pl *placer) install(next *placement) {
	before := pl.placement.Load()
	// Spreads says that the replicas are elsewhere than a build without zones computes. See Config.Zoned.
	if zoned := next.view.Spreads(); pl.cfg.Zoned != nil && next.view.Number >= pl.settled.Number && (zoned || len(next.keeperChanges) == 0) {
		pl.cfg.Zoned(zoned) // from the first view with zones, until this silo has caught up after the last
	}
	pl.placement.Store(next)
	pl.installed.raise()
	if len(next.keeperChanges) > 0 {
		pl.keepersChanged.raise()
		return
	}
	// Store the keepers if a catch-up has just ended or if they have changed, but never those of an older view.
	same := len(before.keeperChanges) == 0 && next.view.SameKeepers(pl.settled)
	if same || next.view.Number <= pl.settled.Number {
		return
	}
	pl.settled = next.view
	_ = pl.queue.put(&entry{keepers: appendKeepers(nil, next.view)}, false) // or it is found again after a restart
}

// storeHistory queues a history for the store. If that fails, the older one there makes levels ask more silos after a restart.
func (pl *placer) storeHistory(h *history, sync bool) {
	_ = pl.queue.put(&entry{history: h.append(nil), noSync: !sync}, false)
}

// dropCaughtUp forgets the changes with which this silo has caught up.
func (pl *placer) dropCaughtUp() {
	pl.replicator.mu.Lock()
	defer pl.replicator.mu.Unlock()
	next := *pl.placement.Load()
	done := func(kc *keeperChange) bool { return len(kc.missing(next.view, pl.cfg.Self)) == 0 }
	if slices.ContainsFunc(next.keeperChanges, done) {
		next.keeperChanges = slices.DeleteFunc(slices.Clone(next.keeperChanges), done)
		pl.install(&next)
	}
}

// replicaBy returns the placement for an operation on a variable. A new view can be read, here and elsewhere, before this
// host has been told of it. So if the host's own view does not make this silo a replica, the newest one is taken.
func (pl *placer) replicaBy(k *wire.VariableKind, id wire.ID) *placement {
	at := pl.placement.Load()
	if isReplica(at.view, k, id, pl.cfg.Self) {
		return at
	}
	if v := pl.cfg.Views.Current(); v != nil && (at.view == nil || at.view.Number < v.Number) {
		pl.onView(v)
		at = pl.placement.Load()
	}
	return at
}

// serves says why this silo does not serve a variable; nil if it does.
func (pl *placer) serves(t target) error {
	// A frozen silo may have left. Its refusal has the caller try again, by when that has the new view.
	if !isReplica(t.at.view, t.kind, t.id, pl.cfg.Self) && !pl.queue.frozen.Load() {
		return fmt.Errorf("variable %v: silo %s is no replica of it: %w", t.id, pl.cfg.Self, wire.ErrNotExecuted)
	}
	return pl.refusal(t.at, t.kind, t.id)
}

// stillServes is serves by the present placement. Call it after a wait for the ledger: a silo that has ceased to be a replica
// meanwhile may have left out the delta.
func (pl *placer) stillServes(k *wire.VariableKind, id wire.ID) error {
	return pl.serves(target{pl.placement.Load(), k, id})
}

// refusal says why this silo, which is a replica, does not serve a variable; nil if it does. If the silo has not caught up
// with the variable yet, refusal has the catchUp fetch it at once.
func (pl *placer) refusal(at *placement, k *wire.VariableKind, id wire.ID) error {
	if pl.queue.frozen.Load() { // a reader here would miss its own writes, which go elsewhere
		return &NotCounted{id, pl.cfg.Self}
	}
	// math.MaxUint64 asks about all changes of the keepers.
	if pl.cfg.hooks.countAtOnce.On() || at.caughtUp(k, id, math.MaxUint64) {
		return nil
	}
	pl.want(id)
	return &NotCounted{id, pl.cfg.Self}
}

// want has the catchUp fetch a variable at once.
func (pl *placer) want(id wire.ID) {
	select {
	case pl.wanted <- id:
	default: // the caller tries again
	}
}

// chosen is nearest, unless the caller has chosen another replica.
func (pl *placer) chosen(ctx context.Context, k *wire.VariableKind, id wire.ID, f freshness, here func(*placement) error, elsewhere func() error) error {
	if f.replica != "" {
		return elsewhere()
	}

	return pl.nearest(ctx, k, id, here, elsewhere)
}

// nearest calls here if this silo is a replica that has caught up. It calls elsewhere if not, or if here did not execute the
// operation. It tries again while replicas refuse because they are new.
func (pl *placer) nearest(ctx context.Context, k *wire.VariableKind, id wire.ID, here func(*placement) error, elsewhere func() error) error {
	return retryWhileNew(ctx, func() error {
		at := pl.replicaBy(k, id)
		var refused error
		if isReplica(at.view, k, id, pl.cfg.Self) {
			if refused = pl.refusal(at, k, id); refused == nil {
				// Three refusals are not passed on. After errSilent the other replicas do not answer, and a lost session is
				// lost there too. After errStaleReplica the caller chooses a replica.
				refused = here(at)
				if !notExecuted(refused) || errors.Is(refused, errSilent) || errors.Is(refused, wire.ErrSessionLost) || errors.Is(refused, errStaleReplica) {
					return refused
				}
			}
		}
		err := elsewhere()
		if refused != nil && notExecuted(err) {
			err = fmt.Errorf("%w: %w", err, refused)
		}
		return err
	})
}
