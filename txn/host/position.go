package host

import (
	"context"
	"sync"
	"time"
)

// This file answers how far ledger 0 has come, for callers that must see what was committed there.

// positionTimeout bounds one request for the position. It is longer than an election.
const positionTimeout = 5 * time.Second

// positionRequests batches the calls of SharedPosition. Callers that arrive during a request share the next one.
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

// SharedPosition is Position for ledger 0. Concurrent callers share their requests.
func (c *Coordinator) SharedPosition(ctx context.Context) (uint64, error) {
	request := c.joinPositionRequest()

	select {
	case <-request.done:
		return request.position, request.err
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// joinPositionRequest returns a request that has not been sent yet.
func (c *Coordinator) joinPositionRequest() *positionRequest {
	p := &c.positions
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.next == nil {
		p.next = &positionRequest{done: make(chan struct{})}
	}
	if !p.sending {
		p.sending = true
		go c.sendPositionRequests()
	}

	return p.next
}

// sendPositionRequests returns when nobody waits. After Stop its requests fail at once.
func (c *Coordinator) sendPositionRequests() {
	p := &c.positions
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

// CommitPosition returns a position of ledger 0 that covers this coordinator's commits, and every commit before them. It
// returns 0 if there are several ledgers, because a commit in another one says nothing about ledger 0.
func (c *Coordinator) CommitPosition() uint64 {
	if c.routes() {
		return 0
	}

	return c.Decided()
}
