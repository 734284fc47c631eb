package ledgers

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/idle"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	flowhost "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file feeds the dataflow's indexes when there are several ledgers, so that no silo has all states. An index (wire.Index)
// shows one field of all grains of a kind. For each index that runs on this silo, one goroutine per ledger polls that ledger's
// leader (leader_feed.go). It keeps the states in memory, and notifies the watchers of changes.
//
// The dataflow calls Watch, then Await, and then Snapshot. Await returns once each ledger has sent all its states. Watchers are
// not notified of changes before that, because the Snapshot includes those changes.
//
// An index is Durable if its field is a grains.State, and not a txn.State. Clusters that shard only transactional state
// (view.Ledgers.Whole is false) keep such states in ledger 0, of which this silo has its own replica. The record of such a state
// wraps its value, and txnhost.Held extracts that value.

// Indexes returns the source that feeds this silo's indexes.
func (s *Leaders) Indexes() flowhost.Indexes {
	local := txnhost.Indexes{Ledger: s.Ledgers.Ledger}
	if s.Ledgers.Layout.Count == 0 {
		return local
	}

	g := &remoteIndexes{
		local:          local,
		ledgers:        s.Ledgers.Layout.Count,
		durableSharded: s.Ledgers.Layout.Whole,
		ask:            s.askLedger,
		idleClock:      s.Self.Views.Lull,
		copies:         map[*wire.Index]*indexCopy{},
	}

	s.Health.Watch(g.examine)
	return g
}

// remoteIndexes feeds indexes when no silo has all txn.State values. While an index runs on this silo, it keeps a copy of the
// indexed states, which it updates by polling the leaders of all ledgers.
type remoteIndexes struct {
	local          txnhost.Indexes // the source for grains.State, if those states are in ledger 0
	durableSharded bool            // grains.State is also stored in ledgers 1 and up: see view.Ledgers.Whole
	ledgers        int
	ask            func(ctx context.Context, ledger int, r *link.LeaderRequest) (*link.LeaderReply, error)
	idleClock      *idle.Clock

	mu     sync.Mutex // lock order: before indexCopy.mu
	copies map[*wire.Index]*indexCopy
}

type watcher = func(iter.Seq2[string, []byte])

// indexCopy holds the states of one index.
type indexCopy struct {
	stop    func()
	pollers sync.WaitGroup
	failing []wire.Failing  // indexed by ledger number minus 1
	polls   []atomic.Uint64 // indexed likewise: the number of completed polls of the ledger
	loaded  chan struct{}   // closed once every ledger has sent all its states

	mu             sync.Mutex
	states         []map[string][]byte // indexed by ledger number minus 1
	pendingLedgers int                 // the number of ledgers that have not sent all their states yet
	watchers       []*watcher
}

// Watch implements dataflow.Indexes.
func (g *remoteIndexes) Watch(x *wire.Index, changed watcher) (cancel func()) {
	if x.Durable && !g.durableSharded {
		return g.local.Watch(x, changed)
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	c := g.copies[x]
	if c == nil {
		ctx, stop := context.WithCancel(context.Background())
		c = &indexCopy{
			stop:           stop,
			loaded:         make(chan struct{}),
			states:         make([]map[string][]byte, g.ledgers),
			pendingLedgers: g.ledgers,
			failing:        make([]wire.Failing, g.ledgers),
		}

		c.polls = make([]atomic.Uint64, g.ledgers)
		for ledger := 1; ledger <= g.ledgers; ledger++ {
			c.pollers.Go(func() { g.pollLedger(ctx, x, ledger, c) })
		}

		g.copies[x] = c
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.watchers = append(c.watchers, &changed)
	return func() {
		if g.unwatch(x, c, &changed) {
			c.stop()
			c.pollers.Wait()
		}
	}
}

// unwatch removes a watcher, and reports whether it was the last one.
func (g *remoteIndexes) unwatch(x *wire.Index, c *indexCopy, w *watcher) (last bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	c.mu.Lock()
	defer c.mu.Unlock()

	c.watchers = slices.DeleteFunc(c.watchers, func(o *watcher) bool { return o == w })
	if len(c.watchers) > 0 {
		return false
	}

	delete(g.copies, x)
	return true
}

// copyOf returns the copy of an index, or nil unless the index is watched and fed by polling the leaders.
func (g *remoteIndexes) copyOf(x *wire.Index) *indexCopy {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.copies[x]
}

// Await implements dataflow.RemoteIndexes.
func (g *remoteIndexes) Await(ctx context.Context, x *wire.Index) error {
	c := g.copyOf(x)
	if c == nil {
		return nil
	}

	select {
	case <-c.loaded:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// CatchUp implements dataflow.LaggingIndexes, for ledgers 1 and up.
func (g *remoteIndexes) CatchUp(ctx context.Context, x *wire.Index) error {
	c := g.copyOf(x)
	if c == nil {
		return nil
	}

	targets := make([]uint64, len(c.polls))
	for i := range targets {
		targets[i] = c.polls[i].Load() + 2 // The next poll to end may have begun before this call.
	}

	for i, targetCount := range targets {
		for c.polls[i].Load() < targetCount {
			if !backoff.Sleep(ctx, tuning.Get().FollowPause) {
				return fmt.Errorf("waiting for ledger %d: %w", i+1, context.Cause(ctx))
			}
		}
	}

	return nil
}

// Snapshot implements dataflow.Indexes.
func (g *remoteIndexes) Snapshot(ctx context.Context, x *wire.Index, each func(key string, state []byte)) error {
	c := g.copyOf(x)
	if c == nil {
		return g.local.Snapshot(ctx, x, each)
	}

	states := map[string][]byte{}
	c.mu.Lock()
	for _, ledgerStates := range c.states {
		maps.Copy(states, ledgerStates)
	}
	c.mu.Unlock()

	for key, state := range states {
		each(key, state)
	}

	return nil
}

func (g *remoteIndexes) examine(f *wire.Findings) {
	g.mu.Lock()
	defer g.mu.Unlock()

	for x, c := range g.copies {
		for i := range c.failing {
			c.failing[i].Report(f, wire.Trouble{
				Area: wire.AreaView, Name: "index of " + x.Grain, What: "it cannot follow a ledger, so its queries show an old state",
				Next: "See with siloctl status whether each ledger has a leader", Cause: fmt.Sprint("ledger ", i+1),
			})
		}
	}
}

// pollLedger applies the changes of one ledger to a copy, until ctx ends. It publishes them only once it has all changes up to some
// moment, so a transaction within one ledger appears atomically.
func (g *remoteIndexes) pollLedger(ctx context.Context, x *wire.Index, ledger int, c *indexCopy) {
	key := commit.StateKey{Grain: wire.NewID(x.Grain, ""), State: x.State}
	var cursor link.Cursor
	changes := map[string][]byte{}

	// changes accumulates the pages until a reply's field More is false. isSnapshot reports that they contain every state of the
	// ledger, and not only the changed ones.
	for isSnapshot := true; ctx.Err() == nil; {
		delay := tuning.Get().FollowPause
		reply, err := g.ask(ctx, ledger, &link.LeaderRequest{Op: link.OpFollow, Key: key, Follow: cursor})
		c.failing[ledger-1].Note(err)

		if err != nil {
			delay = time.Second
		} else {
			// The leader has started from scratch, and is sending all states. Discard the changes collected so far.
			if reply.Next.Feed != cursor.Feed || reply.Next.Began != cursor.Began {
				changes = map[string][]byte{}
				isSnapshot = true
			}

			for _, change := range reply.Changes {
				changes[change.Key] = nil
				if !change.Deleted {
					changes[change.Key] = append([]byte{}, change.Value...)
				}
				if x.Durable {
					changes[change.Key], _ = txnhost.Held(changes[change.Key])
				}
			}

			cursor = reply.Next
			if reply.More {
				continue
			}

			c.merge(ledger, changes, isSnapshot)
			c.polls[ledger-1].Add(1)
			changes = map[string][]byte{}
			isSnapshot = false
		}

		backoff.Sleep(ctx, delay)
		g.idleClock.Await(ctx.Done())
	}
}

// merge applies the changes of one ledger to the copy. It notifies the watchers only of actual differences, because a new leader
// sends everything again. A nil state was deleted. isSnapshot reports that changes contains all states of the ledger, so any
// other states were deleted too.
func (c *indexCopy) merge(ledger int, changes map[string][]byte, isSnapshot bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	first := c.states[ledger-1] == nil
	if first {
		c.states[ledger-1] = map[string][]byte{}
	}

	states := c.states[ledger-1]
	if isSnapshot {
		for key := range states {
			if _, included := changes[key]; !included {
				changes[key] = nil
			}
		}
	}

	for key, state := range changes {
		switch old, exists := states[key]; {
		case exists == (state != nil) && bytes.Equal(old, state):
			delete(changes, key)
		case state == nil:
			delete(states, key)
		default:
			states[key] = state
		}
	}

	switch {
	case first:
		c.pendingLedgers--
		if c.pendingLedgers == 0 {
			close(c.loaded)
		}
	case c.pendingLedgers == 0 && len(changes) > 0: // watchers begin with a Snapshot after Await
		for _, changed := range c.watchers {
			(*changed)(maps.All(changes))
		}
	}
}
