package consensus

import (
	"time"

	"github.com/hashicorp/raft"
)

// A leader usually waits for a response before it sends more. Between regions that takes too long. So with Config.Distant, while
// a follower is distant (it has a long round-trip time, see updateDistant), the leader overlaps three things:
//
//   - Heartbeats. TCP retransmits a lost packet after a round trip plus 200 ms. Together with the wait for the previous response,
//     that exceeds the heartbeat timeout (Config.Heartbeat), so one lost packet would make the leader look dead. A heartbeat is sent
//     in every heartbeat interval (Config.Beat), on another connection if the previous heartbeat is still unanswered.
//   - Batches. Otherwise an entry would wait for the round trip of the batch before it, and then for its own.
//   - The requests that carry the batches and their commits.

const (
	// maxDistantHeartbeats limits the overlapping heartbeats, and is the number of idle connections to a peer that are kept for
	// them.
	maxDistantHeartbeats = 3
	// maxDistantBatches limits the batches in flight.
	maxDistantBatches = 8
	// maxDistantRequests limits the unanswered requests to one follower. Each batch needs up to three.
	maxDistantRequests = 3 * maxDistantBatches
	// distantCheckFactor multiplies the time that an idle leader waits for the heartbeats that confirm its leadership. Otherwise
	// a read would give up on them within a round trip, and then wait for an entry.
	distantCheckFactor = 3
	// distantElectionTimeout is the default of Config.Election. A candidate has to connect before it asks for votes, which together
	// takes five round trips with TLS.
	distantElectionTimeout = time.Second
)

// updateDistant recomputes t.distant after a peer's heartbeat response. It keeps the peer's shortest round-trip time, because a
// busy host makes individual responses slow. That time is discarded after a silence of t.repeatInterval, 2.5 times
// Config.Heartbeat, because the peer may have moved. The caller holds t.mu, and has just replaced the peer's contact; previous is
// the old contact.
func (t *transport) updateDistant(id raft.ServerID, previous contact) {
	if c, ok := t.contacts[id]; ok && c.at.Sub(previous.at) < t.repeatInterval {
		c.rtt = min(c.rtt, previous.rtt)
		t.contacts[id] = c
	}

	distant := false
	for _, c := range t.contacts {
		distant = distant || c.rtt > t.heartbeatInterval/4
	}

	t.distant.Store(distant && t.allowDistant) // allowDistant is Config.Distant
}

// overlapHeartbeats sends a heartbeat now, and another every Config.Beat until one of them completes. It returns the outcome of
// that heartbeat.
func (t *transport) overlapHeartbeats(id raft.ServerID, target raft.ServerAddress,
	request raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) error {
	type outcome struct {
		answer raft.AppendEntriesResponse
		err    error
	}

	outcomes := make(chan outcome, maxDistantHeartbeats) // buffered so that no sender blocks
	for sent := 1; ; sent++ {
		go func() { // ends with the transport's timeout
			var o outcome
			o.err = t.heartbeat(id, target, &request, &o.answer)
			outcomes <- o
		}()

		var next <-chan time.Time
		if sent < maxDistantHeartbeats {
			next = time.After(t.heartbeatInterval)
		}

		select {
		case o := <-outcomes:
			*answer = o.answer
			return o.err
		case <-next:
		}
	}
}

// awaitCapacity blocks after a request was sent, until all earlier requests are answered. This way a slow follower gets many
// entries at once. A leader with distant followers does not wait after a small request. It does wait after a large one, because
// several large requests would exceed their deadlines on a slow link.
func (p *pipeline) awaitCapacity(sent *raft.AppendEntriesRequest) {
	size := 0
	for _, entry := range sent.Entries {
		size += len(entry.Data)
	}

	if size < writeChunkSize && p.transport.distant.Load() {
		return
	}

	for p.unanswered.Load() > 1 { // 1 is the request just sent
		select {
		case <-p.answered:
		case <-p.closed:
			return
		}
	}
}
