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

// Silos that all start from copies of their directories go back in time under the old id of their cluster. A client notices
// that by the protocol of package device. A mark names one state of the ledger, or of one silo's variables.
//
//  1. The client sends the marks that it has seen (question).
//  2. The silo answers with a verdict and marks of the present state. device.Same says that the cluster has all states that
//     were named. Each greater verdict says that it has gone back, was restored, or is another cluster.
//  3. After Same, the client drops the marks that the new ones make needless (Confirm), and keeps the new ones (Note).
//     Otherwise it keeps its marks, and refuses all calls until a silo says Same.
//
// watchViews (membership.go) asks by askPast. A client by WebSocket asks when it connects, and by follow.

var errWentBack = fmt.Errorf("the silos have gone back in time, and lack what this client has seen: %w", ErrOtherCluster)

// past has the marks that the client has seen, and the silos' last verdict on them. Its methods may be called from any
// goroutine.
type past struct {
	mu   sync.Mutex
	seen device.Past
	lost error // errWentBack, until a silo has all that was seen
}

// question encodes the marks that were seen. Without any, it sends one zero mark, so that the question is never empty.
func (p *past) question(cluster string) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()

	marks := p.seen.Marks
	if len(marks) == 0 {
		marks = []device.Mark{{}}
	}

	return (&device.Past{Marks: marks, Cluster: cluster}).Append(nil)
}

// take takes an answer. Silos of earlier releases give none.
func (p *past) take(b []byte) {
	answer, err := device.DecodePast(b)
	if err != nil || len(answer.Marks) == 0 {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if answer.Verdict > device.Same {
		p.lost = errWentBack
		return
	}

	p.lost = nil
	p.seen.Confirm()

	for _, mark := range answer.Marks {
		p.seen.Note(mark)
	}
}

func (p *past) err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lost
}

// follow asks the silo of a session until that ends.
func (p *past) follow(s *session.Session, idleClock *idle.Clock) {
	ctx := s.Context()
	tick := time.NewTicker(viewEvery)
	defer tick.Stop()

	for {
		idleClock.Await(ctx.Done())
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}

		if b, err := s.Request(ctx, session.ServicePast, session.Control, nil); err == nil {
			p.take(b)
		}
	}
}

// askPast asks one of some silos, and returns errWentBack if that is what a silo has said last.
func (c *connected) askPast(addrs ...string) error {
	ctx, cancel := context.WithTimeout(c.life, time.Second)
	defer cancel()

	question := c.past.question("")
	first := new(sync.Once)
	askAny(ctx, addrs, func(ctx context.Context, addr string) error { // there will be another time
		b, err := c.node.Request(ctx, addr, link.ServicePast, question)
		if err == nil {
			first.Do(func() { c.past.take(b) })
		}
		return err
	})

	return c.past.err()
}
