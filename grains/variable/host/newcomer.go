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

// Replicas that are new. When a view changes who keeps variables so that this silo may keep some that it did not
// keep before, it counts as their replica only after it has compared what it has with what a quorum of their
// replicas of before have, or with all of those that the view has as up: it asks each silo that kept variables
// for the hashes of all that it has, former replicas too, and for what is missing here (catchup.go). Until then
// operations and reads of these variables are refused here, and served by others. Each variable counts as soon as it
// was heard itself, and one that somebody wants is asked for at once.
//
// A silo answers once it has the view of the one that asks, so that it takes no more writes that this one will
// not hear of; once it has applied as much of the ledger, of which the other left out what it did not keep; and once
// it has caught up itself with what was before the change. Each waits for earlier changes only, so none waits for
// another that waits for it.
//
// What was settled last is stored: a silo that is started again knows what it has yet to hear of, and is not new
// where it was not.

// patience is how long an operation waits while all replicas that are up are new, and patienceStep the first pause
// between its tries; they double up to patienceMost.
const patience, patienceStep, patienceMost = 5 * time.Second, 10 * time.Millisecond, 200 * time.Millisecond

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

// arrival is a change of those that keep variables, by which this silo may have become a replica of some.
type arrival struct {
	from  *view.Table // the last view before
	to    *view.Table // the first view after
	since time.Time

	mu    sync.Mutex
	heard map[view.SiloID]*hearing

	asked sync.Map // of view.SiloID: whose variables were fetched once, to the end or in vain: see fetching
}

// hearing is what was heard of a silo so far.
type hearing struct {
	listed bool               // it has said what it has
	behind map[wire.ID]uint64 // listed: of which variables it has more, with their hashes there
	early  map[wire.ID]bool   // not listed: of which variables it was heard all the same
}

// hears says whether a silo was heard of a variable.
func (a *arrival) hears(from view.SiloID, id wire.ID) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	h := a.heard[from]
	if h == nil || !h.listed {
		return h != nil && h.early[id]
	}
	_, behind := h.behind[id]
	return !behind
}

// all says whether a silo was heard of all variables.
func (a *arrival) all(from view.SiloID) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	h := a.heard[from]
	return h != nil && h.listed && len(h.behind) == 0
}

// missing lists those that kept variables before, are up and were not heard of all.
func (a *arrival) missing(now *view.Table, self view.SiloID) (silos []view.SiloID) {
	for _, m := range a.from.Keepers() {
		if m.ID != self && !a.all(m.ID) && up(now, m.ID) {
			silos = append(silos, m.ID)
		}
	}
	return silos
}

// counts says whether this silo, which is a replica, has heard from a quorum of the replicas that there were before
// it became one, or from all of them that were or are up. Changes since the view number before are left out.
func (p *placing) counts(k *wire.VariableKind, id wire.ID, before uint64) bool {
	for _, a := range p.arrivals {
		if a.from.Number >= before || isReplica(a.from, k, id, p.self) {
			continue
		}
		heard, there := 0, 0
		replicas := a.from.Replicas(id, k.Replicas)
		for _, m := range replicas {
			switch {
			case a.hears(m.ID, id):
				heard++
				there++
			case up(p.view, m.ID):
				there++
			}
		}
		if heard < min(len(replicas)/2+1, there) {
			return false
		}
	}
	return true
}

func notExecuted(err error) bool {
	return errors.Is(err, wire.ErrNotExecuted) && !errors.Is(err, wire.ErrUnknown)
}

// patiently calls try again, for a while, as long as all that keeps it from being served is that replicas are new.
func patiently(ctx context.Context, try func() error) error {
	var late <-chan time.Time
	for pause := patienceStep; ; pause = backoff.Next(pause, patienceMost) {
		err := try()
		if _, fresh := errors.AsType[*NotCounted](err); !fresh || !notExecuted(err) {
			return err
		}
		if late == nil {
			late = time.After(patience)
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

// brings says whether self may be a replica by a view of what it was none before: it kept nothing, or others that
// did are gone, or in other zones. What it became a replica of it hears of even if it ceases to be one, for those that
// come after it.
func brings(before, v *view.Table, self view.SiloID) bool {
	keeps := func(t *view.Table, id view.SiloID) bool { m, ok := t.Member(id); return ok && m.Keeps() }
	gone := func(m view.Member) bool { return !keeps(v, m.ID) || before.ZoneOf(m.ID) != v.ZoneOf(m.ID) }
	return keeps(v, self) && (!keeps(before, self) || slices.ContainsFunc(before.Keepers(), gone))
}
