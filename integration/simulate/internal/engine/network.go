package engine

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// network is the host.Transport of one process.
type network struct {
	from    *process
	latency time.Duration // the longest of a message that the process sends

	mu        sync.Mutex
	delivered map[view.SiloID]chan struct{} // closed when the last notification to that silo is delivered or lost
}

// connectTime bounds how long a request waits before it learns that a partition is in its way.
const connectTime = 300 * time.Millisecond

func newNetwork(p *process) *network {
	longest := p.w.micros("latency-us")

	return &network{from: p, latency: model.Pick(longest/10, longest), delivered: map[view.SiloID]chan struct{}{}}
}

// reaches reports whether a message gets from one process to another now.
func reaches(from, to *process) bool {
	return to != nil && from.runs() && to.runs() && from.machine.cutOff.Load() == to.machine.cutOff.Load()
}

// Request implements host.Transport. The receiver goes on when the caller has given up, up to the caller's deadline.
func (n *network) Request(ctx context.Context, id view.SiloID, payload []byte) ([]byte, error) {
	to := n.from.w.machine(id).process.Load()
	if ctx.Err() != nil || !reaches(n.from, to) {
		wait := time.Millisecond
		if to != nil && to.runs() {
			wait = model.UpTo(connectTime)
		}
		backoff.Sleep(ctx, wait)

		return nil, fmt.Errorf("no connection to %s: %w", id, wire.ErrNotExecuted)
	}

	payload = slices.Clone(payload)
	deadline, _ := ctx.Deadline()
	answers := make(chan []byte, 1) // one: the caller may have gone
	go func() {
		defer close(answers)
		if answer, ok := n.exchange(to, deadline, payload); ok {
			answers <- answer
		}
	}()

	select {
	case answer, ok := <-answers:
		if !ok {
			return nil, fmt.Errorf("the connection to %s is lost", id)
		}
		return answer, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// exchange carries a request and its answer. ok is false if either is lost.
func (n *network) exchange(to *process, deadline time.Time, payload []byte) (answer []byte, ok bool) {
	time.Sleep(model.UpTo(n.latency))
	if !reaches(n.from, to) {
		return nil, false
	}

	ctx := to.life
	if !deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	answer, err := to.host.ServeRequest(ctx, n.from.ID, payload)
	sent := err == nil && reaches(to, n.from)

	time.Sleep(model.UpTo(to.network.latency))

	return answer, sent
}

// Notify implements host.Transport.
func (n *network) Notify(id view.SiloID, payload []byte) error {
	to := n.from.w.machine(id).process.Load()
	if !reaches(n.from, to) {
		return nil
	}

	payload = slices.Clone(payload)
	delivered := make(chan struct{})

	n.mu.Lock()
	previous := n.delivered[id]
	n.delivered[id] = delivered
	n.mu.Unlock()

	time.AfterFunc(model.UpTo(n.latency), func() {
		defer close(delivered)
		if previous != nil {
			<-previous
		}

		if reaches(n.from, to) {
			to.host.ServeNotify(n.from.ID, n.from.Incarnation, payload)
		}
	})

	return nil
}
