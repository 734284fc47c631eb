package consensus

import (
	"context"
	"errors"
	"sync/atomic"
)

// Bundle lets one goroutine propose several entries and wait for all of them. The caller may hold some entries back, and
// queue them later. Each has its own outcome. The leader of a ledger uses a bundle for the entries of one request.
//
// An entry is a Pending (propose.go) without a channel of its own: Pending.resolve stores its outcome and calls resolved.
type Bundle struct {
	members []Pending     // the entries
	left    atomic.Int64  // entries without an outcome
	queued  atomic.Int64  // those of them that are queued
	news    chan struct{} // capacity 1: wakes Wait when no entry is queued any more, or one that was never queued has its outcome
	seen    int64         // left, when Wait returned last
}

// Bundle returns a bundle of n entries, at least one. Each must be given to [Bundle.Add] and then to [Group.Queue], or
// to [Bundle.Refuse].
func (g *Group) Bundle(n int) *Bundle {
	b := &Bundle{members: make([]Pending, n), news: make(chan struct{}, 1), seen: int64(n)}
	b.left.Store(int64(n))

	for i := range b.members {
		p := &b.members[i]
		p.queue = g.queue
		p.bundle = b
	}

	return b
}

// Add sets entry i, which belongs to the group from then on.
func (b *Bundle) Add(i int, entry []byte) *Pending {
	b.members[i].entry = entry
	return &b.members[i]
}

// Refuse makes err the outcome of entry i.
func (b *Bundle) Refuse(i int, err error) { b.members[i].resolve(nil, 0, err) }

// resolved counts the outcome of an entry, and wakes Wait if it may return.
func (b *Bundle) resolved(p *Pending) {
	b.left.Add(-1)

	// Queued entries get their outcomes soon, so Wait reports them together. The caller may hold other entries back for
	// long.
	if !p.queued || b.queued.Add(-1) == 0 {
		select {
		case b.news <- struct{}{}:
		default:
		}
	}
}

// Wait returns true when all outcomes are known. It returns false when some more are known, and the other entries are not
// queued yet; call it again for those. When ctx ends first, it withdraws all entries that have not reached the log, and
// returns true.
func (b *Bundle) Wait(ctx context.Context) (over bool) {
	for {
		if left := b.left.Load(); left == 0 || left < b.seen && b.queued.Load() == 0 {
			b.seen = left
			return left == 0
		}

		select {
		case <-b.news:
		case <-ctx.Done():
			for i := range b.members {
				p := &b.members[i]
				p.queue.withdraw(p, ctx.Err())
			}
			return true
		}
	}
}

// Known says whether entry i has its outcome.
func (b *Bundle) Known(i int) bool { return b.members[i].resolved.Load() }

// Outcome is what [Group.Propose] would return for entry i. Call it after Wait.
func (b *Bundle) Outcome(i int) ([]byte, error) {
	p := &b.members[i]
	if !p.resolved.Load() {
		return nil, &InDoubt{Cause: errUnanswered}
	}
	return p.result, p.err
}

var errUnanswered = errors.New("the context ended before the entry was applied")

// Queue queues entries of bundles in this order, all at once: so they share a batch if they fit one.
func (g *Group) Queue(entries []*Pending) {
	err := g.proposable()
	// The entries wait in the queue until the new leader is confirmed.
	if errors.Is(err, errUnconfirmed) {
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

	q.offer()
}
