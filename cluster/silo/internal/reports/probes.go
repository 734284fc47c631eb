package reports

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/live"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/view"
)

const (
	probeEvery = 700 * time.Millisecond // at most, however many pages are open
	// probedOnEachSide bounds the cost in large clusters: a silo probes its nearest neighbours in the order of ids.
	probedOnEachSide = 32
)

// probes find out which links work, while a live page is open. A probe is a request that every build answers. If it
// gets no answer, one direction is broken at least. What still arrives from the peer tells which.
type probes struct {
	mu    sync.Mutex
	last  time.Time // round
	own   uint64    // the incarnation that made it
	peers map[view.Run]*probed
}

// probed is what the probes have found of one other silo.
type probed struct {
	unanswered time.Time // since the first probe after the last answer; zero if there was none
	roundTrip  time.Duration
	messages   uint64 // that had arrived at the last round
	quiet      int    // rounds in a row in which no message has arrived
}

// round sends probes, unless it has just done so. It returns what earlier ones have found, by the ids of the peers.
func (p *probes) round(ctx context.Context, s *identity.Self) map[string]live.Peer {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	before := p.peers
	due := now.Sub(p.last) >= probeEvery

	// Findings are dropped if no page has asked for long, or if an earlier incarnation has made them.
	if now.Sub(p.last) > live.Unwatched || p.own != s.Incarnation {
		before = nil
	}
	if due {
		p.last = now
	}

	p.own = s.Incarnation
	p.peers = map[view.Run]*probed{}
	found := map[string]live.Peer{}
	for _, m := range neighbours(s.Views.Current(), s.ID) {
		x, traffic := before[m.Run], s.Node.Received(m.Addr)
		if x == nil {
			x = &probed{}
		}

		p.peers[m.Run] = x
		one := live.Peer{Messages: traffic.Messages, Bytes: traffic.Bytes, RoundTrip: x.roundTrip.Seconds()}
		if !x.unanswered.IsZero() {
			one.Unanswered = now.Sub(x.unanswered).Seconds()
		}

		if due {
			x.begin(now, traffic.Messages)
			go p.probe(ctx, s, m.ID, x) // it ends with the incarnation, or after live.Patience
		}

		one.Quiet = x.quiet
		found[string(m.ID)] = one
	}

	return found
}

// begin notes that a probe is sent. messages is how many have arrived from the peer so far.
func (x *probed) begin(now time.Time, messages uint64) {
	x.quiet++
	if messages != x.messages && messages > 0 {
		x.quiet = 0
	}

	x.messages = messages
	if x.unanswered.IsZero() {
		x.unanswered = now
	}
}

// probe asks for a view that is newer than any, to which the answer is empty.
func (p *probes) probe(ctx context.Context, s *identity.Self, to view.SiloID, x *probed) {
	ctx, cancel := context.WithTimeout(ctx, live.Patience)
	defer cancel()

	began := time.Now()
	if _, err := s.Peers.With(link.ServiceView).Request(ctx, to, protowire.AppendVarint(nil, math.MaxUint64)); err != nil {
		return // x stays unanswered
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	x.unanswered, x.roundTrip = time.Time{}, max(time.Since(began), time.Microsecond)
}

// neighbours returns the living members that a silo probes. They probe it too. The members form a ring in the order of their
// ids, and the result begins after self.
func neighbours(t *view.Table, self view.SiloID) []view.Member {
	ring := slices.DeleteFunc(slices.Clone(t.Members), func(m view.Member) bool { return !m.Alive() && m.ID != self })
	at := slices.IndexFunc(ring, func(m view.Member) bool { return m.ID == self })
	others := slices.Concat(ring[at+1:], ring[:max(at, 0)])
	if len(others) > 2*probedOnEachSide {
		others = slices.Delete(others, probedOnEachSide, len(others)-probedOnEachSide)
	}

	return others
}
