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
	probeInterval = 700 * time.Millisecond // the minimum interval between rounds, however many dashboards are open
	// maxProbesPerSide bounds the cost in large clusters: a silo probes its nearest neighbours in the order of ids.
	maxProbesPerSide = 32
)

// probes tests which links work, while a dashboard is open. A probe is a request that every build answers. If it gets no answer,
// at least one direction is broken. Whether messages still arrive from the peer shows which direction that is.
type probes struct {
	mu          sync.Mutex
	lastRound   time.Time // when the last round of probes was sent
	incarnation uint64    // the incarnation that ran the last round
	peers       map[view.Run]*probeResult
}

// probeResult is what the probes have found out about one other silo.
type probeResult struct {
	unansweredSince time.Time // the time of the first probe after the last answer; zero if there was no such probe
	roundTrip       time.Duration
	messages        uint64 // how many messages had arrived from the peer by the last round
	quietRounds     int    // consecutive rounds in which no message has arrived
}

// runRound sends probes, unless it has just done so. It returns the results of earlier probes, by peer id.
func (p *probes) runRound(ctx context.Context, self *identity.Self) map[string]live.Peer {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	previous := p.peers
	due := now.Sub(p.lastRound) >= probeInterval

	// Discard the results if no dashboard has asked for a long time, or if they come from an earlier incarnation.
	if now.Sub(p.lastRound) > live.Unwatched || p.incarnation != self.Incarnation {
		previous = nil
	}
	if due {
		p.lastRound = now
	}

	p.incarnation = self.Incarnation
	p.peers = map[view.Run]*probeResult{}
	found := map[string]live.Peer{}
	for _, m := range neighbours(self.Views.Current(), self.ID) {
		result, traffic := previous[m.Run], self.Node.Received(m.Addr)
		if result == nil {
			result = &probeResult{}
		}

		p.peers[m.Run] = result
		peer := live.Peer{Messages: traffic.Messages, Bytes: traffic.Bytes, RoundTrip: result.roundTrip.Seconds()}
		if !result.unansweredSince.IsZero() {
			peer.Unanswered = now.Sub(result.unansweredSince).Seconds()
		}

		if due {
			result.recordProbe(now, traffic.Messages)
			go p.probe(ctx, self, m.ID, result) // the goroutine ends with the incarnation, or at the timeout live.Patience
		}

		peer.Quiet = result.quietRounds
		found[string(m.ID)] = peer
	}

	return found
}

// recordProbe records that a probe is being sent. messages is the number of messages that have arrived from the peer so far.
func (x *probeResult) recordProbe(now time.Time, messages uint64) {
	x.quietRounds++
	if messages != x.messages && messages > 0 {
		x.quietRounds = 0
	}

	x.messages = messages
	if x.unansweredSince.IsZero() {
		x.unansweredSince = now
	}
}

// probe requests a view newer than any that can exist, so the answer is always empty.
func (p *probes) probe(ctx context.Context, self *identity.Self, dest view.SiloID, result *probeResult) {
	ctx, cancel := context.WithTimeout(ctx, live.Patience)
	defer cancel()

	start := time.Now()
	if _, err := self.Peers.With(link.ServiceView).Request(ctx, dest, protowire.AppendVarint(nil, math.MaxUint64)); err != nil {
		return // the probe stays unanswered
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	result.unansweredSince, result.roundTrip = time.Time{}, max(time.Since(start), time.Microsecond)
}

// neighbours returns the live members that a silo probes, and that probe it in return. The members form a ring in the order of
// their ids, and the result begins after self.
func neighbours(t *view.Table, self view.SiloID) []view.Member {
	ring := slices.DeleteFunc(slices.Clone(t.Members), func(m view.Member) bool { return !m.Alive() && m.ID != self })
	index := slices.IndexFunc(ring, func(m view.Member) bool { return m.ID == self })
	others := slices.Concat(ring[index+1:], ring[:max(index, 0)])
	if len(others) > 2*maxProbesPerSide {
		others = slices.Delete(others, maxProbesPerSide, len(others)-maxProbesPerSide)
	}

	return others
}
