package host

import (
	"context"
	"sync"
	"time"
)

// This file answers how far ledger 0 has come, for callers that must see what was committed there.

// positionTimeout bounds one request for the position. It is longer than an election.
const positionTimeout = 5 * time.Second

// positionRequests batches the calls of Positions.Shared. Callers that arrive during a request share the next one.
type positionRequests struct {
	mu      sync.Mutex
	next    *positionRequest // has not been sent
	sending bool
}

// positionRequest is one request to the leader. position and err are set before done is closed.
type positionRequest struct {
	done     chan struct{}
	position uint64
	err      error
}

// Positions reports positions of ledger 0.
type Positions struct{ Blocks *Coordinator }

// Shared is [Coordinator.Position] for ledger 0. Concurrent callers share their requests.
func (of Positions) Shared(ctx context.Context) (uint64, error) {
	request := of.Blocks.positions.join(of.Blocks)

	select {
	case <-request.done:
		return request.position, request.err
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// join returns a request that has not been sent yet.
func (p *positionRequests) join(c *Coordinator) *positionRequest {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.next == nil {
		p.next = &positionRequest{done: make(chan struct{})}
	}
	if !p.sending {
		p.sending = true
		go p.send(c)
	}

	return p.next
}

// send returns when nobody waits. Once the coordinator has stopped, its requests fail at once.
func (p *positionRequests) send(c *Coordinator) {
	for {
		p.mu.Lock()
		request := p.next
		p.next = nil
		p.sending = request != nil
		p.mu.Unlock()

		if request == nil {
			return
		}

		ctx, cancel := context.WithTimeout(c.life, positionTimeout)
		request.position, request.err = c.Position(ctx, 0)
		cancel()
		close(request.done)
	}
}

// OfCommits returns a position of ledger 0 that covers the coordinator's commits, and every commit before them. It
// returns 0 if there are several ledgers, because a commit in another one says nothing about ledger 0.
func (of Positions) OfCommits() uint64 {
	if of.Blocks.routes() {
		return 0
	}

	return of.Blocks.Decided()
}
