package host

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A replica's position in the ledger does not prove that a variable shows all commits up to there. The silo has left out the
// deltas from before it became a replica, and it serves the level One even if all earlier replicas are down (newcomer.go).
// Whatever relies on the position therefore calls fetchCommitted first: a validated read, a transaction's write that replaces
// or removes something, and a session or a level for a global variable.
//
// Each replica of an epoch applies all commits of that epoch, even after a crash. So one replica of each epoch in the history
// suffices. This silo is usually that replica, or its collector has fetched from one, and then no other silo is asked.

// fetchCommitted makes the state here include all commits that this silo has applied. The error is a wire.ErrNotExecuted.
func (h *Host) fetchCommitted(ctx context.Context, t target) error {
	for !t.isSettled() && !h.cfg.hooks.ignoreDemands.On() {
		x := *h.exchange
		x.applied = h.position.upTo.Load()
		limited, cancel := context.WithTimeout(ctx, consultTime)
		err := x.fetchEarlierWrites(limited, t, nil, func(consulted []view.SiloID, base uint64) bool {
			return t.hasCommits(consulted, base, h.cfg.storesWithData(t.at.view))
		})
		cancel()
		if err == nil {
			return nil
		}
		if !errors.Is(err, errOtherEpoch) {
			return fmt.Errorf("variable %v: silo %s may lack committed writes: %v: %w", t.id, h.cfg.Self, err, wire.ErrNotExecuted)
		}
		t.at = h.placement.Load()
	}
	return nil
}

// hasCommits is the earlierCheck for commits. stores are all that may have data.
func (t target) hasCommits(consulted []view.SiloID, base uint64, stores []view.Member) bool {
	h := t.at.history
	base = max(base, h.upgradedAt) // The earlier release has left no record of what it could not fetch.
	for i, e := range h.epochs[:len(h.epochs)-1] {
		replicas, end := e.last.Replicas(t.id, t.kind.Replicas), h.epochs[i+1].first
		if end > base && len(replicas) > 0 && t.unheard(replicas, consulted, end) == len(replicas) {
			return false
		}
	}
	if h.isBase(base) || t.hasBase() {
		return true
	}
	// Some epochs are unknown. If the cluster had its first data before those, too few stores must be left to be all replicas
	// of one. Otherwise there may have been only one silo.
	unheard := t.unheard(stores, consulted, h.epochs[0].first)
	return unheard == 0 || max(base, h.epochs[0].first) > 0 && unheard < len(t.replicas())
}

// mayLackCommits is the counterpart of hasCommits for a listing, which cannot ask about single variables. It reports whether all
// earlier replicas of some variable of a kind may be among the silos from which the collector has not fetched yet.
func (ls *lister) mayLackCommits(kind string) bool {
	at := ls.placement.Load()
	k := ls.cfg.Kinds[kind].Variable()
	past := at.history
	if k == nil || past.settled() {
		return false
	}
	if at.view == nil {
		return true
	}

	mayHoldAll := func(v *view.Table, silos []view.Member) bool {
		var unheard []view.SiloID
		for _, m := range silos {
			collected, ok := past.collected[m.ID]
			if m.ID != at.self && !(ok && at.inEpoch(collected)) {
				unheard = append(unheard, m.ID)
			}
		}

		return len(unheard) > 0 && mayHoldAllReplicas(v, k, unheard)
	}

	for i, e := range past.epochs[:len(past.epochs)-1] {
		if past.epochs[i+1].first > past.upgradedAt && mayHoldAll(e.last, e.last.Keepers()) {
			return true
		}
	}

	// The replicas of epochs before the history are unknown, so any store may have been one.
	knowsAllEpochs := past.complete && past.epochs[0].first == 0

	return !knowsAllEpochs && mayHoldAll(at.view, ls.cfg.storesWithData(at.view))
}

// observesPast says whether the effect of a transaction's operation depends on what was committed before it. It does not for
// an addition to a counter or a set, so these keep working while all earlier replicas are down.
func observesPast(l wire.Lattice, op []byte) bool {
	late, ok := l.(wire.LateLattice)
	if !ok {
		return false
	}
	_, _, err := late.EffectAfter(trialActor, nil, op, unknownPast{})
	return errors.Is(err, wire.ErrMissed)
}

// unknownPast is a wire.Past that fails each operation which asks for it.
type unknownPast struct{}

func (unknownPast) States() ([]wire.Object, error) { return nil, wire.ErrMissed }
func (unknownPast) Changed() (bool, error)         { return false, wire.ErrMissed }
func (unknownPast) Change() uint64                 { return 0 }
func (unknownPast) Before(uint64) ([]byte, bool)   { return nil, false }
