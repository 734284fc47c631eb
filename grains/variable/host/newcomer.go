package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A view may make this silo a replica of variables that it did not keep before. It must not serve one of them before it has
// caught up: it has fetched the variable from a quorum of the earlier replicas, or from all of them that are up. Until then it
// refuses reads and writes, and other replicas serve them. It serves each variable as soon as that one is fetched, and fetches
// first those that callers wait for. catchup.go does the fetching. Writes that only a former replica has arrive later, by
// its handover. This suffices for the level One, which goes on without silos that are down. If all earlier replicas are down,
// it therefore lacks even the writes at All. history.go covers the other levels, and committed.go the transactions.
//
// An earlier replica answers only when three things hold. It has the asker's view, so it takes no more writes that the asker
// would miss. It has applied as much of the ledger as the asker, which has left out the deltas of variables that it did not
// keep. And it has itself caught up with earlier changes. Each silo waits only for earlier changes, so no two wait for each
// other.
//
// A silo stores the keepers with which it has last caught up. After a restart it therefore knows what is left to fetch.

// newReplicaTime is how long an operation waits while all replicas that are up are new. The pauses between its tries double
// from firstRetryPause to maxRetryPause.
const newReplicaTime, firstRetryPause, maxRetryPause = 5 * time.Second, 10 * time.Millisecond, 200 * time.Millisecond

// NotCounted says that a silo became a replica of a variable a moment ago and has not heard yet what the replicas
// before it have. It did nothing: it is a wire.ErrNotExecuted. Another replica may serve, or this one soon.
//
//pb:options decode=*decodeNotCounted
type NotCounted struct {
	Variable wire.ID     `pb:"1=Kind 2=Key"`
	Silo     view.SiloID `pb:"3"`
}

func (e *NotCounted) Error() string {
	return fmt.Sprintf("variable %v: silo %s became a replica of it and has not heard yet from those before: try another replica, or again: %v",
		e.Variable, e.Silo, wire.ErrNotExecuted)
}

func (e *NotCounted) Unwrap() error { return wire.ErrNotExecuted }

// keeperChange is a change of the silos that keep variables, by which this silo may have become a replica of some. It records
// how far this silo has caught up with each earlier keeper.
type keeperChange struct {
	from  *view.Table // the last view before
	to    *view.Table // the first view after
	since time.Time

	mu     sync.Mutex
	states map[view.SiloID]*fetchState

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

// missing lists the earlier keepers that are up, and from which something is left to fetch.
func (kc *keeperChange) missing(now *view.Table, self view.SiloID) (silos []view.SiloID) {
	for _, m := range kc.from.Keepers() {
		if m.ID != self && !kc.hasFetchedAll(m.ID) && up(now, m.ID) {
			silos = append(silos, m.ID)
		}
	}
	return silos
}

// caughtUp says whether this silo, which is a replica, has fetched a variable from a majority of its earlier replicas, or
// from all of those that are up. It checks that for each change of the keepers that began before the view with the number
// before.
func (p *placement) caughtUp(k *wire.VariableKind, id wire.ID, before uint64) bool {
	for _, kc := range p.keeperChanges {
		if kc.from.Number >= before || isReplica(kc.from, k, id, p.self) {
			continue
		}
		// there counts the earlier replicas that have been fetched from, or still can be.
		fetched, there := 0, 0
		replicas := kc.from.Replicas(id, k.Replicas)
		for _, m := range replicas {
			switch {
			case kc.hasFetched(m.ID, id):
				fetched++
				there++
			case up(p.view, m.ID):
				there++
			}
		}
		if fetched < min(len(replicas)/2+1, there) {
			return false
		}
	}
	return true
}

// notExecuted says that a request surely had no effect.
func notExecuted(err error) bool {
	return errors.Is(err, wire.ErrNotExecuted) && !errors.Is(err, wire.ErrUnknown)
}

// retryWhileNew repeats try for up to newReplicaTime, while it fails with a *NotCounted and surely has had no effect.
func retryWhileNew(ctx context.Context, try func() error) error {
	var late <-chan time.Time
	for pause := firstRetryPause; ; pause = backoff.Next(pause, maxRetryPause) {
		err := try()
		if _, notCounted := errors.AsType[*NotCounted](err); !notCounted || !notExecuted(err) {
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
