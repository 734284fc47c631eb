package host

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A view may make this silo a replica of variables that it did not keep before. It must not serve one of them before it has
// caught up: it has fetched the variable from a quorum of the earlier replicas, or from all of them that are up. Until then it
// refuses reads and writes, and other replicas serve them. It serves each variable as soon as that one is fetched, and fetches
// first those that callers wait for. catchup.go does the fetching. Writes that only a former replica has arrive later, by
// its handover. This suffices for the level One, which goes on without silos that are down. history.go covers the other
// levels, and committed.go the transactions.
//
// If no earlier replica is up, they may have left and handed the variable to any silo that stays. The new replica then asks
// every silo that is up, and gives up on one that does not answer within askKeepersTime. So it lacks a write at All only
// after a crash, a partition or a failed handover. Two rules keep that so:
//
//   - A keeper that only lags is not given up. After askKeepersTime it is asked for what it has, however far it has come.
//   - If a silo leaves before it has answered, it may have handed over to a keeper that had. So all keepers are asked again.
//
// An earlier replica answers only when three things hold. It has the asker's view, so it takes no more writes that the asker
// would miss. It has applied as much of the ledger as the asker, which has left out the deltas of variables that it did not
// keep. And it has itself caught up with earlier changes. Each silo waits only for earlier changes, so no two wait for each
// other.
//
// A silo stores the keepers with which it has last caught up. After a restart it therefore knows what is left to fetch.
// skipped.go covers silos that have skipped views.

// newReplicaTime is how long an operation waits while all replicas that are up are new. The pauses between its tries double
// from firstRetryPause to maxRetryPause.
const newReplicaTime, firstRetryPause, maxRetryPause = 5 * time.Second, 10 * time.Millisecond, 200 * time.Millisecond

// askKeepersTime is how long a new replica waits for a keeper that was not a replica of the variable.
const askKeepersTime = 2 * time.Second

// NotCounted says that a silo does not serve a variable that is moving: it is a new replica and has not caught up yet, or it
// is about to leave. It did nothing: it is a wire.ErrNotExecuted. Another replica may serve, or this one soon.
//
//pb:options decode=*decodeNotCounted
type NotCounted struct {
	Variable wire.ID     `pb:"1=Kind 2=Key"`
	Silo     view.SiloID `pb:"3"`
}

func (e *NotCounted) Error() string {
	return fmt.Sprintf("variable %v: silo %s is taking it over from its earlier replicas, or handing it over: try another replica, or again: %v",
		e.Variable, e.Silo, wire.ErrNotExecuted)
}

func (e *NotCounted) Unwrap() error { return wire.ErrNotExecuted }

// keeperChange is a change of the silos that keep variables, by which this silo may have become a replica of some. It records
// how far this silo has caught up with each earlier keeper.
type keeperChange struct {
	from  *view.Table // the last view before
	to    *view.Table // the first view after
	since time.Time
	// earlier is the attempt that this one replaces, or nil. What that has fetched from earlier replicas still counts.
	earlier *keeperChange
	// hidesKeepers is set if the views between from and to were skipped, and may have had keepers that neither of them has.
	hidesKeepers bool

	mu     sync.Mutex
	states map[view.SiloID]*fetchState
	// awaited says since when callers have waited for a keeper without any answer from it. See waitsForKeeper.
	awaited map[view.SiloID]time.Time
	// unaware has the silos that have answered, but may have skipped the view from.
	unaware map[view.SiloID]bool

	asked sync.Map // of view.SiloID: the silos that were asked once, with or without success; see replicator.fetching
}

// fetchState is what was fetched from one silo so far.
type fetchState struct {
	listed bool               // the silo has listed its hashes
	behind map[wire.ID]uint64 // if listed: the variables that are left to fetch, with their hashes there
	early  map[wire.ID]bool   // if not listed: the variables that were fetched singly
}

// hasFetched says whether what a silo has of a variable is durable here.
func (kc *keeperChange) hasFetched(from view.SiloID, id wire.ID) bool {
	kc.mu.Lock()
	defer kc.mu.Unlock()
	h := kc.states[from]
	if h == nil || !h.listed {
		return h != nil && h.early[id]
	}
	_, behind := h.behind[id]
	return !behind
}

// hasFetchedAll is hasFetched for all variables.
func (kc *keeperChange) hasFetchedAll(from view.SiloID) bool {
	kc.mu.Lock()
	defer kc.mu.Unlock()
	h := kc.states[from]
	return h != nil && h.listed && len(h.behind) == 0
}

// missing lists the silos that are up, and from which something is left to fetch. Those that were not keepers before the change
// count only if a keeper went down before it was fetched from. It may have handed over to them, or not yet have fetched from one
// that has lost its vote while it was joining. They also count if views were skipped: see skipped.go.
func (kc *keeperChange) missing(now *view.Table, self view.SiloID) (silos []view.SiloID) {
	askAll := kc.hidesKeepers
	for _, m := range kc.from.Keepers() {
		switch {
		case m.ID == self || kc.hasFetchedAll(m.ID):
		case up(now, m.ID):
			silos = append(silos, m.ID)
		default:
			askAll = true
		}

		askAll = askAll || kc.isUnaware(m.ID)
	}
	if !askAll {
		return silos
	}

	for _, m := range now.Members {
		if before, _ := kc.from.Member(m.ID); !before.Keeps() && m.ID != self && m.Alive() && !kc.hasFetchedAll(m.ID) {
			silos = append(silos, m.ID)
		}
	}

	return silos
}

// mayMissHandover reports whether a silo may have left between two views, before this one had fetched all from it.
func (kc *keeperChange) mayMissHandover(before, now *view.Table, self view.SiloID) bool {
	hasLeft := func(silo view.SiloID) bool {
		m, _ := before.Member(silo)
		return m.State == view.Leaving && !up(now, silo)
	}

	return now.Number > before.Number+1 || slices.ContainsFunc(kc.missing(before, self), hasLeft)
}

// again returns a new attempt to catch up with the change, in which no keeper has answered yet.
func (kc *keeperChange) again() *keeperChange {
	kc.mu.Lock()
	defer kc.mu.Unlock()

	return &keeperChange{
		from: kc.from, to: kc.to, since: kc.since, earlier: kc, hidesKeepers: kc.hidesKeepers, awaited: maps.Clone(kc.awaited),
	}
}

// hasEverFetched is hasFetched in this attempt or an earlier one.
func (kc *keeperChange) hasEverFetched(from view.SiloID, id wire.ID) bool {
	return kc.hasFetched(from, id) || kc.earlier != nil && kc.earlier.hasEverFetched(from, id)
}

// gains reports whether the change may make a silo a replica of a variable.
func (kc *keeperChange) gains(k *wire.VariableKind, id wire.ID, silo view.SiloID) bool {
	return isReplica(kc.to, k, id, silo) && (kc.hidesKeepers || !isReplica(kc.from, k, id, silo))
}

// sources returns the silos from which a variable can still be fetched, and how many of its earlier replicas it has been
// fetched from. The sources are the other earlier replicas that are up. If there are none of either, they are all keepers
// that are up, and orphaned is set. The same holds if the earlier replicas are unknown.
func (kc *keeperChange) sources(at *placement, replicas []view.Member, id wire.ID) (sources []view.SiloID, fetched int, orphaned bool) {
	for _, m := range replicas {
		done := kc.hasEverFetched(m.ID, id)
		if done && !kc.isUnaware(m.ID) {
			fetched++
		}
		if !done && up(at.view, m.ID) {
			sources = append(sources, m.ID)
		}
	}

	orphaned = len(replicas) > 0 && fetched+len(sources) == 0
	if kc.hidesKeepers {
		// The keepers are asked in addition to the earlier replicas, because the wait for keepers ends after askKeepersTime.
		hasQuorum := len(sources) == 0 || fetched > len(replicas)/2
		orphaned = hasQuorum || slices.Contains(sources, at.self)
	}
	if !orphaned || faults.Is(faults.AskKeepers) {
		return sources, fetched, false
	}

	sources = slices.DeleteFunc(kc.missing(at.view, at.self), func(silo view.SiloID) bool { return kc.hasFetched(silo, id) })

	return sources, 0, true
}

// waitsForKeeper reports whether a caller must wait for one of some keepers. The time for a keeper runs from the first such
// call, and begins again whenever the keeper answers.
func (kc *keeperChange) waitsForKeeper(keepers []view.SiloID) (waits bool) {
	kc.mu.Lock()
	defer kc.mu.Unlock()

	if kc.awaited == nil {
		kc.awaited = map[view.SiloID]time.Time{}
	}
	for _, silo := range keepers {
		if kc.awaited[silo].IsZero() {
			kc.awaited[silo] = time.Now()
		}
		waits = waits || time.Since(kc.awaited[silo]) < askKeepersTime
	}

	return waits
}

// noteLag restarts the time for a keeper whose refusal says that it only lags. See catchUp.reached.
func (kc *keeperChange) noteLag(silo view.SiloID, refusal error) {
	if !errors.Is(refusal, errOtherEpoch) && !errors.Is(refusal, errStaleReplica) {
		return
	}

	kc.mu.Lock()
	defer kc.mu.Unlock()
	delete(kc.awaited, silo)
}

// caughtUp says whether this silo, which is a replica, has fetched a variable from a majority of its earlier replicas, or
// from all of those that are up, or else from all keepers. It checks that for each change of the keepers that began before the
// view with the number before.
func (p *placement) caughtUp(k *wire.VariableKind, id wire.ID, before uint64) bool {
	for _, kc := range p.keeperChanges {
		if kc.from.Number >= before || !kc.gains(k, id, p.self) {
			continue
		}

		replicas := kc.from.Replicas(id, k.Replicas)
		sources, fetched, orphaned := kc.sources(p, replicas, id)
		if orphaned && kc.waitsForKeeper(sources) {
			faults.Probe("variables/new-replica-asks-keepers")
			return false
		}
		if !orphaned && len(sources) > 0 && fetched <= len(replicas)/2 {
			return false
		}
	}
	return true
}

// notExecuted says that a request surely had no effect.
func notExecuted(err error) bool {
	return errors.Is(err, wire.ErrNotExecuted) && !errors.Is(err, wire.ErrUnknown)
}

// errReplicasChange says that all replicas of a variable are down, and that other silos will soon take their places.
var errReplicasChange = errors.New("other silos are about to replace its replicas")

// deadVotersWillBeReplaced reports whether a view is probably about to change. A dead silo remains a replica for as long as it
// votes. Its vote is taken within seconds if another silo can take it, or if that makes the majority smaller.
func deadVotersWillBeReplaced(v *view.Table) bool {
	var voters, dead, candidates int
	for _, m := range v.Members {
		switch {
		case m.Voter && !m.Alive():
			voters++
			dead++
		case m.Voter:
			voters++
		case m.State == view.Active:
			candidates++
		}
	}

	return dead > 0 && (candidates > 0 || (voters-dead)/2 != voters/2)
}

// retryWhileNew repeats try for up to newReplicaTime, while it surely has had no effect, and fails with a *NotCounted or with
// errReplicasChange.
func retryWhileNew(ctx context.Context, try func() error) error {
	var late <-chan time.Time
	for pause := firstRetryPause; ; pause = backoff.Next(pause, maxRetryPause) {
		err := try()
		_, notCounted := errors.AsType[*NotCounted](err)
		if !notExecuted(err) || !notCounted && !errors.Is(err, errReplicasChange) {
			return err
		}
		if late == nil {
			late = time.After(newReplicaTime)
		}
		select {
		case <-time.After(pause):
		case <-late:
			return err
		case <-ctx.Done():
			return err
		}
	}
}

// mayAddVariables says whether view v may make self a replica of more variables: self kept nothing before, or other keepers
// are gone or in other zones. self then fetches these variables even if it ceases to be their replica, because later replicas
// will ask it.
func mayAddVariables(before, v *view.Table, self view.SiloID) bool {
	keeps := func(t *view.Table, id view.SiloID) bool { m, ok := t.Member(id); return ok && m.Keeps() }
	gone := func(m view.Member) bool { return !keeps(v, m.ID) || before.ZoneOf(m.ID) != v.ZoneOf(m.ID) }
	return keeps(v, self) && (!keeps(before, self) || slices.ContainsFunc(before.Keepers(), gone))
}
