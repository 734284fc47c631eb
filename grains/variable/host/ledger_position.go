package host

import (
	"context"
	"fmt"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Transactions change variables through the ledger, and each replica applies those deltas a little later. This file lets a caller
// read the writes of its own transactions nevertheless. The caller's node remembers the ledger position at which it has changed a
// variable (recentCommits), and sends that position with its requests. The replica waits until its variables reflect that
// position, but for at most lagTimeout. ledger_freshness.go describes what the caller does after a timeout.

// position tracks up to which entry of the ledger's log the local variables reflect the changes of transactions. The ledger's
// goroutine and the committer advance it, and any goroutine may wait for it.
type position struct {
	upTo       atomic.Uint64 // the ledger has delivered all deltas up to this position
	queued     atomic.Uint64 // the last entry of the ledger whose deltas were queued
	joined     atomic.Uint64 // the last of those entries whose deltas are joined
	viewMarker atomic.Uint64 // the number of the last view that an entry has recorded; see ledger_marks.go

	waiting atomic.Int32
	mu      sync.Mutex
	moved   chan struct{} // closed, and replaced, when the position may have moved
}

// now returns the position that the variables reflect. That is upTo, unless some queued deltas are not joined yet.
func (p *position) now() uint64 {
	// upTo is loaded first, so an entry that is queued after the second load lies beyond upTo, and is not counted.
	upTo, queued := p.upTo.Load(), p.queued.Load()
	if joined := p.joined.Load(); joined < queued {
		return min(joined, upTo)
	}
	return upTo
}

// noteApplied records that the ledger has delivered all deltas up to pos.
func (p *position) noteApplied(pos uint64) { p.advance(&p.upTo, pos) }

// noteQueued records that deltas of the ledger entry at pos are about to be queued.
func (p *position) noteQueued(pos uint64) { p.queued.Store(pos) }

// noteJoined records that the committer has joined the deltas of the ledger entry at pos.
func (p *position) noteJoined(pos uint64) { p.advance(&p.joined, pos) }

func (p *position) advance(counter *atomic.Uint64, pos uint64) {
	counter.Store(pos)
	if p.waiting.Load() == 0 {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if p.moved != nil {
		close(p.moved)
		p.moved = nil
	}
}

// await waits for at most lagTimeout until pos is reached, and reports whether it is.
func (p *position) await(ctx context.Context, pos uint64) bool {
	if p.now() >= pos {
		return true
	}

	p.waiting.Add(1)
	defer p.waiting.Add(-1)

	timeout := time.NewTimer(lagTimeout)
	defer timeout.Stop()

	for {
		p.mu.Lock()
		if p.moved == nil {
			p.moved = make(chan struct{})
		}
		moved := p.moved
		p.mu.Unlock()

		if p.now() >= pos {
			return true
		}

		select {
		case <-moved:
		case <-timeout.C:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// lagTimeout is how long a caller waits for a replica to apply a transaction that is known to be committed. It is longer than a
// disk write takes, but short enough that a silo that is cut off from the ledger still serves reads and writes.
const lagTimeout = 500 * time.Millisecond

// Applied records that the deltas of all transactions up to a ledger position have been passed to Apply.
func (h *Host) Applied(pos uint64) { h.position.noteApplied(pos) }

// awaitApplied waits briefly for the ledger position after, which a transaction must see. It returns an error if the position is
// not reached.
func (h *Host) awaitApplied(ctx context.Context, id wire.ID, after uint64) error {
	if h.position.await(ctx, after) {
		return nil
	}
	return fmt.Errorf("variable %v: silo %s has not yet applied the commits that precede the transaction: %w", id, h.cfg.Self, wire.ErrNotExecuted)
}

// awaitOwnCommit waits for a position that the caller would like to see, but does not require. After lagTimeout the silo serves
// its current state. If ctx ends sooner, the call must fail, or it would miss the caller's own write.
func (h *Host) awaitOwnCommit(ctx context.Context, id wire.ID, pos uint64) error {
	if h.position.await(ctx, pos) || ctx.Err() == nil {
		return nil
	}
	return fmt.Errorf("variable %v: waiting for silo %s to apply an earlier commit: %w: %w", id, h.cfg.Self, wire.ErrNotExecuted, ctx.Err())
}

// recentCommits records which variables this node's transactions have changed recently, and at which ledger position. It lets a
// caller read the writes of a transaction that it has committed. It keeps the last maxRecent variables, for recentTTL. A replica
// that still lacks a commit after that time is cut off from the ledger, and continues to serve its current state.
type recentCommits struct {
	nonEmpty atomic.Bool
	mu       sync.Mutex
	byHash   map[uint64]recentCommit // by the hash of the name; after a collision, two variables merely wait for each other's transactions
	kinds    map[string]recentCommit // the latest commit to any variable of each kind
	ring     []uint64
	next     int
	start    time.Time
}

type recentCommit struct {
	pos  uint64
	when time.Duration // relative to recentCommits.start
}

const (
	maxRecent = 4096
	recentTTL = 5 * time.Second
)

var seed = maphash.MakeSeed()

func hashOf(id wire.ID) uint64 { return maphash.Comparable(seed, id) }

func (k *recentCommits) note(variable wire.ID, pos uint64) {
	id := hashOf(variable)
	k.mu.Lock()
	defer k.mu.Unlock()

	if k.byHash == nil {
		k.byHash = map[uint64]recentCommit{}
		k.start = time.Now()
		k.kinds = map[string]recentCommit{}
		k.nonEmpty.Store(true)
	}

	previous, ok := k.byHash[id]
	k.byHash[id] = recentCommit{max(previous.pos, pos), time.Since(k.start)}
	k.kinds[variable.Kind()] = recentCommit{max(k.kinds[variable.Kind()].pos, pos), k.byHash[id].when}

	switch {
	case ok:
	case len(k.ring) < maxRecent:
		k.ring = append(k.ring, id)
	default:
		delete(k.byHash, k.ring[k.next])
		k.ring[k.next] = id
		k.next = (k.next + 1) % maxRecent
	}
}

// positionOf returns the position of this node's latest commit to a variable, or 0 if there is no recent one.
func (k *recentCommits) positionOf(id wire.ID) uint64 {
	if !k.nonEmpty.Load() {
		return 0
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	c, ok := k.byHash[hashOf(id)]
	if !ok || time.Since(k.start)-c.when > recentTTL {
		return 0
	}

	return c.pos
}

// positionOfFamily is like positionOf, for all variables of a family together.
func (k *recentCommits) positionOfFamily(family string) uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()

	last := k.kinds[family]
	if time.Since(k.start)-last.when > recentTTL {
		return 0
	}

	return last.pos
}

// Committed records that a transaction has changed a variable, and was committed at a ledger position. This node's next reads and
// writes of the variable go to a replica that has reached that position, if one is reachable.
func (c *Client) Committed(id wire.ID, pos uint64) { c.recent.note(id, pos) }

// Committed is like [Client.Committed].
func (h *Host) Committed(id wire.ID, pos uint64) { h.remote.Committed(id, pos) }
