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

// A view may make this silo a replica of variables that it did not hold before. It must not serve such a variable until it has
// caught up, which means that it has fetched the variable from a quorum of the earlier replicas, or from all of them that are up.
// Until then it refuses reads and writes, and other replicas serve them. It serves each variable as soon as that variable is
// fetched, and gives priority to the variables that callers are waiting for. catchup.go does the fetching. Writes that only a
// former replica has arrive later, through that replica's handover. This suffices for the level One, which proceeds without silos
// that are down. level_history.go describes the other levels, and ledger_committed.go describes transactions.
//
// If no earlier replica is up, they may have left and handed the variable to any remaining silo. The new replica then asks every
// silo that is up, and gives up on a silo that does not answer within keeperTimeout. It can therefore lack a write that was made
// at the level All only after a crash, a partition or a failed handover. Two rules maintain this guarantee:
//
//   - The new replica does not give up on a keeper that merely lags. After keeperTimeout it asks for that keeper's current state,
//     however far behind the keeper is.
//   - If a silo leaves before it has answered, it may have handed over to a keeper that has already answered, so all keepers are
//     asked again.
//
// An earlier replica answers only when three conditions hold. It has the requester's view, so it accepts no more writes that the
// requester would miss. It has applied as much of the ledger as the requester, which has omitted the deltas of variables that it
// did not hold. And it has itself caught up with earlier changes of the keepers. Each silo waits only for earlier changes, so no
// two silos wait for each other.
//
// A silo stores the keepers with which it has last caught up. After a restart it therefore knows what is left to fetch.
// catchup_skipped_views.go covers silos that have skipped views.

// newReplicaTimeout is how long an operation waits while all replicas that are up are new. Its attempts use exponential backoff,
// from firstRetryDelay to maxRetryDelay.
const newReplicaTimeout, firstRetryDelay, maxRetryDelay = 5 * time.Second, 10 * time.Millisecond, 200 * time.Millisecond

// keeperTimeout is how long a new replica waits for a keeper that was not a replica of the variable.
const keeperTimeout = 2 * time.Second

// NotCounted is the error of a silo that does not serve a variable because the variable is moving. The silo is a new replica that
// has not caught up yet, or it is about to leave. It has done nothing, so the error is a wire.ErrNotExecuted. Another replica may
// serve the request, or this one may soon.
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

// keeperChange is a change in the set of keepers, through which this silo may have become a replica of more variables. It records
// how far this silo has caught up with each earlier keeper.
type keeperChange struct {
	from  *view.Table // the last view before the change
	to    *view.Table // the first view after the change
	start time.Time
	// earlier is the previous attempt to catch up with this change (see restart), or nil. The variables that it has fetched from
	// earlier replicas still count.
	earlier *keeperChange
	// unknownKeepers is set if the views between from and to were skipped, and may have had keepers that neither of them has.
	unknownKeepers bool

	mu     sync.Mutex
	states map[view.SiloID]*fetchState
	// awaited records since when callers have been waiting for each keeper without any answer from it. See waitsForKeeper.
	awaited map[view.SiloID]time.Time
	// unaware has the silos that have answered, but may have skipped the view kc.from, and so may not know that they were
	// replicas.
	unaware map[view.SiloID]bool

	asked sync.Map // a set of view.SiloID: the silos that were asked at least once, successfully or not; see replicator.isFetching
}

// fetchState records the progress of fetching from one silo.
type fetchState struct {
	listed bool               // the silo has listed its hashes
	behind map[wire.ID]uint64 // if listed: the variables that are left to fetch, with their hashes there
	early  map[wire.ID]bool   // if not listed: the variables that were fetched individually
}

// hasFetched reports whether a silo's state of a variable has been fetched, and is durable here.
func (kc *keeperChange) hasFetched(from view.SiloID, id wire.ID) bool {
	kc.mu.Lock()
	defer kc.mu.Unlock()

	state := kc.states[from]
	if state == nil || !state.listed {
		return state != nil && state.early[id]
	}

	_, behind := state.behind[id]
	return !behind
}

// hasFetchedAll is hasFetched for all variables.
func (kc *keeperChange) hasFetchedAll(from view.SiloID) bool {
	kc.mu.Lock()
	defer kc.mu.Unlock()
	state := kc.states[from]
	return state != nil && state.listed && len(state.behind) == 0
}

// pendingSilos lists the silos that are up and from which something is left to fetch. Silos that were not keepers before the
// change are included only in two cases. The first is that a keeper went down before this silo had fetched from it. That keeper
// may have handed over to them, or may not yet have fetched from a silo that lost its vote while it was joining. The second is
// that views were skipped: see catchup_skipped_views.go.
func (kc *keeperChange) pendingSilos(current *view.Table, self view.SiloID) (silos []view.SiloID) {
	askAll := kc.unknownKeepers
	for _, m := range kc.from.Keepers() {
		switch {
		case m.ID == self || kc.hasFetchedAll(m.ID):
		case isUp(current, m.ID):
			silos = append(silos, m.ID)
		default:
			askAll = true
		}

		askAll = askAll || kc.isUnaware(m.ID)
	}
	if !askAll {
		return silos
	}

	for _, m := range current.Members {
		if before, _ := kc.from.Member(m.ID); !before.Keeps() && m.ID != self && m.Alive() && !kc.hasFetchedAll(m.ID) {
			silos = append(silos, m.ID)
		}
	}

	return silos
}

// mayMissHandover reports whether a silo may have left between two views, before this silo had fetched everything from it.
func (kc *keeperChange) mayMissHandover(before, current *view.Table, self view.SiloID) bool {
	hasLeft := func(silo view.SiloID) bool {
		m, _ := before.Member(silo)
		return m.State == view.Leaving && !isUp(current, silo)
	}

	return current.Number > before.Number+1 || slices.ContainsFunc(kc.pendingSilos(before, self), hasLeft)
}

// restart returns a new attempt to catch up with the change, in which no keeper has answered yet.
func (kc *keeperChange) restart() *keeperChange {
	kc.mu.Lock()
	defer kc.mu.Unlock()

	return &keeperChange{
		from: kc.from, to: kc.to, start: kc.start, earlier: kc, unknownKeepers: kc.unknownKeepers, awaited: maps.Clone(kc.awaited),
	}
}

// hasEverFetched is like hasFetched, but also considers earlier attempts.
func (kc *keeperChange) hasEverFetched(from view.SiloID, id wire.ID) bool {
	return kc.hasFetched(from, id) || kc.earlier != nil && kc.earlier.hasEverFetched(from, id)
}

// mayAddReplica reports whether the change may make a silo a replica of a variable.
func (kc *keeperChange) mayAddReplica(k *wire.VariableKind, id wire.ID, silo view.SiloID) bool {
	return isReplica(kc.to, k, id, silo) && (kc.unknownKeepers || !isReplica(kc.from, k, id, silo))
}

// sources returns the silos from which a variable can still be fetched, and the number of its earlier replicas from which it has
// been fetched. The sources are the remaining earlier replicas that are up. If none remains and none was fetched from, orphaned
// is set, and the sources are all keepers that are up. After skipped views, orphaned is also set once the earlier replicas have
// answered, or if this silo was one of them.
func (kc *keeperChange) sources(at *placement, replicas []view.Member, id wire.ID) (sources []view.SiloID, fetched int, orphaned bool) {
	for _, m := range replicas {
		done := kc.hasEverFetched(m.ID, id)
		if done && !kc.isUnaware(m.ID) {
			fetched++
		}
		if !done && isUp(at.view, m.ID) {
			sources = append(sources, m.ID)
		}
	}

	orphaned = len(replicas) > 0 && fetched+len(sources) == 0
	if kc.unknownKeepers {
		// The keepers are asked in addition to the earlier replicas, because the wait for keepers ends after keeperTimeout.
		hasQuorum := len(sources) == 0 || fetched > len(replicas)/2
		orphaned = hasQuorum || slices.Contains(sources, at.self)
	}
	if !orphaned || faults.Is(faults.AskKeepers) {
		return sources, fetched, false
	}

	sources = slices.DeleteFunc(kc.pendingSilos(at.view, at.self), func(silo view.SiloID) bool { return kc.hasFetched(silo, id) })

	return sources, 0, true
}

// waitsForKeeper reports whether a caller must still wait for any of the given keepers. The timeout for a keeper starts with the
// first such call, and restarts whenever the keeper answers.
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
		waits = waits || time.Since(kc.awaited[silo]) < keeperTimeout
	}

	return waits
}

// noteLag restarts the timeout for a keeper whose refusal shows that it merely lags. See catchUp.checkReached.
func (kc *keeperChange) noteLag(silo view.SiloID, refusal error) {
	if !errors.Is(refusal, errOtherEpoch) && !errors.Is(refusal, errStaleReplica) {
		return
	}

	kc.mu.Lock()
	defer kc.mu.Unlock()
	delete(kc.awaited, silo)
}

// caughtUp reports whether this silo, which is a replica, has fetched a variable from a majority of its earlier replicas, or from
// all of them that are up, or else from all keepers. It checks that for each change of the keepers that began before the view
// with the number before.
func (p *placement) caughtUp(k *wire.VariableKind, id wire.ID, before uint64) bool {
	for _, kc := range p.keeperChanges {
		if kc.from.Number >= before || !kc.mayAddReplica(k, id, p.self) {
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

// notExecuted reports whether a request certainly had no effect.
func notExecuted(err error) bool {
	return errors.Is(err, wire.ErrNotExecuted) && !errors.Is(err, wire.ErrUnknown)
}

// errReplicasChange means that all replicas of a variable are down, and that other silos will soon take their places.
var errReplicasChange = errors.New("other silos are about to replace its replicas")

// deadVotersWillBeReplaced reports whether a view is probably about to change. A dead silo remains a replica for as long as it
// votes. It loses its vote within seconds if another silo can take the vote over, or if removing the vote makes the majority
// smaller.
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

// retryWhileNew retries attempt for up to newReplicaTimeout, as long as it certainly has had no effect and fails with a
// *NotCounted or with errReplicasChange.
func retryWhileNew(ctx context.Context, attempt func() error) error {
	var timeout <-chan time.Time
	for delay := firstRetryDelay; ; delay = backoff.Next(delay, maxRetryDelay) {
		err := attempt()
		_, notCounted := errors.AsType[*NotCounted](err)
		if !notExecuted(err) || !notCounted && !errors.Is(err, errReplicasChange) {
			return err
		}

		if timeout == nil {
			timeout = time.After(newReplicaTimeout)
		}

		select {
		case <-time.After(delay):
		case <-timeout:
			return err
		case <-ctx.Done():
			return err
		}
	}
}

// mayAddVariables reports whether the view v may make self a replica of more variables. That is the case if self was not a keeper
// before, or if other keepers have gone or changed their zones. self then fetches these variables even if it ceases to be their
// replica, because later replicas will fetch them from it.
func mayAddVariables(before, v *view.Table, self view.SiloID) bool {
	keeps := func(t *view.Table, id view.SiloID) bool {
		m, ok := t.Member(id)
		return ok && m.Keeps()
	}

	isGone := func(m view.Member) bool { return !keeps(v, m.ID) || before.ZoneOf(m.ID) != v.ZoneOf(m.ID) }
	return keeps(v, self) && (!keeps(before, self) || slices.ContainsFunc(before.Keepers(), isGone))
}
