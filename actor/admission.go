package actor

import (
	"fmt"
	"sync"
)

// This file has two limits on the resources that other nodes can make this node hold. admissionControl counts the admitted
// requests from Node.admit until their handlers return, and Stop waits for it to reach zero. bulkByteCounter counts the Bulk
// transfers that are still being received (incoming.go). Neither blocks: anything over a limit is refused.

// admissionControl counts the requests being served, so that they can be bounded and waited for.
type admissionControl struct {
	mu       sync.Mutex
	requests [channels]int
	bytes    [channels]int
	total    int
	stopping bool
	idle     chan struct{} // closed when the node is stopping and total is 0
}

func (w *admissionControl) init() { w.idle = make(chan struct{}) }

// admissionRefusal is the reason why a request was not admitted. Its limit is 0 if the reason is not a limit.
type admissionRefusal struct {
	text  string
	limit int
}

// begin admits a request of size bytes from p, or returns the reason for refusing it.
func (w *admissionControl) begin(cfg *Config, p *peer, ch Channel, size int) *admissionRefusal {
	w.mu.Lock()
	defer w.mu.Unlock()

	switch {
	case w.stopping:
		return &admissionRefusal{text: "the node is stopping: ask another"}
	case w.requests[ch] >= cfg.InFlight:
		return &admissionRefusal{fmt.Sprintf("requests being served on %v", ch), cfg.InFlight}
	case w.bytes[ch]+size > cfg.servedBytes(ch):
		return &admissionRefusal{fmt.Sprintf("bytes of the requests being served on %v", ch), cfg.servedBytes(ch)}
	case p.perChannel[ch].serving.Load() >= int64(cfg.PeerServing):
		return &admissionRefusal{fmt.Sprintf("requests of one peer being served on %v", ch), cfg.PeerServing}
	}

	p.perChannel[ch].serving.Add(1)
	w.requests[ch]++
	w.bytes[ch] += size
	w.total++

	return nil
}

func (w *admissionControl) end(p *peer, ch Channel, size int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	p.perChannel[ch].serving.Add(-1)
	w.requests[ch]--
	w.bytes[ch] -= size
	w.total--
	if w.stopping && w.total == 0 {
		close(w.idle)
	}
}

// stop makes begin refuse all requests. It returns false if it was called before.
func (w *admissionControl) stop() bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.stopping {
		return false
	}

	w.stopping = true
	if w.total == 0 {
		close(w.idle)
	}

	return true
}

// bulkByteCounter counts the payloads arriving on the bulk channel: memory is reserved for each whole payload before its first
// byte.
type bulkByteCounter struct {
	mu      sync.Mutex
	bytes   uint64
	clients uint64 // the bytes of all clients together
	peers   map[string]uint64
}

// reserve reserves capacity for the payload of a transfer that begins with env. If there is not enough capacity, it returns
// false, and refuses the request, fails the call that waits for the reply, or drops the notification.
func (n *Node) reserve(env *Envelope, from origin, size uint64) bool {
	limit := uint64(n.cfg.BulkLimit)
	if size > limit {
		switch env.Kind {
		case Kind_KIND_REQUEST:
			n.answer(env, &Envelope{Status: Status_STATUS_REQUEST_TOO_LARGE, Size: size, Limit: limit})
		case Kind_KIND_REPLY:
			n.failReply(env, from, &TooLarge{Size: int(min(size, 1<<62)), Limit: n.cfg.BulkLimit, Reply: true})
		default:
			n.countDropped("a notification over the limit", env)
		}

		return false
	}

	a := &n.bulkReservations
	capacity := uint64(n.cfg.BulkBytes)
	a.mu.Lock()

	// sharedFull means that the capacity of the node, or of all clients, is used up. peerFull means that this peer's share is
	// used up. One peer gets half of the capacity, and so do all clients together, so that they cannot lock silos out. Their
	// first payload may exceed that half.
	sharedFull := a.bytes+size > capacity || !from.silo && a.clients > 0 && a.clients+size > capacity/2
	peerFull := a.peers[env.Sender] > 0 && a.peers[env.Sender]+size > capacity/2
	if !sharedFull && !peerFull {
		if a.peers == nil {
			a.peers = map[string]uint64{}
		}

		a.bytes += size
		a.peers[env.Sender] += size
		if !from.silo {
			a.clients += size
		}
	}
	a.mu.Unlock()

	if !sharedFull && !peerFull {
		return true
	}

	reached := &LimitReached{What: "bytes arriving on bulk at " + n.addr, Limit: n.cfg.BulkBytes}
	if !sharedFull {
		reached = &LimitReached{What: "bytes of one peer arriving on bulk at " + n.addr, Limit: n.cfg.BulkBytes / 2}
	}

	switch env.Kind {
	case Kind_KIND_REQUEST:
		n.answer(env, &Envelope{Status: Status_STATUS_NOT_EXECUTED, Text: reached.What, Limit: uint64(reached.Limit)})
	case Kind_KIND_REPLY:
		n.failReply(env, from, &replyLost{reached})
	default:
		n.countDropped("a notification: "+reached.What, env)
	}

	return false
}

func (n *Node) unreserve(sender string, from origin, size uint64) {
	a := &n.bulkReservations
	a.mu.Lock()
	defer a.mu.Unlock()

	a.bytes -= size
	if !from.silo {
		a.clients -= size
	}

	a.peers[sender] -= size
	if a.peers[sender] == 0 {
		delete(a.peers, sender)
	}
}

// failReply fails the call that the reply env answers, because the reply's payload cannot be received.
func (n *Node) failReply(env *Envelope, from origin, cause error) {
	if c := n.takeAnswered(env, from); c != nil {
		if lost, ok := cause.(*replyLost); ok {
			cause = c.error(ErrUnknown, "the handler ran, and there is no capacity for its answer: "+lost.cause.Error(), nil)
		}
		c.answer <- answer{err: cause}
	}
}

// replyLost is the reason why a reply cannot be received.
type replyLost struct{ cause *LimitReached }

func (e *replyLost) Error() string { return e.cause.Error() }
