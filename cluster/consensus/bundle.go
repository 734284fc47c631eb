package consensus

import (
	"context"
	"errors"
	"sync/atomic"
)

// Bundle is several entries for which one goroutine waits. Each has a fate of its own, and is queued when its time has come.
type Bundle struct {
	members []Pending
	left    atomic.Int64 // members that are not resolved
	done    chan struct{}
}

// Bundle returns a bundle of n entries, at least one. Each must be given to [Bundle.Add] and then to [Group.Queue], or
// to [Bundle.Refuse].
func (g *Group) Bundle(n int) *Bundle {
	b := &Bundle{members: make([]Pending, n), done: make(chan struct{})}
	b.left.Store(int64(n))
	for i := range b.members {
		p := &b.members[i]
		p.queue, p.done, p.bundle = g.queue, b.done, b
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

// Wait returns when all outcomes are known. When ctx ends first, the entries that have not reached the log are withdrawn,
// also those that are not queued yet.
func (b *Bundle) Wait(ctx context.Context) {
	select {
	case <-b.done:
	case <-ctx.Done():
		for i := range b.members {
			p := &b.members[i]
			p.queue.withdraw(p, ctx.Err())
		}
	}
}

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
	if errors.Is(err, errHold) {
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
			q.push(p)
		}
	}
	q.offer()
}
