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
	dataflow "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// This file feeds the dataflow's indexes when there are several ledgers, and no silo has all states. An index (wire.Index)
// shows one field of all grains of a kind. For each index that runs here, one goroutine for each ledger polls that ledger's
// leader (feed.go). It keeps the states in memory, and tells the watchers what has changed.
//
// The dataflow calls Watch, then Await, and then Snapshot. Await returns when each ledger has told all its states once.
// Watchers hear of no change before that, because the Snapshot has those changes.
//
// An index is Durable if its field is a grains.State, and not a txn.State. Older clusters keep those in ledger 0, which this
// silo has itself. The record of such a state wraps its value, and blocks.Held unwraps it.

// Indexes is what feeds the indexes of this silo.
func (s *Leaders) Indexes() dataflow.Indexes {
	local := blocks.Indexes{Ledger: s.Ledgers.Ledger}
	if s.Ledgers.Layout.Count == 0 {
		return local
	}

	g := &remoteIndexes{
		local:     local,
		ledgers:   s.Ledgers.Layout.Count,
		whole:     s.Ledgers.Layout.Whole,
		ask:       s.askLedger,
		idleClock: s.Self.Views.Lull,
		copies:    map[*wire.Index]*indexCopy{},
	}

	s.Health.Watch(g.examine)
	return g
}

// remoteIndexes feeds indexes where no silo has all of txn.State. While an index runs on this silo, it keeps a copy of the indexed
// states, which follows the leaders of all ledgers.
type remoteIndexes struct {
	local     blocks.Indexes // of grains.State, if that is in ledger 0
	whole     bool           // grains.State is in the ledgers from 1 too: see view.Ledgers.Whole
	ledgers   int
	ask       func(ctx context.Context, ledger int, r *link.LeaderRequest) (*link.LeaderReply, error)
	idleClock *idle.Clock

	mu     sync.Mutex // before that of a copy
	copies map[*wire.Index]*indexCopy
}

type watcher = func(iter.Seq2[string, []byte])

// indexCopy is the states of one index.
type indexCopy struct {
	stop    func()
	follows sync.WaitGroup
	failing []wire.Failing  // by the ledger's number less 1
	polls   []atomic.Uint64 // likewise: how often the ledger has told all that it had
	whole   chan struct{}   // closed when every ledger has told all that it had

	mu       sync.Mutex
	states   []map[string][]byte // by the ledger's number less 1
	lacking  int                 // ledgers that have yet to tell all that they have
	watchers []*watcher
}

// Watch implements dataflow.Indexes.
func (g *remoteIndexes) Watch(x *wire.Index, changed watcher) (cancel func()) {
	if x.Durable && !g.whole {
		return g.local.Watch(x, changed)
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	c := g.copies[x]
	if c == nil {
		ctx, stop := context.WithCancel(context.Background())
		c = &indexCopy{
			stop:    stop,
			whole:   make(chan struct{}),
			states:  make([]map[string][]byte, g.ledgers),
			lacking: g.ledgers,
			failing: make([]wire.Failing, g.ledgers),
		}

		c.polls = make([]atomic.Uint64, g.ledgers)
		for ledger := 1; ledger <= g.ledgers; ledger++ {
			c.follows.Go(func() { g.follow(ctx, x, ledger, c) })
		}

		g.copies[x] = c
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.watchers = append(c.watchers, &changed)
	return func() {
		if g.unwatch(x, c, &changed) {
			c.stop()
			c.follows.Wait()
		}
	}
}

// unwatch says whether the watcher was the last.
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

// copyOf is nil unless the index is watched and follows the leaders.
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
	case <-c.whole:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// CatchUp implements dataflow.LaggingIndexes, for the ledgers from 1.
func (g *remoteIndexes) CatchUp(ctx context.Context, x *wire.Index) error {
	c := g.copyOf(x)
	if c == nil {
		return nil
	}

	goals := make([]uint64, len(c.polls))
	for i := range goals {
		goals[i] = c.polls[i].Load() + 2 // The next poll to end may have begun before this call.
	}

	for i, goal := range goals {
		for c.polls[i].Load() < goal {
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
	for _, some := range c.states {
		maps.Copy(states, some)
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

// follow brings the changes of one ledger into a copy until ctx ends. It shows them only when it has all up to some moment, so a
// block within one ledger shows whole.
func (g *remoteIndexes) follow(ctx context.Context, x *wire.Index, ledger int, c *indexCopy) {
	key := commit.StateKey{Grain: wire.NewID(x.Grain, ""), State: x.State}
	var at link.Cursor
	news := map[string][]byte{}

	// news collects the pages until one has no More. all says that they have every state of the ledger, and not only
	// changes.
	for all := true; ctx.Err() == nil; {
		pause := tuning.Get().FollowPause
		reply, err := g.ask(ctx, ledger, &link.LeaderRequest{Op: link.OpFollow, Key: key, Follow: at})
		c.failing[ledger-1].Note(err)

		if err != nil {
			pause = time.Second
		} else {
			// The leader has begun again, and tells all states. What was collected before does not count.
			if reply.Next.Feed != at.Feed || reply.Next.Began != at.Began {
				news = map[string][]byte{}
				all = true
			}

			for _, change := range reply.Changes {
				news[change.Key] = nil
				if !change.Deleted {
					news[change.Key] = append([]byte{}, change.Value...)
				}
				if x.Durable {
					news[change.Key], _ = blocks.Held(news[change.Key])
				}
			}

			at = reply.Next
			if reply.More {
				continue
			}

			c.take(ledger, news, all)
			c.polls[ledger-1].Add(1)
			news = map[string][]byte{}
			all = false
		}

		backoff.Sleep(ctx, pause)
		g.idleClock.Await(ctx.Done())
	}
}

// take merges the news of one ledger into the copy, and tells the watchers what differs: a new leader tells everything
// again. A nil state was deleted. all says that news has all states of the ledger, so any others were deleted too.
func (c *indexCopy) take(ledger int, news map[string][]byte, all bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	first := c.states[ledger-1] == nil
	if first {
		c.states[ledger-1] = map[string][]byte{}
	}

	states := c.states[ledger-1]
	if all {
		for key := range states {
			if _, told := news[key]; !told {
				news[key] = nil
			}
		}
	}

	for key, state := range news {
		switch old, had := states[key]; {
		case had == (state != nil) && bytes.Equal(old, state):
			delete(news, key)
		case state == nil:
			delete(states, key)
		default:
			states[key] = state
		}
	}

	switch {
	case first:
		c.lacking--
		if c.lacking == 0 {
			close(c.whole)
		}
	case c.lacking == 0 && len(news) > 0: // watchers begin with a Snapshot after Await
		for _, changed := range c.watchers {
			(*changed)(maps.All(news))
		}
	}
}
