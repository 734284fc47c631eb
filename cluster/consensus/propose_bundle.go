package consensus

import (
	"context"
	"errors"
	"sync/atomic"
)

// Bundle lets one goroutine propose several entries and wait for all of them. The caller may queue some entries now, and others
// later. Each has its own outcome. The leader of a ledger uses a bundle for the entries of one request that it serves.
//
// An entry is a Pending (propose.go) without a channel of its own: Pending.resolve stores its outcome and calls onResolved.
type Bundle struct {
	entries        []Pending
	unresolved     atomic.Int64  // the number of entries without an outcome
	queued         atomic.Int64  // the number of unresolved entries that are queued
	wake           chan struct{} // capacity 1: wakes Wait when the last queued entry is resolved, or when an entry is resolved without being queued
	lastUnresolved int64         // the value of unresolved when Wait last returned
}

// Bundle returns a bundle of n entries, at least one. Each must be given to [Bundle.Add] and then to [Group.Queue], or
// to [Bundle.Refuse].
func (g *Group) Bundle(n int) *Bundle {
	b := &Bundle{entries: make([]Pending, n), wake: make(chan struct{}, 1), lastUnresolved: int64(n)}
	b.unresolved.Store(int64(n))

	for i := range b.entries {
		p := &b.entries[i]
		p.queue = g.queue
		p.bundle = b
	}

	return b
}

// Add sets entry i, whose bytes the Group owns from then on.
func (b *Bundle) Add(i int, entry []byte) *Pending {
	b.entries[i].entry = entry
	return &b.entries[i]
}

// Refuse makes err the outcome of entry i.
func (b *Bundle) Refuse(i int, err error) { b.entries[i].resolve(nil, 0, err) }

// onResolved counts the outcome of an entry, and wakes Wait if it may return.
func (b *Bundle) onResolved(p *Pending) {
	b.unresolved.Add(-1)

	// Queued entries get their outcomes soon, so Wait reports them together. The caller may wait for a long time before it queues
	// the other entries.
	if !p.queued || b.queued.Add(-1) == 0 {
		select {
		case b.wake <- struct{}{}:
		default:
		}
	}
}

// Wait returns true when all outcomes are known. It returns false when more outcomes are known than before and the remaining
// entries are not queued yet; call it again to wait for them. If ctx ends first, Wait withdraws all entries that have not reached
// the log, and returns true.
func (b *Bundle) Wait(ctx context.Context) (done bool) {
	for {
		if unresolved := b.unresolved.Load(); unresolved == 0 || unresolved < b.lastUnresolved && b.queued.Load() == 0 {
			b.lastUnresolved = unresolved
			return unresolved == 0
		}

		select {
		case <-b.wake:
		case <-ctx.Done():
			for i := range b.entries {
				p := &b.entries[i]
				p.queue.withdraw(p, ctx.Err())
			}
			return true
		}
	}
}

// Known reports whether entry i has its outcome.
func (b *Bundle) Known(i int) bool { return b.entries[i].resolved.Load() }

// Outcome returns what [Group.Propose] would return for entry i. Call it after Wait.
func (b *Bundle) Outcome(i int) ([]byte, error) {
	p := &b.entries[i]
	if !p.resolved.Load() {
		return nil, &InDoubt{Cause: errUnanswered}
	}
	return p.result, p.err
}

var errUnanswered = errors.New("the context ended before the entry was applied")

// Queue queues entries of bundles in the given order and all at once, so that they share a batch if they fit in one.
func (g *Group) Queue(entries []*Pending) {
	err := g.checkProposable()
	// The entries wait in the queue until the new leader has applied the first batch of its term.
	if errors.Is(err, errNotEstablished) {
		err = nil
	}

	q := g.queue
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.closed {
		err = ErrClosed
	}

	for _, p := range entries {
		switch {
		case p.resolved.Load(): // withdrawn
		case len(p.entry) > g.cfg.MaxEntry:
			p.resolve(nil, 0, &TooLarge{Size: len(p.entry), Limit: g.cfg.MaxEntry})
		case err != nil:
			p.resolve(nil, 0, err)
		default:
			p.queued = true
			p.bundle.queued.Add(1)
			q.waiting = append(q.waiting, p)
		}
	}

	q.wakeIfSendable()
}
