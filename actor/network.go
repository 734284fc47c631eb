package actor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// The transport in memory. Start joins a node to the Network in its Config, and the node then sends through memory.send.
// There are no connections: memory.meet stands in for the handshake. A message goes straight to Node.receive, unless a test
// has cut, dropped, delayed or paused its direction.

// Network joins nodes of one process in memory, for tests. What is sent is
// copied through its encoding, so that nodes share no memory. Without delays a
// message is taken in on the sender's goroutine. The zero value is ready.
type Network struct {
	mu          sync.RWMutex
	nodes       map[string]any // see nodeAt
	names       int
	cut         map[direction]bool
	rules       map[direction]rule
	tamper      func(from, to string, s Service) (drop bool, delay time.Duration)
	delayQueues map[route]*delayQueue
	owners      map[string]string        // principals by address: see Certify
	paused      map[string]chan struct{} // by address; closed by Resume
}

// direction is from one address to another.
type direction struct{ from, to string }

// route is one channel of a direction: each has its own order.
type route struct {
	direction
	channel Channel
}

type rule struct {
	drop  bool
	delay time.Duration
}

// delayQueue holds the delayed messages of a route, in order.
type delayQueue struct {
	mu      sync.Mutex
	waiting []delayed
	running bool
}

type delayed struct {
	due  time.Time
	from any // a *Node: see nodeAt
	env  []byte
}

var errUnreachable = errors.New("no node at this address")

// join sets n's address and transport before anybody can find it.
func (n *Node) join(w *Network) error {
	w.mu.Lock()
	defer w.mu.Unlock()

	addr := n.cfg.Advertise
	if addr == "" {
		addr = n.cfg.Addr
	}

	if addr == "" {
		w.names++
		addr = fmt.Sprintf("memory-%d", w.names)
	}

	if w.nodes == nil {
		w.nodes = map[string]any{}
	}

	if w.nodes[addr] != nil {
		return &PortInUse{Addr: addr, Cause: errors.New("another node of this network has it")}
	}

	n.addr = addr
	n.transport = &memory{network: w, node: n}
	w.nodes[addr] = n

	return nil
}

// Certify gives whoever is at addr a principal, as a certificate would.
func (w *Network) Certify(addr, principal string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.owners == nil {
		w.owners = map[string]string{}
	}

	w.owners[addr] = principal
}

// Cut loses everything between a and b, in both directions and without a word,
// as a broken cable does.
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

// Reset breaks the connection from one address to another, and the caller notices: its requests in flight are unknown.
// The next one connects anew.
func (w *Network) Reset(from, to string) {
	if n := nodeAt(w, from); n != nil {
		n.Fail(to)
	}
}

// Drop loses everything from one address to another, or stops doing so.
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

// held returns what the messages of a direction wait for; nil if neither end is paused.
func (w *Network) held(d direction) <-chan struct{} {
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

// Tamper sets a function that is asked about each message, replies and
// cancellations included; nil removes it. It must not call the network.
func (w *Network) Tamper(f func(from, to string, s Service) (drop bool, delay time.Duration)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tamper = f
}

// Kill ends the node at addr as SIGKILL does: requests in flight to it are
// unknown at once at their callers, its own end likewise, and what it serves is
// cancelled without an answer. Its address is free afterwards.
func (w *Network) Kill(addr string) {
	n := nodeAt(w, addr)
	if n == nil {
		return
	}

	ended, cancel := context.WithCancel(context.Background())
	cancel()
	n.left.Store(true) // nothing leaves it from here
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
		if m, ok := o.transport.(*memory); ok {
			m.met.Delete(n)
		}

		p := o.peer(n.addr)
		p.silo.Store(false)

		for ch := range channels {
			p.on[ch].incarnation.Store(0)
			o.callerLost(n.addr, ch)
		}
	}
}

// memory is a node's end of a Network.
type memory struct {
	network *Network
	node    *Node
	met     sync.Map // *Node → *identity: those that have shaken hands with this one
}

// meet has two nodes introduce themselves, as a handshake does.
func (m *memory) meet(other *Node) (*identity, error) {
	if who, ok := m.met.Load(other); ok {
		return who.(*identity), nil
	}

	a, b := m.node.guard, other.guard
	ours, theirs := a.introduction(), b.introduction()
	who := &identity{silo: other.cfg.Silo, cluster: theirs.Cluster, store: theirs.Store}

	if differ(ours.Cluster, theirs.Cluster) {
		return nil, otherCluster(other.addr, theirs.Cluster, ours.Cluster)
	}

	if a.self != nil && b.self != nil {
		if why, err := b.self.Meet(ours); err != nil {
			return nil, &Foreign{Addr: other.addr, Reason: "it does not speak with this silo", Cause: a.self.Refused(why)}
		}
		if _, err := a.self.Meet(theirs); err != nil {
			return nil, &Foreign{Addr: other.addr, Reason: "it is not to be spoken with", Cause: err}
		}
	}

	m.node.peer(other.addr).cluster.Store(&who.cluster)

	// Guard.self is a silo's Config.Identity, and is nil for a client.
	if theirs.Cluster != "" && (ours.Cluster != "" || a.self == nil) || b.self == nil {
		m.met.Store(other, who) // not kept while one of the two has yet to join a cluster
		if other.left.Load() {  // it has left meanwhile, and Node.leave may have missed this entry
			m.met.Delete(other)
		}
	}

	return who, nil
}

func (m *memory) send(o outgoing) error {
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
	case !member || m.node.left.Load():
		return errors.New("this node has left the network")
	// Across a cut, the sender learns nothing: not that nobody is there, nor who.
	case target == nil && !lost:
		return errUnreachable
	case target != nil && target != m.node && !lost:
		who, err := m.meet(target)
		if err == nil {
			err = o.wrong(o.to, who)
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
	w.delayQueue(route{l, ch}).push(w, route{l, ch}, delayed{time.Now().Add(r.delay), m.node, encoded}, r.delay > 0 || w.held(l) != nil)
	if o.call != nil && nodeAt(w, l.to) != target {
		// It left between our look and our push, perhaps before this call
		// could be seen to have begun.
		m.node.calls.fail(l.to, ch, "the peer is gone", true)
	}

	return nil
}

// nodeAt returns the node at an address, or nil. No field or method that Network leads to names a Node. The Configs of silos
// and clients have a Network, so each package that uses them would compile the generic code of nodes again.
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

// push delivers at once, or behind what waits.
func (q *delayQueue) push(w *Network, l route, d delayed, wait bool) {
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

// run delivers what waits, each when it is due, and ends when nothing does.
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

		for resumed := w.held(l.direction); resumed != nil; resumed = w.held(l.direction) {
			<-resumed
		}

		w.deliver(l, next)
	}
}

// deliver hands a message to whoever has the address now. A cut made since it
// was sent still loses it, and so does its sender's end.
func (w *Network) deliver(l route, d delayed) {
	w.mu.RLock()
	target, _ := w.nodes[l.to].(*Node)
	lost := w.cut[l.direction] || w.nodes[l.from] != d.from
	principal := w.owners[l.from]
	w.mu.RUnlock()

	if target == nil || lost {
		return
	}

	a := new(arrival)
	if err := decodeEnvelope(&a.env, d.env, ""); err != nil {
		target.garbage("an envelope that does not decode", nil)
		return
	}

	from := d.from.(*Node)
	target.receive(a, origin{identity: identity{silo: from.cfg.Silo, principal: principal, store: from.store}, channel: l.channel})
}

func (m *memory) reset(string, Channel) {}

// release has nothing to wait for: close has taken the node off the network.
func (m *memory) release(context.Context) {}

// flush waits for what is delayed.
func (m *memory) flush(ctx context.Context) {
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()

	for m.network.delays(m.node.addr) {
		select {
		case <-poll.C:
		case <-ctx.Done():
			return
		}
	}
}

// delays reports whether anything sent from addr is on its way.
func (w *Network) delays(addr string) bool {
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

func (m *memory) close() { m.node.leave(m.network) }
