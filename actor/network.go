package actor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// The in-memory transport. Start joins a node to the Network in its Config, and the node then sends through memoryTransport.send.
// There are no connections: memoryTransport.handshake stands in for the handshake. A message goes straight to Node.receive,
// unless a test has cut, dropped, delayed or paused its direction.

// Network connects nodes within one process, in memory, for tests. Messages are copied by encoding and decoding them, so that
// nodes share no memory. Unless it is delayed, a message is received on the sender's goroutine. The zero value is ready to use.
type Network struct {
	mu          sync.RWMutex
	nodes       map[string]any // see nodeAt
	lastName    int
	cut         map[direction]bool
	rules       map[direction]rule
	tamper      func(from, to string, s Service) (drop bool, delay time.Duration)
	delayQueues map[route]*delayQueue
	principals  map[string]string        // the names that certificates would have, by address: see Certify
	paused      map[string]chan struct{} // by address; closed by Resume
}

// direction is an ordered pair of addresses: a sender and a receiver.
type direction struct{ from, to string }

// route is one channel of a direction. Messages are ordered per route.
type route struct {
	direction
	channel Channel
}

// rule holds the faults that a test has set for one direction.
type rule struct {
	drop  bool
	delay time.Duration
}

// delayQueue holds the delayed messages of a route, in order.
type delayQueue struct {
	mu      sync.Mutex
	waiting []delayedMessage
	running bool
}

type delayedMessage struct {
	due  time.Time
	from any // a *Node: see nodeAt
	env  []byte
}

var errUnreachable = errors.New("no node at this address")

// join sets n's address and transport before other nodes can find it.
func (n *Node) join(w *Network) error {
	w.mu.Lock()
	defer w.mu.Unlock()

	addr := n.cfg.Advertise
	if addr == "" {
		addr = n.cfg.Addr
	}

	if addr == "" {
		w.lastName++
		addr = fmt.Sprintf("memory-%d", w.lastName)
	}

	if w.nodes == nil {
		w.nodes = map[string]any{}
	}

	if w.nodes[addr] != nil {
		return &PortInUse{Addr: addr, Cause: errors.New("another node of this network has it")}
	}

	n.addr = addr
	n.transport = &memoryTransport{network: w, node: n}
	w.nodes[addr] = n

	return nil
}

// Certify gives the node at addr a principal, as a certificate would.
func (w *Network) Certify(addr, principal string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.principals == nil {
		w.principals = map[string]string{}
	}

	w.principals[addr] = principal
}

// Cut silently drops all messages between a and b, in both directions, like a broken cable.
func (w *Network) Cut(a, b string) { w.setCut(a, b, true) }

// Heal undoes Cut.
func (w *Network) Heal(a, b string) { w.setCut(a, b, false) }

func (w *Network) setCut(a, b string, cut bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.cut == nil {
		w.cut = map[direction]bool{}
	}

	w.cut[direction{a, b}], w.cut[direction{b, a}] = cut, cut
}

// Reset breaks the connection from one address to another, and the caller notices: its requests in flight fail with [ErrUnknown].
// Its next request reconnects.
func (w *Network) Reset(from, to string) {
	if n := nodeAt(w, from); n != nil {
		n.Fail(to)
	}
}

// Drop starts or stops dropping all messages from one address to another.
func (w *Network) Drop(from, to string, drop bool) {
	w.setRule(from, to, func(r *rule) { r.drop = drop })
}

// Delay holds each message from one address to another for d, in order.
func (w *Network) Delay(from, to string, d time.Duration) {
	w.setRule(from, to, func(r *rule) { r.delay = d })
}

// Pause holds all messages from and to an address, in order, until Resume.
func (w *Network) Pause(addr string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.paused == nil {
		w.paused = map[string]chan struct{}{}
	}
	if w.paused[addr] == nil {
		w.paused[addr] = make(chan struct{})
	}
}

// Resume undoes Pause.
func (w *Network) Resume(addr string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if resumed := w.paused[addr]; resumed != nil {
		close(resumed)
		delete(w.paused, addr)
	}
}

// pausedUntil returns the channel that messages in direction d must wait on, or nil if neither end is paused.
func (w *Network) pausedUntil(d direction) <-chan struct{} {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return cmp.Or(w.paused[d.from], w.paused[d.to])
}

func (w *Network) setRule(from, to string, set func(*rule)) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.rules == nil {
		w.rules = map[direction]rule{}
	}

	r := w.rules[direction{from, to}]
	set(&r)
	w.rules[direction{from, to}] = r
}

// Tamper sets a function that is called for each message, replies and cancellations included; nil removes it. It must not call
// the network.
func (w *Network) Tamper(f func(from, to string, s Service) (drop bool, delay time.Duration)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tamper = f
}

// Kill ends the node at addr as SIGKILL does. Requests in flight to it and from it fail at once with [ErrUnknown], and the
// requests that it is serving are cancelled without a reply. Its address is free afterwards.
func (w *Network) Kill(addr string) {
	n := nodeAt(w, addr)
	if n == nil {
		return
	}

	ended, cancel := context.WithCancel(context.Background())
	cancel()
	n.stopped.Store(true) // from here on, the node sends nothing
	_ = n.Stop(ended)
}

// leave takes n off the network. The other nodes act as if their connections from n were lost.
func (n *Node) leave(w *Network) {
	w.mu.Lock()
	if w.nodes[n.addr] != n {
		w.mu.Unlock()
		return
	}
	delete(w.nodes, n.addr)
	var others []*Node
	for _, o := range w.nodes {
		others = append(others, o.(*Node))
	}
	w.mu.Unlock()

	for _, o := range others {
		if m, ok := o.transport.(*memoryTransport); ok {
			m.identities.Delete(n)
		}

		p := o.peer(n.addr)
		p.silo.Store(false)

		for ch := range channels {
			p.perChannel[ch].incarnation.Store(0)
			o.callerLost(n.addr, ch)
		}
	}
}

// memoryTransport is a node's end of a Network.
type memoryTransport struct {
	network    *Network
	node       *Node
	identities sync.Map // *Node → *identity: the nodes that have completed a handshake with this node
}

// handshake simulates a handshake: this node and other exchange and check their introductions, which have their cluster and store ids.
func (m *memoryTransport) handshake(other *Node) (*identity, error) {
	if peerID, ok := m.identities.Load(other); ok {
		return peerID.(*identity), nil
	}

	a, b := m.node.guard, other.guard
	ours, theirs := a.introduction(), b.introduction()
	peerID := &identity{silo: other.cfg.Silo, cluster: theirs.Cluster, store: theirs.Store}

	if differ(ours.Cluster, theirs.Cluster) {
		return nil, otherCluster(other.addr, theirs.Cluster, ours.Cluster)
	}

	// Guard.self is a silo's Config.Identity, and is nil for a client. Meet validates the other silo's introduction, and Refused
	// converts the other silo's rejection to an error.
	if a.self != nil && b.self != nil {
		if refusal, err := b.self.Meet(ours); err != nil {
			return nil, &Foreign{Addr: other.addr, Reason: "it refuses a connection with this silo", Cause: a.self.Refused(refusal)}
		}
		if _, err := a.self.Meet(theirs); err != nil {
			return nil, &Foreign{Addr: other.addr, Reason: "this silo refuses a connection with it", Cause: err}
		}
	}

	m.node.peer(other.addr).cluster.Store(&peerID.cluster)

	if theirs.Cluster != "" && (ours.Cluster != "" || a.self == nil) || b.self == nil {
		m.identities.Store(other, peerID) // not cached while either node has yet to join a cluster
		if other.stopped.Load() {         // it has left meanwhile, and Node.leave may have missed this entry
			m.identities.Delete(other)
		}
	}

	return peerID, nil
}

func (m *memoryTransport) send(o outgoing) error {
	w := m.network
	l := direction{m.node.addr, o.to}
	w.mu.RLock()
	member := w.nodes[l.from] == m.node
	target, _ := w.nodes[l.to].(*Node)
	lost := w.cut[l]
	r := w.rules[l]
	tamper := w.tamper
	w.mu.RUnlock()

	switch {
	case !member || m.node.stopped.Load():
		return errors.New("this node has left the network")
	// Across a cut, the sender cannot learn whether a node is at the address, or which one.
	case target == nil && !lost:
		return errUnreachable
	case target != nil && target != m.node && !lost:
		peerID, err := m.handshake(target)
		if err == nil {
			err = o.checkDestination(o.to, peerID)
		}

		if err != nil {
			return err
		}
	}

	if tamper != nil {
		drop, delay := tamper(l.from, l.to, Service(o.env.Service))
		r.drop = r.drop || drop
		r.delay = max(r.delay, delay)
	}

	encoded := putEnvelope(nil, o.env)
	o.begin()
	o.sent()

	if lost || r.drop {
		return nil
	}

	ch := o.channel()
	w.delayQueue(route{l, ch}).push(w, route{l, ch}, delayedMessage{time.Now().Add(r.delay), m.node, encoded}, r.delay > 0 || w.pausedUntil(l) != nil)
	if o.call != nil && nodeAt(w, l.to) != target {
		// The target left between the lookup and the push, perhaps before this call was marked as begun.
		m.node.calls.fail(l.to, ch, "the peer is gone", true)
	}

	return nil
}

// nodeAt returns the node at an address, or nil. No field or method that is reachable from Network mentions the type Node. The
// Configs of silos and clients contain a Network, so otherwise each package that uses them would compile the generic code of Node
// again.
func nodeAt(w *Network, addr string) *Node {
	w.mu.RLock()
	defer w.mu.RUnlock()
	n, _ := w.nodes[addr].(*Node)
	return n
}

func (w *Network) delayQueue(l route) *delayQueue {
	w.mu.RLock()
	q := w.delayQueues[l]
	w.mu.RUnlock()

	if q != nil {
		return q
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	if w.delayQueues == nil {
		w.delayQueues = map[route]*delayQueue{}
	}
	if w.delayQueues[l] == nil {
		w.delayQueues[l] = new(delayQueue)
	}

	return w.delayQueues[l]
}

// push delivers d at once, or queues it if wait is set or earlier messages are still queued.
func (q *delayQueue) push(w *Network, l route, d delayedMessage, wait bool) {
	q.mu.Lock()
	if !wait && !q.running {
		q.mu.Unlock()
		w.deliver(l, d)
		return
	}
	q.waiting = append(q.waiting, d)
	if !q.running {
		q.running = true
		go q.run(w, l)
	}
	q.mu.Unlock()
}

// run delivers each queued message when it is due, and returns when the queue is empty.
func (q *delayQueue) run(w *Network, l route) {
	for {
		q.mu.Lock()
		if len(q.waiting) == 0 {
			q.running = false
			q.mu.Unlock()
			return
		}
		next := q.waiting[0]
		q.waiting = q.waiting[1:]
		q.mu.Unlock()

		if wait := time.Until(next.due); wait > 0 {
			time.Sleep(wait)
		}

		for resumed := w.pausedUntil(l.direction); resumed != nil; resumed = w.pausedUntil(l.direction) {
			<-resumed
		}

		w.deliver(l, next)
	}
}

// deliver passes a message to the node that has the destination address now. The message is lost if the route was cut, or if its
// sender stopped, after it was sent.
func (w *Network) deliver(l route, d delayedMessage) {
	w.mu.RLock()
	target, _ := w.nodes[l.to].(*Node)
	lost := w.cut[l.direction] || w.nodes[l.from] != d.from
	principal := w.principals[l.from]
	w.mu.RUnlock()

	if target == nil || lost {
		return
	}

	a := new(incomingMessage)
	if err := decodeEnvelope(&a.env, d.env, ""); err != nil {
		target.countDropped("an envelope that does not decode", nil)
		return
	}

	from := d.from.(*Node)
	target.receive(a, origin{identity: identity{silo: from.cfg.Silo, principal: principal, store: from.store}, channel: l.channel})
}

func (m *memoryTransport) reset(string, Channel) {}

// release has nothing to wait for: close has taken the node off the network.
func (m *memoryTransport) release(context.Context) {}

// flush waits for the delayed messages.
func (m *memoryTransport) flush(ctx context.Context) {
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()

	for m.network.hasDelayed(m.node.addr) {
		select {
		case <-poll.C:
		case <-ctx.Done():
			return
		}
	}
}

// hasDelayed reports whether any message from addr is still queued.
func (w *Network) hasDelayed(addr string) bool {
	w.mu.RLock()
	defer w.mu.RUnlock()

	for l, q := range w.delayQueues {
		if l.from == addr {
			q.mu.Lock()
			running := q.running
			q.mu.Unlock()

			if running {
				return true
			}
		}
	}

	return false
}

func (m *memoryTransport) close() { m.node.leave(m.network) }
