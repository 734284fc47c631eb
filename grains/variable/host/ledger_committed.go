package host

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A replica's ledger position does not prove that a variable includes all commits up to that position. The silo has omitted the
// deltas from before it became a replica, and it serves the level One even if all earlier replicas are down
// (catchup_new_replica.go). Every operation that relies on the position therefore calls fetchCommitted first. Those are the reads on
// which a transaction relies (guarantees.validated), a transaction's writes that replace or remove something, accesses to a
// global variable with a session or a level, exports to other regions, and the fetches of devices in a cluster with groups.
// Listings of keys check mayLackCommits instead.
//
// Each replica of an epoch (a sequence of views with the same storage silos: see doc.go) applies all commits of that epoch, even
// after a crash, so it suffices to pull from one replica of each epoch in the history (level_history.go). Usually this silo is such a
// replica, or has already fetched from one in the background (level_collector.go), and then no other silo is asked. The exception is
// a replica that has left gracefully: see hasCommitsOf.

// fetchCommitted ensures that the local state includes all commits that this silo has applied. The error is a
// wire.ErrNotExecuted.
//
// It uses the current placement, not the target's. While the caller waited for a position, the silo may have ceased to be a
// replica, and omitted exactly the delta that the caller needs.
func (h *Host) fetchCommitted(ctx context.Context, t target) error {
	for {
		t.placement = h.placement.Load()
		if t.canIgnoreEarlierEpochs() || h.cfg.hooks.ignoreGuarantees.On() {
			return nil
		}

		x := *h.exchange
		x.applied = h.position.upTo.Load()
		timeoutCtx, cancel := context.WithTimeout(ctx, pullTimeout)
		err := x.fetchEarlierWrites(timeoutCtx, t, nil, func(pulledFrom []view.SiloID, completeBefore uint64) bool {
			return t.hasCommits(pulledFrom, completeBefore, h.cfg.storesWithData(t.placement.view))
		})
		cancel()

		if err == nil {
			return nil
		}
		if !errors.Is(err, errOtherEpoch) {
			return fmt.Errorf("variable %v: silo %s may lack committed writes: %v: %w", t.id, h.cfg.Self, err, wire.ErrNotExecuted)
		}
	}
}

// hasCommits reports whether this silo has all commits to the variable, once it has pulled from the given silos. It is an
// earlierCheck, which describes pulledFrom and completeBefore. stores lists all members that may have data.
func (t target) hasCommits(pulledFrom []view.SiloID, completeBefore uint64, stores []view.Member) bool {
	h := t.placement.history
	completeBefore = max(completeBefore, h.upgradedAt) // An earlier release kept no record of the commits that it could not fetch.
	for i := range len(h.epochs) - 1 {
		if h.epochs[i+1].first > completeBefore && !t.hasCommitsOf(i, pulledFrom) {
			return false
		}
	}

	wasPulledFrom := func(m view.Member) bool { return slices.Contains(pulledFrom, m.ID) }
	if currentReplicas := t.replicas(); len(currentReplicas) > 0 && !slices.ContainsFunc(currentReplicas, wasPulledFrom) {
		return false
	}

	if h.coversUnlistedEpochs(completeBefore) || t.hasAllUnlistedWrites() {
		return true
	}
	// Some epochs are unknown. If the cluster had data before those epochs, the stores that were not pulled from must be too few to
	// be all replicas in one of them. Otherwise the cluster may have had only one silo at that time, so all stores are needed.
	notPulled := t.countNotPulled(stores, pulledFrom, h.epochs[0].first)
	return notPulled == 0 || max(completeBefore, h.epochs[0].first) > 0 && notPulled < len(t.replicas())
}

// hasCommitsOf reports whether this silo has fetched from a store that has all commits to a variable of an earlier epoch, which
// is given by its index in the history. If the replicas that it has fetched from may have been released by the ledger (see
// mayBeReleased), it must also have fetched from the first active silo of that time (ledger_marks.go). That silo can be any storage
// silo (view.Table.Keepers).
func (t target) hasCommitsOf(index int, pulledFrom []view.SiloID) bool {
	h := t.placement.history
	last := h.epochs[index].last
	end := h.epochs[index+1].first

	replicas := last.Replicas(t.id, t.kind.Replicas)
	if len(replicas) == 0 || t.countNotPulled(last.Keepers(), pulledFrom, end) == 0 {
		return true
	}

	replicas = slices.DeleteFunc(replicas, func(m view.Member) bool { return h.mayBeReleased(m, index) })

	return t.countNotPulled(replicas, pulledFrom, end) < len(replicas)
}

// mayBeReleased reports whether a storage silo of an earlier epoch may never receive some commits of that epoch. The ledger
// releases a store, and stops retaining deltas for it, once the store has handed over and is no longer a storage silo. If such a
// store returns, a snapshot may make it skip the commits from the time in which it was leaving or down.
func (h *history) mayBeReleased(silo view.Member, index int) bool {
	lacksSilo := func(e epoch) bool {
		m, _ := e.last.Member(silo.ID)
		return !m.Keeps()
	}

	return silo.State != view.Active && slices.ContainsFunc(h.epochs[index+1:], lacksSilo)
}

// mayLackCommits is the counterpart of hasCommits for a listing, which cannot ask about single variables. It reports whether all
// earlier replicas of some variable of a kind may be among the silos from which the collector has not fetched yet, and which do not
// list their keys for the requester either. That covers only the variables of which this silo is a replica, so it also reports true if
// the requester may see other replicas.
func (ls *lister) mayLackCommits(r request) bool {
	placement := ls.placement.Load()
	if !placement.sharesEpoch(r) {
		return true
	}

	k := ls.cfg.Kinds[r.kind].Variable()
	epochHistory := placement.history
	if k == nil || epochHistory.canIgnoreEarlierEpochs() {
		return false
	}
	if placement.view == nil {
		return true
	}

	// Retired stores have handed over or were removed, so the others have every commit that still exists.
	isUnlisted := func(m view.Member) bool { return !slices.Contains(r.listedBy, string(m.ID)) }
	if len(r.listedBy) > 0 && !slices.ContainsFunc(ls.cfg.storesWithData(placement.view), isUnlisted) {
		return false
	}

	mayHoldAll := func(v *view.Table, silos []view.Member, index int) bool {
		var uncollected, released []view.SiloID
		for _, m := range silos {
			collected, ok := epochHistory.collected[m.ID]
			isCovered := m.ID == placement.self || ok && placement.inEpoch(collected) || !isUnlisted(m)
			if !isCovered {
				uncollected = append(uncollected, m.ID)
			} else if epochHistory.mayBeReleased(m, index) {
				released = append(released, m.ID)
			}
		}

		return len(uncollected) > 0 && mayHoldAllReplicas(v, k, append(uncollected, released...))
	}

	for i, e := range epochHistory.epochs[:len(epochHistory.epochs)-1] {
		if epochHistory.epochs[i+1].first > epochHistory.upgradedAt && mayHoldAll(e.last, e.last.Keepers(), i) {
			return true
		}
	}

	// The replicas of epochs before the history are unknown, so any store of that time may have been one.
	knowsAllEpochs := epochHistory.complete && epochHistory.epochs[0].first == 0
	oldStores := slices.DeleteFunc(ls.cfg.storesWithData(placement.view), epochHistory.hasSeenJoin)

	return !knowsAllEpochs && mayHoldAll(placement.view, oldStores, len(epochHistory.epochs)-1)
}

// hasSeenJoin reports whether a silo has joined since the first epoch of the history, and the history has every epoch in which it
// was a storage silo.
func (h *history) hasSeenJoin(silo view.Member) bool {
	_, wasMember := h.epochs[0].last.Member(silo.ID)
	hasSilo := func(e epoch) bool {
		m, _ := e.last.Member(silo.ID)
		return m.Keeps()
	}

	return h.complete && !wasMember && slices.ContainsFunc(h.epochs[1:], hasSilo)
}

// dependsOnEarlierCommits reports whether the effect of an operation depends on earlier commits. The effect of an addition to a
// counter or a set does not, so additions keep working while all earlier replicas are down.
func dependsOnEarlierCommits(l wire.Lattice, op []byte) bool {
	lattice, ok := l.(wire.LateLattice)
	if !ok {
		return false
	}

	// A dry run of the operation returns wire.ErrMissed if it reads the changes of earlier transactions.
	_, _, err := lattice.EffectAfter(dryRunActor, nil, op, unknownPast{})
	return errors.Is(err, wire.ErrMissed)
}

// unknownPast is a wire.Past that fails every operation which reads it.
type unknownPast struct{}

func (unknownPast) States() ([]wire.Object, error) { return nil, wire.ErrMissed }
func (unknownPast) Changed() (bool, error)         { return false, wire.ErrMissed }
func (unknownPast) Change() uint64                 { return 0 }
func (unknownPast) Before(uint64) ([]byte, bool)   { return nil, false }
