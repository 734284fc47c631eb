package attract

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// A kind of grains is co-located while it is placed on the leaders of its ledgers, and is spread over all silos otherwise. A kind
// is pinned if a move could end a timer, an observer or an open iterator of one of its grains.

// counter counts the transaction attempts that one silo has coordinated.
type counter struct {
	views   *view.Holder
	ledgers view.Ledgers
	meter   *grainhost.Meter
	kinds   map[string]*countedKind // of all grains of the build; never changes
	enabled atomic.Bool

	mu sync.Mutex // guards the counts. No other lock is taken while it is held
}

type countedKind struct {
	name    string
	grain   *wire.GrainKind
	mayMove bool

	counts usage
	// blocker explains the last conflict of the kind that co-location could not have prevented.
	blocker   blocker
	blockedAt time.Time
	// blockedConflicts counts the conflicts that have had a blocker, in the same period as counts.
	blockedConflicts float64
}

// blocker describes why a transaction would span silos even if all kinds that may move were co-located. The zero value means that
// it would not.
type blocker struct {
	kind           string // a kind that cannot move
	outsideGrains  bool
	severalLedgers bool
}

func newCounter(views *view.Holder, ledgers view.Ledgers, meter *grainhost.Meter, kinds map[string]wire.Kind) *counter {
	c := &counter{views: views, ledgers: ledgers, meter: meter, kinds: map[string]*countedKind{}}
	for name, k := range kinds {
		if g := k.Grain(); g != nil {
			c.kinds[name] = &countedKind{name: name, grain: g, mayMove: grainhost.MayMove(g)}
		}
	}

	return c
}

// Observe counts an attempt for the first of its kinds that may move.
//
// A conflict is a retry that was wounded again (aborted by an older transaction, as in wound-wait). Single wounds are common and
// cheap, and say little about hot grains. Once a kind is co-located, serial execution (running conflicting transactions one at a
// time) prevents such wounds, so an attempt that has waited for serial execution is a conflict too.
func (c *counter) Observe(a txnhost.Attempt) {
	if !c.enabled.Load() {
		return
	}

	var buffer [4]*countedKind
	kinds, callees, blocked := c.classify(a, buffer[:0])
	if len(kinds) == 0 {
		return
	}

	first := kinds[0]
	isConflict := a.Retry && a.Wounded || a.Queued && c.views.Current().Relocation(first.name).WithLedger
	if blocked != (blocker{}) {
		if isConflict {
			c.noteBlocker(kinds, blocked)
		}
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if a.Retry {
		first.counts.Retries++
	} else {
		first.counts.Transactions++
		first.counts.Callees += float64(callees)
	}

	if isConflict && callees > 0 {
		first.counts.Conflicts++
	}

	for _, coaccessedKind := range kinds[1:] {
		if !slices.Contains(first.counts.Partners, coaccessedKind.name) {
			first.counts.Partners = append(first.counts.Partners, coaccessedKind.name)
		}
	}
}

// classify appends the attempt's movable kinds to kinds, and counts the grains that it has called.
func (c *counter) classify(a txnhost.Attempt, kinds []*countedKind) (_ []*countedKind, callees int, blocked blocker) {
	t := c.views.Current()
	blocked.outsideGrains = !a.InGrain

	visit := func(grain wire.ID) {
		switch k := c.kinds[grain.Kind()]; {
		case k != nil && k.grain.WithLedger:
		case k == nil || !k.mayMove || c.meter.IsPinned(k.grain) && !t.WithLedger(k.name):
			blocked.kind = grain.Kind()
		case !slices.Contains(kinds, k):
			kinds = append(kinds, k)
		}

		if c.ledgers.Count > 0 && a.InGrain && c.ledgers.OfSlot(t.Slot(grain)) != c.ledgers.OfSlot(t.Slot(a.Grain)) {
			blocked.severalLedgers = true
		}
	}

	if a.InGrain {
		visit(a.Grain)
	}
	for i := range a.Records {
		if grain := a.Records[i].Participant.Grain; grain != a.Grain {
			visit(grain)
			callees++
		}
	}

	return kinds, callees, blocked
}

func (c *counter) noteBlocker(kinds []*countedKind, blocked blocker) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, k := range kinds {
		k.blocker = blocked
		k.blockedAt = time.Now()
		k.blockedConflicts++
	}
}

// blockerOf returns what has recently kept the contended transactions of a kind from running on one silo.
func (c *counter) blockerOf(kind string) blocker {
	c.mu.Lock()
	defer c.mu.Unlock()

	if k := c.kinds[kind]; k != nil && time.Since(k.blockedAt) < adviceTTL {
		return k.blocker
	}

	return blocker{}
}

// take returns the rates of the kinds that may move, over the period since the last call.
func (c *counter) take(period time.Duration) map[string]usage {
	rates := map[string]usage{}
	for name, k := range c.kinds {
		if !k.mayMove {
			continue
		}

		c.mu.Lock()
		u := k.counts
		if k.blockedConflicts > u.Conflicts { // Most of the contention would remain after a move.
			u.Conflicts = 0
		}
		k.counts = usage{}
		k.blockedConflicts = 0
		c.mu.Unlock()

		work, requests := c.meter.Take(k.grain)
		u.Work = work
		u.Requests = float64(requests)
		rates[name] = u.toRates(period)
	}

	return rates
}
