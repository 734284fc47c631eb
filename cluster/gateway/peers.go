package gateway

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Peers is the [Part] by which the devices of one principal find and trust each other. It gives tickets, and passes on
// signals. A guest without a principal gets neither: all such guests would be peers.
type Peers struct {
	// Cluster is the cluster's id.
	Cluster string
	// Key returns the cluster's secret key, which is the same on all silos.
	Key func(context.Context) ([]byte, error)
	// Relay passes a message to [Peers.Relayed] of all other silos, at most once and in order. It must not wait.
	Relay func([]byte)

	mu      sync.Mutex
	seekers map[string][]*seeker // by principal
}

var errAnonymous = fmt.Errorf("a session without a principal has no peers. Log in: %w", wire.ErrDenied)

// Attach implements [Part].
func (p *Peers) Attach(g *Guest) (detach func()) {
	g.Session.Handle(session.ServiceTicket, func(ctx context.Context, _ []byte) ([]byte, error) {
		if g.Principal == "" {
			return nil, errAnonymous
		}
		key, err := p.Key(ctx)
		if err != nil {
			return nil, fmt.Errorf("the cluster's key for peers: %w", err)
		}
		return issueTicket(key, p.Cluster, g.Principal, peering.DayOf(time.Now())).Encode(), nil
	})
	if g.Principal == "" {
		return nil
	}
	s := &seeker{guest: g}
	g.Session.HandleNotify(session.ServiceSignal, func(b []byte) error { return p.signalled(s, b) })
	return func() { p.leave(s) }
}

// issueTicket derives a ticket, so that silos keep nothing for it.
func issueTicket(key []byte, cluster, principal string, today peering.Day) *peering.Ticket {
	derive := func(purpose string, day peering.Day) [32]byte {
		mac := hmac.New(sha256.New, key)
		mac.Write(binary.BigEndian.AppendUint32(appendSized(appendSized(appendSized(nil, purpose), cluster), principal), uint32(day)))
		return [32]byte(mac.Sum(nil))
	}
	t := &peering.Ticket{Group: derive("group", 0), First: today}
	for i := range t.Seeds {
		t.Seeds[i] = derive("seed", today+peering.Day(i))
	}
	return t
}

func appendSized(b []byte, text string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}
