package linked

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

// transport carries the messages of one host of variables to the other silos of its cluster.
type transport struct {
	from *Process

	mu        sync.Mutex
	delivered map[view.SiloID]chan struct{} // closed when the last notification to that silo is delivered or lost
}

// connectTime bounds how long a request waits before it learns that its silo is out of reach.
const connectTime = 100 * time.Millisecond

func newTransport(p *Process) *transport {
	return &transport{from: p, delivered: map[view.SiloID]chan struct{}{}}
}

// reaches reports whether a message gets from one process to another of its cluster now.
func reaches(from, to *Process) bool {
	return to != nil && from.reachesCluster() && to.reachesCluster()
}

// Request implements host.Transport.
func (t *transport) Request(ctx context.Context, id view.SiloID, payload []byte) ([]byte, error) {
	to := t.from.Cluster.machine(id).process.Load()
	if !backoff.Sleep(ctx, t.from.latency()) || !reaches(t.from, to) {
		backoff.Sleep(ctx, time.Millisecond+model.UpTo(connectTime))
		return nil, fmt.Errorf("no connection to %s: %w", id, wire.ErrNotExecuted)
	}

	// The receiver has the caller's deadline, but none of the values of its context.
	serving, cancel := context.WithCancel(to.life)
	if deadline, ok := ctx.Deadline(); ok {
		defer cancel()
		serving, cancel = context.WithDeadline(serving, deadline)
	}
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()

	answer, err := to.Variables.ServeRequest(serving, t.from.ID, slices.Clone(payload))
	arrives := err == nil && reaches(to, t.from)
	if !backoff.Sleep(ctx, to.latency()) {
		return nil, ctx.Err()
	}
	if !arrives {
		return nil, fmt.Errorf("the connection to %s is lost", id)
	}

	return answer, nil
}

// Notify implements host.Transport.
func (t *transport) Notify(id view.SiloID, payload []byte) error {
	to := t.from.Cluster.machine(id).process.Load()
	if !reaches(t.from, to) {
		return nil
	}

	payload = slices.Clone(payload)
	delivered := make(chan struct{})

	t.mu.Lock()
	previous := t.delivered[id]
	t.delivered[id] = delivered
	t.mu.Unlock()

	time.AfterFunc(t.from.latency(), func() {
		defer close(delivered)
		if previous != nil {
			<-previous
		}

		if reaches(t.from, to) {
			to.Variables.ServeNotify(t.from.ID, t.from.Incarnation, payload)
		}
	})

	return nil
}
