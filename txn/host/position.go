package host

import (
	"context"
	"sync"
	"time"
)

// This file reports the current position of ledger 0, for callers that must see what was committed there.

// positionTimeout bounds one request for the position. It is longer than an election.
const positionTimeout = 5 * time.Second

// positionRequests batches the calls of Positions.Shared. Callers that arrive during a request share the next one.
type positionRequests struct {
	mu      sync.Mutex
	next    *positionRequest // the request that has not been sent yet
	sending bool
}

// positionRequest is one request to the leader. position and err are set before done is closed.
type positionRequest struct {
	done     chan struct{}
	position uint64
	err      error
}

// Positions reports positions of ledger 0. Blocks is this node's transaction coordinator.
type Positions struct{ Blocks *Coordinator }

// Shared is [Coordinator.Position] for ledger 0. Concurrent callers share their requests.
func (p Positions) Shared(ctx context.Context) (uint64, error) {
	request := p.Blocks.positions.join(p.Blocks)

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

// send sends requests until no caller is waiting. Once the coordinator has stopped, its requests fail immediately.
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

		ctx, cancel := context.WithTimeout(c.lifetimeCtx, positionTimeout)
		request.position, request.err = c.Position(ctx, 0)
		cancel()
		close(request.done)
	}
}

// OfCommits returns a position of ledger 0 that covers the coordinator's commits, and every commit before them. It returns 0 if
// there are several ledgers, because a commit in another ledger says nothing about ledger 0.
func (p Positions) OfCommits() uint64 {
	if p.Blocks.usesRouter() {
		return 0
	}

	return p.Blocks.Decided()
}
