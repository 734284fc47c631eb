package consensus

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"
)

// Network is an in-memory network for tests. It connects the groups of one process, and can inject partitions. The zero value is
// ready for use. Any string is a valid address.
//
// A partitioned address is unreachable at once, and its open connections are closed, as by a TCP reset. An address without a
// group refuses connections, as a closed port does.
type Network struct {
	mu         sync.Mutex
	nodes      map[endpoint]*memoryListener
	partitions map[[2]string]bool
	blocked    map[[2]string]bool // by the dialling address and the dialled one
	openConns  map[*memoryConn]struct{}
	paused     map[string]bool
	delay      func(from, to string) time.Duration // see Delay
}

// endpoint is a group at an address.
type endpoint struct {
	addr  string
	group byte
}

var errUnreachable = errors.New("unreachable")

// Cut partitions two addresses from each other and closes the connections between them, until Heal or Mend is called.
func (n *Network) Cut(a, b string) {
	n.mu.Lock()
	if n.partitions == nil {
		n.partitions = map[[2]string]bool{}
	}
	n.partitions[unorderedPair(a, b)] = true
	n.mu.Unlock()

	n.closeMatching(func(l *memoryConn) bool { return unorderedPair(l.from, l.to) == unorderedPair(a, b) })
}

// Mend repairs the partition that one Cut created.
func (n *Network) Mend(a, b string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.partitions, unorderedPair(a, b))
}

// Block sets whether the connections that from opens to to are refused. Connections that are opened the other way round still
// work in both directions, as behind a firewall.
func (n *Network) Block(from, to string, blocked bool) {
	n.mu.Lock()
	if n.blocked == nil {
		n.blocked = map[[2]string]bool{}
	}
	n.blocked[[2]string{from, to}] = blocked
	n.mu.Unlock()

	n.closeMatching(func(l *memoryConn) bool { return blocked && l.from == from && l.to == to })
}

// Isolate partitions an address from every other one that is connected now.
func (n *Network) Isolate(addr string) {
	for _, other := range n.others(addr) {
		n.Cut(addr, other)
	}
}

// Heal undoes every Cut that names the address.
func (n *Network) Heal(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()

	for p := range n.partitions {
		if p[0] == addr || p[1] == addr {
			delete(n.partitions, p)
		}
	}
}

// Pause makes an address unreachable until Resume, independently of any Cut.
func (n *Network) Pause(addr string) {
	n.mu.Lock()
	if n.paused == nil {
		n.paused = map[string]bool{}
	}
	n.paused[addr] = true
	n.mu.Unlock()

	n.closeMatching(func(l *memoryConn) bool { return l.from == addr || l.to == addr })
}

// Resume undoes Pause.
func (n *Network) Resume(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.paused, addr)
}

// Kill removes an address and closes its connections, as a crash of its process would. The group at that address must still be
// closed, and a new group may then listen there.
func (n *Network) Kill(addr string) {
	n.mu.Lock()
	var dead []*memoryListener
	for key, l := range n.nodes {
		if key.addr == addr {
			dead = append(dead, l)
			delete(n.nodes, key)
		}
	}
	n.mu.Unlock()

	for _, l := range dead {
		l.stop()
	}

	n.closeMatching(func(l *memoryConn) bool { return l.from == addr || l.to == addr })
}

func (n *Network) others(addr string) []string {
	n.mu.Lock()
	defer n.mu.Unlock()

	var out []string
	for key := range n.nodes {
		if key.addr != addr {
			out = append(out, key.addr)
		}
	}

	return out
}

func (n *Network) closeMatching(matches func(*memoryConn) bool) {
	n.mu.Lock()
	var matched []*memoryConn
	for l := range n.openConns {
		if matches(l) {
			matched = append(matched, l)
		}
	}
	n.mu.Unlock()

	for _, l := range matched {
		_ = l.Close()
	}
}

func unorderedPair(a, b string) [2]string {
	if a > b {
		a, b = b, a
	}
	return [2]string{a, b}
}

func (n *Network) listen(addr string, group byte) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.nodes == nil {
		n.nodes = map[endpoint]*memoryListener{}
	}

	key := endpoint{addr, group}
	if n.nodes[key] != nil {
		return nil, fmt.Errorf("consensus: %s is in use on this network", addr)
	}

	l := &memoryListener{net: n, at: key, conns: make(chan net.Conn), closed: make(chan struct{})}
	n.nodes[key] = l
	return l, nil
}

func (n *Network) dial(from, to string, group byte) (net.Conn, error) {
	n.mu.Lock()
	l := n.nodes[endpoint{to, group}]
	reachable := n.nodes[endpoint{from, group}] != nil && !n.partitions[unorderedPair(from, to)] && !n.paused[from] && !n.paused[to]
	if !reachable || n.blocked[[2]string{from, to}] {
		n.mu.Unlock()
		return nil, fmt.Errorf("%s from %s: %w", to, from, errUnreachable)
	}

	if l == nil {
		n.mu.Unlock()
		return nil, fmt.Errorf("%s from %s: %w", to, from, syscall.ECONNREFUSED)
	}

	near, far := n.pipe(from, to)
	out := &memoryConn{Conn: near, net: n, from: from, to: to}
	in := &memoryConn{Conn: far, net: n, from: from, to: to}

	if n.openConns == nil {
		n.openConns = map[*memoryConn]struct{}{}
	}

	n.openConns[out], n.openConns[in] = struct{}{}, struct{}{}
	n.mu.Unlock()

	select {
	case l.conns <- in:
		return out, nil
	case <-l.closed:
		_ = out.Close()
		_ = in.Close()
		return nil, fmt.Errorf("%s from %s: %w", to, from, errUnreachable)
	}
}

// memoryConn is one end of a connection.
type memoryConn struct {
	net.Conn
	net      *Network
	from, to string
}

func (l *memoryConn) Close() error {
	l.net.mu.Lock()
	delete(l.net.openConns, l)
	l.net.mu.Unlock()
	return l.Conn.Close()
}

type memoryListener struct {
	net    *Network
	at     endpoint
	conns  chan net.Conn // unbuffered: a dial waits for an accept
	closed chan struct{}
	once   sync.Once
}

func (l *memoryListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *memoryListener) stop() { l.once.Do(func() { close(l.closed) }) }

func (l *memoryListener) Close() error {
	l.net.mu.Lock()
	if l.net.nodes[l.at] == l {
		delete(l.net.nodes, l.at)
	}
	l.net.mu.Unlock()

	l.stop()
	return nil
}

func (l *memoryListener) Addr() net.Addr { return address(l.at.addr) }
