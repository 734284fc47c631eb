package cluster

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/internal/idle"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/session"
)

// If all silos start from copies of their directories, the cluster is rolled back to an earlier state, but keeps its id. A client
// detects that with the protocol of package device. A history marker (device.Mark) identifies one state of the ledger, or of one
// silo's variables.
//
//  1. The client sends the markers that it has seen (encodeQuery).
//  2. The silo answers with the result of its check (a device.Verdict) and markers of the current state. device.Same means that the
//     cluster has all states that were named. A result with a greater value than Same means that it was rolled back, was
//     restored, or is another cluster.
//  3. After Same, the client drops the markers that the new ones supersede (Confirm), and keeps the new ones (Note). Otherwise it
//     keeps its markers, and refuses all calls until a silo answers Same.
//
// watchMembership (membership.go) runs this check with checkForRollback. A WebSocket client runs it when it connects, and then in
// history.follow. ServicePast is the service at which a silo answers the query.

var errRolledBack = fmt.Errorf("the silos have been rolled back, and lack what this client has seen: %w", ErrOtherCluster)

// history has the markers that the client has seen, and the result of the silos' last check of them. Its methods may be called from
// any goroutine.
type history struct {
	mu          sync.Mutex
	seen        device.Past // a set of markers
	rollbackErr error       // errRolledBack, until a silo has everything that the client has seen
}

// encodeQuery encodes the markers that were seen. Without any, it sends one zero marker, so that the query is never empty.
func (p *history) encodeQuery(cluster string) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()

	markers := p.seen.Marks
	if len(markers) == 0 {
		markers = []device.Mark{{}}
	}

	return (&device.Past{Marks: markers, Cluster: cluster}).Append(nil)
}

// applyAnswer applies a silo's answer. Silos of earlier releases send none.
func (p *history) applyAnswer(b []byte) {
	answer, err := device.DecodePast(b)
	if err != nil || len(answer.Marks) == 0 {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if answer.Verdict > device.Same {
		p.rollbackErr = errRolledBack
		return
	}

	p.rollbackErr = nil
	p.seen.Confirm()

	for _, marker := range answer.Marks {
		p.seen.Note(marker)
	}
}

func (p *history) err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rollbackErr
}

// follow polls the silo of a session until the session ends.
func (p *history) follow(s *session.Session, idleClock *idle.Clock) {
	ctx := s.Context()
	tick := time.NewTicker(membershipPollInterval)
	defer tick.Stop()

	for {
		idleClock.Await(ctx.Done()) // waits only while a test skips idle time
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}

		if b, err := s.Request(ctx, session.ServicePast, session.Control, nil); err == nil {
			p.applyAnswer(b)
		}
	}
}

// checkForRollback queries one of the silos at addrs. It returns errRolledBack if the latest check reports a rollback.
func (c *clientState) checkForRollback(addrs ...string) error {
	ctx, cancel := context.WithTimeout(c.lifetime, time.Second)
	defer cancel()

	query := c.history.encodeQuery("")
	first := new(sync.Once)
	askAny(ctx, addrs, func(ctx context.Context, addr string) error { // failures are ignored, because the next poll tries again
		b, err := c.node.Request(ctx, addr, link.ServicePast, query)
		if err == nil {
			first.Do(func() { c.history.applyAnswer(b) })
		}
		return err
	})

	return c.history.err()
}
