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
// silo that is up, and gives up on a silo that does not answer within storageSiloTimeout. It can therefore lack a write that was
// made at the level All only after a crash, a partition or a failed handover. Two rules maintain this guarantee:
//
//   - The new replica does not give up on a storage silo (see doc.go) that merely lags. After storageSiloTimeout it asks for that storage
//     silo's current state, however far behind the storage silo is.
//   - If a silo leaves before it has answered, it may have handed over to a storage silo that has already answered, so all
//     storage silos are asked again.
//
// An earlier replica answers only when three conditions hold. It has the requester's view, so it accepts no more writes that the
// requester would miss. It has applied as much of the ledger as the requester, which has omitted the deltas of variables that it
// did not hold. And it has itself caught up with earlier changes of the storage silos. Each silo waits only for earlier changes,
// so no two silos wait for each other.
//
// A silo stores the storage silos with which it has last caught up. After a restart it therefore knows what is left to fetch.
// catchup_skipped_views.go covers silos that have skipped views.

// newReplicaTimeout is how long an operation waits while all replicas that are up are new. Its attempts use exponential backoff,
// from firstRetryDelay to maxRetryDelay.
const newReplicaTimeout, firstRetryDelay, maxRetryDelay = 5 * time.Second, 10 * time.Millisecond, 200 * time.Millisecond

// storageSiloTimeout is how long a new replica waits for a storage silo that was not a replica of the variable.
const storageSiloTimeout = 2 * time.Second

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

// placementChange is a change in the set of storage silos, through which this silo may have become a replica of more variables.
// It records how far this silo has caught up with each earlier storage silo.
type placementChange struct {
	from  *view.Table // the last view before the change
	to    *view.Table // the first view after the change
	start time.Time
	// earlier is the previous attempt to catch up with this change (see restart), or nil. The variables that it has fetched from
	// earlier replicas still count.
	earlier *placementChange
	// unknownStorageSilos is set if the views between from and to were skipped, and may have had storage silos that neither of
	// them has.
	unknownStorageSilos bool

	mu     sync.Mutex
	states map[view.SiloID]*fetchState
	// awaited records since when callers have been waiting for each storage silo without any answer from it. See
	// waitsForStorageSilo.
	awaited map[view.SiloID]time.Time
	// skippedViews has the silos that have answered, but may have skipped the view pc.from, and so may not know that they were
	// replicas.
	skippedViews map[view.SiloID]bool

	asked sync.Map // a set of view.SiloID: the silos that were asked at least once, successfully or not; see replicator.isFetching
}

// fetchState records the progress of fetching from one silo.
type fetchState struct {
	listed        bool               // the silo has listed its hashes
	behind        map[wire.ID]uint64 // if listed: the variables that are left to fetch, with their hashes there
	fetchedSingly map[wire.ID]bool   // if not listed: the variables that were fetched individually
}

// hasFetched reports whether a silo's state of a variable has been fetched, and is durable here.
func (pc *placementChange) hasFetched(from view.SiloID, id wire.ID) bool {
	pc.mu.Lock()
	defer pc.mu.Unlock()

	state := pc.states[from]
	if state == nil || !state.listed {
		return state != nil && state.fetchedSingly[id]
	}

	_, behind := state.behind[id]
	return !behind
}

// hasFetchedAll is hasFetched for all variables.
func (pc *placementChange) hasFetchedAll(from view.SiloID) bool {
	pc.mu.Lock()
	defer pc.mu.Unlock()
	state := pc.states[from]
	return state != nil && state.listed && len(state.behind) == 0
}

// pendingSilos lists the silos that are up and from which something is left to fetch. Silos that were not storage silos before
// the change are included only in two cases. The first is that a storage silo went down before this silo had fetched from it.
// That storage silo may have handed over to them, or may not yet have fetched from a silo that lost its vote while it was
// joining. The second is that views were skipped: see catchup_skipped_views.go.
func (pc *placementChange) pendingSilos(current *view.Table, self view.SiloID) (silos []view.SiloID) {
	// Keepers lists the storage silos of a view, and Member.Keeps reports whether a member is one.
	askAll := pc.unknownStorageSilos
	for _, m := range pc.from.Keepers() {
		switch {
		case m.ID == self || pc.hasFetchedAll(m.ID):
		case isUp(current, m.ID):
			silos = append(silos, m.ID)
		default:
			askAll = true
		}

		askAll = askAll || pc.hasSkippedViews(m.ID)
	}
	if !askAll {
		return silos
	}

	for _, m := range current.Members {
		if before, _ := pc.from.Member(m.ID); !before.Keeps() && m.ID != self && m.Alive() && !pc.hasFetchedAll(m.ID) {
			silos = append(silos, m.ID)
		}
	}

	return silos
}

// mayMissHandover reports whether a silo may have left between two views, before this silo had fetched everything from it.
func (pc *placementChange) mayMissHandover(before, current *view.Table, self view.SiloID) bool {
	hasLeft := func(silo view.SiloID) bool {
		m, _ := before.Member(silo)
		return m.State == view.Leaving && !isUp(current, silo)
	}

	return current.Number > before.Number+1 || slices.ContainsFunc(pc.pendingSilos(before, self), hasLeft)
}

// restart returns a new attempt to catch up with the change, in which no storage silo has answered yet.
func (pc *placementChange) restart() *placementChange {
	pc.mu.Lock()
	defer pc.mu.Unlock()

	return &placementChange{
		from: pc.from, to: pc.to, start: pc.start, earlier: pc, unknownStorageSilos: pc.unknownStorageSilos, awaited: maps.Clone(pc.awaited),
	}
}

// hasEverFetched is like hasFetched, but also considers earlier attempts.
func (pc *placementChange) hasEverFetched(from view.SiloID, id wire.ID) bool {
	return pc.hasFetched(from, id) || pc.earlier != nil && pc.earlier.hasEverFetched(from, id)
}

// mayAddReplica reports whether the change may make a silo a replica of a variable.
func (pc *placementChange) mayAddReplica(k *wire.VariableKind, id wire.ID, silo view.SiloID) bool {
	return isReplica(pc.to, k, id, silo) && (pc.unknownStorageSilos || !isReplica(pc.from, k, id, silo))
}

// sources returns the silos from which a variable can still be fetched, and the number of its earlier replicas from which it has
// been fetched. The sources are the remaining earlier replicas that are up. If none remains and none was fetched from,
// askStorageSilos is set, and the sources are all storage silos that are up. After skipped views, askStorageSilos is also set once the
// earlier replicas have answered, or if this silo was one of them.
func (pc *placementChange) sources(p *placement, replicas []view.Member, id wire.ID) (sources []view.SiloID, fetched int, askStorageSilos bool) {
	for _, m := range replicas {
		done := pc.hasEverFetched(m.ID, id)
		if done && !pc.hasSkippedViews(m.ID) {
			fetched++
		}
		if !done && isUp(p.view, m.ID) {
			sources = append(sources, m.ID)
		}
	}

	askStorageSilos = len(replicas) > 0 && fetched+len(sources) == 0
	if pc.unknownStorageSilos {
		// The storage silos are asked in addition to the earlier replicas, because the wait for storage silos ends after
		// storageSiloTimeout.
		hasQuorum := len(sources) == 0 || fetched > len(replicas)/2
		askStorageSilos = hasQuorum || slices.Contains(sources, p.self)
	}
	if !askStorageSilos || faults.Is(faults.AskKeepers) {
		return sources, fetched, false
	}

	sources = slices.DeleteFunc(pc.pendingSilos(p.view, p.self), func(silo view.SiloID) bool { return pc.hasFetched(silo, id) })

	return sources, 0, true
}

// waitsForStorageSilo reports whether a caller must still wait for any of the given storage silos. The timeout for a storage silo
// starts with the first such call, and restarts whenever the storage silo answers.
func (pc *placementChange) waitsForStorageSilo(storageSilos []view.SiloID) (waits bool) {
	pc.mu.Lock()
	defer pc.mu.Unlock()

	if pc.awaited == nil {
		pc.awaited = map[view.SiloID]time.Time{}
	}
	for _, silo := range storageSilos {
		if pc.awaited[silo].IsZero() {
			pc.awaited[silo] = time.Now()
		}
		waits = waits || time.Since(pc.awaited[silo]) < storageSiloTimeout
	}

	return waits
}

// noteLag restarts the timeout for a storage silo whose refusal shows that it merely lags. See catchUp.checkReached.
func (pc *placementChange) noteLag(silo view.SiloID, refusal error) {
	if !errors.Is(refusal, errOtherEpoch) && !errors.Is(refusal, errStaleReplica) {
		return
	}

	pc.mu.Lock()
	defer pc.mu.Unlock()
	delete(pc.awaited, silo)
}

// caughtUp reports whether this silo, which is a replica, has fetched a variable from a majority of its earlier replicas, or from
// all of them that are up, or else from all storage silos. It checks that for each change of the storage silos that began before
// the view with the number before.
func (p *placement) caughtUp(k *wire.VariableKind, id wire.ID, before uint64) bool {
	for _, pc := range p.placementChanges {
		if pc.from.Number >= before || !pc.mayAddReplica(k, id, p.self) {
			continue
		}

		replicas := pc.from.Replicas(id, k.Replicas)
		sources, fetched, askStorageSilos := pc.sources(p, replicas, id)
		if askStorageSilos && pc.waitsForStorageSilo(sources) {
			faults.Probe("variables/new-replica-asks-keepers")
			return false
		}
		if !askStorageSilos && len(sources) > 0 && fetched <= len(replicas)/2 {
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

// retryWhileMoving retries attempt for up to newReplicaTimeout, as long as it certainly has had no effect and fails with a
// *NotCounted or with errReplicasChange.
func retryWhileMoving(ctx context.Context, attempt func() error) error {
	var timeout <-chan time.Time
	for delay := firstRetryDelay; ; delay = backoff.Next(delay, maxRetryDelay) {
		err := attempt()
		if !notExecuted(err) || !isNotCounted(err) && !errors.Is(err, errReplicasChange) {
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

// mayAddVariables reports whether the view v may make self a replica of more variables. That is the case if self was not a
// storage silo before, or if other storage silos have gone or changed their zones. self then fetches these variables even if it
// ceases to be their replica, because later replicas will fetch them from it.
func mayAddVariables(before, v *view.Table, self view.SiloID) bool {
	keeps := func(t *view.Table, id view.SiloID) bool {
		m, ok := t.Member(id)
		return ok && m.Keeps()
	}

	isRemovedOrMoved := func(m view.Member) bool { return !keeps(v, m.ID) || before.ZoneOf(m.ID) != v.ZoneOf(m.ID) }
	return keeps(v, self) && (!keeps(before, self) || slices.ContainsFunc(before.Keepers(), isRemovedOrMoved))
}
