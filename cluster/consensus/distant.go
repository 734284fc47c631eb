package consensus

import (
	"time"

	"github.com/hashicorp/raft"
)

// A leader usually waits for one answer before it sends more. Between regions that takes too long. So with Config.Distant,
// while a follower is distant, the leader overlaps three things:
//
//   - Heartbeats. TCP repeats a lost packet after a round trip and 200 ms. With the wait for the last answer that is more than
//     Config.Heartbeat, so one lost packet would look like a death. A heartbeat leaves at each Config.Beat, on another connection
//     if the last is not answered yet.
//   - Batches. Otherwise an entry would wait for the round trip of the batch before it, and then for its own.
//   - The requests that carry the batches and their commits.

const (
	// distantHeartbeats is how many heartbeats overlap at most, and how many idle connections to a peer are kept for them.
	distantHeartbeats = 3
	// distantBatches is how many batches are in flight at most.
	distantBatches = 8
	// distantRequests is how many requests to one follower are unanswered at most. Each batch has up to three.
	distantRequests = 3 * distantBatches
	// distantCheckFactor is the factor by which an idle leader waits longer for the heartbeats that confirm it. Otherwise a read
	// would give up on them within a round trip, and then wait for an entry.
	distantCheckFactor = 3
	// distantElection is the default of Config.Election. A candidate has to connect before it asks for votes, which together
	// takes five round trips with TLS.
	distantElection = time.Second
)

// noteDistance recomputes t.distant after a peer's answer to a heartbeat. A contact has the time of that answer (at) and its
// round trip (took). The peer's shortest round trip is kept, because a busy machine makes single answers slow. After a
// silence of t.repeat, 2.5 times Config.Heartbeat, it is forgotten: the peer may have moved. The caller holds t.mu, and has
// just replaced the peer's contact; before is the old one.
func (t *transport) noteDistance(id raft.ServerID, before contact) {
	if c, ok := t.contacts[id]; ok && c.at.Sub(before.at) < t.repeat {
		c.took = min(c.took, before.took)
		t.contacts[id] = c
	}

	distant := false
	for _, c := range t.contacts {
		distant = distant || c.took > t.beat/4
	}

	t.distant.Store(distant && t.mayBeFar) // mayBeFar is Config.Distant
}

// overlapHeartbeats sends a heartbeat now, and at each beat until one has ended. It returns the outcome of that one.
func (t *transport) overlapHeartbeats(id raft.ServerID, target raft.ServerAddress,
	request raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) error {
	type outcome struct {
		answer raft.AppendEntriesResponse
		err    error
	}

	outcomes := make(chan outcome, distantHeartbeats) // one for each: nobody waits to send
	for sent := 1; ; sent++ {
		go func() { // ends with the transport's timeout
			var o outcome
			o.err = t.heartbeat(id, target, &request, &o.answer)
			outcomes <- o
		}()

		var next <-chan time.Time
		if sent < distantHeartbeats {
			next = time.After(t.beat)
		}

		select {
		case o := <-outcomes:
			*answer = o.answer
			return o.err
		case <-next:
		}
	}
}

// awaitRoom blocks after a request was sent, until all earlier requests are answered. So a slow follower gets many entries
// at once. A leader with distant followers does not wait after a small request. It does after a large one, because several
// of those would outlast their deadlines on a slow link.
func (p *pipeline) awaitRoom(sent *raft.AppendEntriesRequest) {
	size := 0
	for _, entry := range sent.Entries {
		size += len(entry.Data)
	}

	if size < piece && p.of.distant.Load() {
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
