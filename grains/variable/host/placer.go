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

// The placement (placement.go) describes which silos keep which variables, and only the placer replaces it. onView is called with
// each view of the membership. It works out what this silo has to fetch, and wakes the parts that react to a change: the replication
// state machine, the catchUp, the handover and the announcer. Reads and writes on this silo go through runAtNearest, which runs on
// the caller's goroutine and chooses between this replica and another.

// placer computes the placement from the views of the membership. It also decides whether this silo serves a variable. It changes
// the placement under replicator.mu, so that the placement stays the same during a step of the state machine.
type placer struct {
	cfg        *Config
	lifetime   *lifetime
	queue      *queue
	replicator *replicator
	fence      *fence

	placement    *placementPointer
	caughtUpView *view.Table // the storage silos (see doc.go) when this silo had last caught up; guarded by replicator.mu

	handoverDue         signal       // to the handover: there may be something to hand over
	announce            signal       // to the announcer: there may be something to announce
	storageSilosChanged signal       // to the catchUp: there may be something to fetch
	placementChanged    signal       // to the collector: there is a new placement
	fetchRequests       chan wire.ID // to the catchUp: a variable that a caller waits for; capacity maxFetchRequests
}

// onView handles a new view. It ignores a view that it has already seen.
func (pl *placer) onView(v *view.Table) {
	pl.replicator.mu.Lock()
	defer pl.replicator.mu.Unlock()

	if pl.lifetime.hasEnded() {
		return
	}

	old := pl.placement.Load()
	if old.view != nil && v.Number <= old.view.Number {
		return
	}

	pl.fence.onView(v)
	next := *old
	next.view, next.peerFollows = v, maps.Clone(old.peerFollows)
	for _, s := range v.Members {
		if s.Incarnation > next.peerFollows[s.ID].incarnation {
			delete(next.peerFollows, s.ID) // a new incarnation announces again what it follows
		}
	}

	next.forgetFollowers(old.view)
	if old.view == nil || v.Number > old.view.Number+1 {
		next.consecutiveFrom = v.Number
	}

	storageSilosDiffer := old.view == nil || !old.view.SameKeepers(v)
	if storageSilosDiffer {
		next.replacedViews = old.replacedViewsAt(time.Now())
		next.since = v.Number
	}

	if storageSilosDiffer && old.view != nil {
		next.epochs = appendBounded(old.epochs, epoch{old.since, onlyStorageSilos(old.view)}, maxEpochs)
	}

	next.history = old.history.with(v)
	if next.history != old.history {
		pl.storeHistory(next.history, !next.inEpoch(old.history.current()))
	}

	next.subEpochs = old.subEpochs.with(old.view, v)
	next.placementChanges = pl.placementChangesAt(old, v)
	pl.install(&next)

	if storageSilosDiffer {
		pl.replicator.step(replica.Replaced{}) // reports that the placement has changed
	}

	// The handover waits for this silo and for the receivers to be active, so it also depends on the states of the storage silos.
	if storageSilosDiffer || !sameSubEpoch(old.view, v) {
		pl.handoverDue.raise()
	}

	pl.replicator.onView(v)
	pl.announce.raise()
}

// placementChangesAt returns the changes with which this silo has yet to catch up, as of a newer view.
func (pl *placer) placementChangesAt(old *placement, v *view.Table) []*placementChange {
	before := old.view
	// After a start, the views may be older than the stored storage silos (pl.caughtUpView), because the membership log is replayed.
	// Only changes since the stored storage silos count. A change with nothing left to fetch from silos that are up is dropped.
	if before == nil || before.Number < pl.caughtUpView.Number {
		before = pl.caughtUpView
	}

	changes := slices.Clone(old.placementChanges)
	for i, pc := range changes {
		if pc.mayMissHandover(old.view, v, pl.cfg.Self) {
			faults.Probe("variables/catch-up-begins-again")
			changes[i] = pc.restart()
		}
	}

	hasUnknownSilos := mayHaveUnknownStorageSilos(before, v, pl.cfg.Self)
	if hasUnknownSilos || v.Number > before.Number && mayAddVariables(before, v, pl.cfg.Self) {
		changes = append(changes, &placementChange{from: before, to: v, start: time.Now(), unknownStorageSilos: hasUnknownSilos})
	}
	return slices.DeleteFunc(changes, func(pc *placementChange) bool { return len(pc.pendingSilos(v, pl.cfg.Self)) == 0 })
}

// install makes next the current placement. If nothing is left to fetch, it stores the storage silos. The caller holds
// replicator.mu.
func (pl *placer) install(next *placement) {
	before := pl.placement.Load()

	// view.Table.Spreads reports whether the replicas differ from those that a build without zones would compute. See Config.Zoned.
	if zoned := next.view.Spreads(); pl.cfg.Zoned != nil && next.view.Number >= pl.caughtUpView.Number && (zoned || len(next.placementChanges) == 0) {
		pl.cfg.Zoned(zoned) // true from the first view with zones, until this silo has caught up after the last such view
	}

	pl.placement.Store(next)
	pl.placementChanged.raise()
	if len(next.placementChanges) > 0 {
		pl.storageSilosChanged.raise()
		return
	}

	// Store the storage silos if a catch-up has just ended or if they have changed, but never those of an older view.
	same := len(before.placementChanges) == 0 && next.view.SameKeepers(pl.caughtUpView)
	if same || next.view.Number <= pl.caughtUpView.Number {
		return
	}

	pl.caughtUpView = next.view
	_ = pl.queue.put(&entry{storageSilos: appendStorageSilos(nil, next.view)}, false) // if this fails, the change is detected again after a restart
}

// storeHistory queues a history for the store. If that fails, the store keeps an older history, and levels ask more silos after a
// restart.
func (pl *placer) storeHistory(h *history, sync bool) {
	_ = pl.queue.put(&entry{history: h.append(nil), noSync: !sync}, false)
}

// dropCaughtUp forgets the changes with which this silo has caught up.
func (pl *placer) dropCaughtUp() {
	pl.replicator.mu.Lock()
	defer pl.replicator.mu.Unlock()

	next := *pl.placement.Load()
	done := func(pc *placementChange) bool { return len(pc.pendingSilos(next.view, pl.cfg.Self)) == 0 }
	if slices.ContainsFunc(next.placementChanges, done) {
		next.placementChanges = slices.DeleteFunc(slices.Clone(next.placementChanges), done)
		pl.install(&next)
	}
}

// placementFor returns the placement for an operation on a variable. A new view can become visible, here and on other silos,
// before this host is notified of it. If the host's own view does not make this silo a replica, it therefore installs the newest
// view first.
func (pl *placer) placementFor(k *wire.VariableKind, id wire.ID) *placement {
	current := pl.placement.Load()
	if isReplica(current.view, k, id, pl.cfg.Self) {
		return current
	}

	if v := pl.cfg.Views.Current(); v != nil && (current.view == nil || current.view.Number < v.Number) {
		pl.onView(v)
		current = pl.placement.Load()
	}

	return current
}

// checkServes returns an error if this silo does not serve a variable.
func (pl *placer) checkServes(t target) error {
	// A frozen silo (one in the last phase of leaving: see departure.go) may have left. Its refusal makes the caller retry, by which
	// time the caller has the new view.
	if !isReplica(t.placement.view, t.kind, t.id, pl.cfg.Self) && !pl.queue.frozen.Load() {
		return fmt.Errorf("variable %v: silo %s is not a replica of it: %w", t.id, pl.cfg.Self, wire.ErrNotExecuted)
	}
	return pl.checkReady(t.placement, t.kind, t.id)
}

// checkStillServes is checkServes with the current placement. Call it after waiting for the ledger, because a silo that has
// ceased to be a replica meanwhile may have omitted the delta.
func (pl *placer) checkStillServes(k *wire.VariableKind, id wire.ID) error {
	return pl.checkServes(target{pl.placement.Load(), k, id})
}

// checkReady returns an error if this silo, which is a replica, does not serve a variable. If the silo has not caught up with the
// variable yet, checkReady asks the catchUp to fetch it immediately.
func (pl *placer) checkReady(p *placement, k *wire.VariableKind, id wire.ID) error {
	if pl.queue.frozen.Load() { // a reader here would miss its own writes, which go elsewhere
		return &NotCounted{id, pl.cfg.Self}
	}

	// math.MaxUint64 includes all changes of the storage silos.
	if pl.cfg.hooks.serveWithoutCatchUp.On() || p.caughtUp(k, id, math.MaxUint64) {
		return nil
	}

	pl.requestFetch(id)
	return &NotCounted{id, pl.cfg.Self}
}

// requestFetch asks the catchUp to fetch a variable immediately.
func (pl *placer) requestFetch(id wire.ID) {
	select {
	case pl.fetchRequests <- id:
	default: // the channel is full, and the caller will retry
	}
}

// runAtChosen is like runAtNearest, but always calls remote if the caller has chosen another replica in f.replica.
func (pl *placer) runAtChosen(ctx context.Context, k *wire.VariableKind, id wire.ID, f freshness, local func(*placement) error, remote func() error) error {
	if f.replica != "" {
		return remote()
	}

	return pl.runAtNearest(ctx, k, id, local, remote)
}

// runAtNearest calls local if this silo is a replica that has caught up. It calls remote otherwise, or if local did not execute
// the operation. It retries while replicas refuse because they are new.
func (pl *placer) runAtNearest(ctx context.Context, k *wire.VariableKind, id wire.ID, local func(*placement) error, remote func() error) error {
	return retryWhileMoving(ctx, func() error {
		current := pl.placementFor(k, id)
		var localErr error
		if isReplica(current.view, k, id, pl.cfg.Self) {
			localErr = pl.checkReady(current, k, id)
			if localErr == nil {
				// Three refusals are not forwarded to other replicas. After errReplicasUnresponsive they would not answer, and a
				// lost session is lost there too. After errStaleReplica the caller chooses a replica itself.
				localErr = local(current)
				if !notExecuted(localErr) || errors.Is(localErr, errReplicasUnresponsive) ||
					errors.Is(localErr, wire.ErrSessionLost) || errors.Is(localErr, errStaleReplica) {
					return localErr
				}
			}
		}

		err := remote()
		if localErr != nil && notExecuted(err) {
			err = fmt.Errorf("%w: %w", err, localErr)
		}

		return err
	})
}
