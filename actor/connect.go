package actor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/dial"
)

// How a link, the send queue for one address and channel (link.go), gets its connection.
//
// An attempt may take many seconds, because a name server is slow or the peer is busy. Requests do not wait that long: they fail
// after Config.DialTimeout, so a dead peer is noticed quickly. The attempt continues, and a retry finds the connection open. Replies
// wait for the whole attempt. Dropping a reply would close the peer's connection too, and both ends would have to start again.

// Dialer returns the dialer of this node's TCP connections. Other connections of the process may share its cached state.
func (n *Node) Dialer() *dial.Dialer { return &n.dialer }

// Resolve waits until the names in addrs have been looked up, or ctx ends. It returns quickly for names that were resolved
// before. Call it before requests that are not retried, so that a slow name server does not use up their time.
func (n *Node) Resolve(ctx context.Context, addrs ...string) {
	if n.cfg.Network != nil {
		return
	}

	var lookups sync.WaitGroup
	for _, addr := range addrs {
		lookups.Go(func() { _, _ = n.dialer.Lookup(ctx, addr) }) // the request reports the error
	}
	lookups.Wait()
}

// The steps of an attempt, as the error of a request that timed out during that step describes them.
const (
	stepLookup    = "the name server has not answered"
	stepConnect   = "it does not accept connections"
	stepHandshake = "it accepts connections but does not answer; if this is the Raft port of a silo, use the one before it"
)

// dialAttempt opens one connection.
type dialAttempt struct {
	node    *Node
	channel Channel
	step    atomic.Value // one of the step constants

	// The result, which is set when run returns.
	conn   net.Conn
	peerID identity
	err    error
}

// connect makes one connection attempt, on the link's goroutine. While the attempt runs, it fails the queued requests every
// DialTimeout.
func (l *link) connect() (*watchedConn, identity, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	a := &dialAttempt{node: l.tcp.node, channel: l.channel}
	a.step.Store(stepLookup)

	done := make(chan struct{})
	go func() {
		defer close(done)
		a.run(ctx, l.addr)
	}()

	timeout := l.tcp.node.cfg.DialTimeout
	overdue := time.NewTicker(timeout)
	defer overdue.Stop()

	for {
		select {
		case <-overdue.C:
			l.refuseAllButReplies(fmt.Errorf("no connection to %s within %v: %s: %w", l.addr, timeout, a.step.Load(), os.ErrDeadlineExceeded))
			continue
		case <-l.tcp.acceptDone: // this node has stopped
			cancel()
			<-done
		case <-done:
		}

		if a.err != nil {
			return nil, identity{}, a.err
		}
		return &watchedConn{Conn: a.conn, done: make(chan struct{})}, a.peerID, nil
	}
}

// refuseAllButReplies fails the queued requests, and drops the queued notifications.
func (l *link) refuseAllButReplies(cause error) {
	var refused []outgoing

	l.mu.Lock()
	for _, o := range l.takeWaiting() {
		if o.env.Kind != Kind_KIND_REPLY {
			refused = append(refused, o)
			continue
		}
		l.waiting = append(l.waiting, o)
		l.bytes += o.queuedBytes()
	}
	l.mu.Unlock()

	l.refuse(refused, cause)
}

// run connects to addr. If the silo there redirects to another address, run follows that redirect once.
func (a *dialAttempt) run(ctx context.Context, addr string) {
	a.conn, a.peerID, a.err = a.open(ctx, addr)

	if redirect, ok := errors.AsType[*redirectError](a.err); ok && redirect.addr != addr {
		a.conn, a.peerID, a.err = a.open(ctx, redirect.addr)
	}
}

// open looks addr up, connects, and performs the handshake.
func (a *dialAttempt) open(ctx context.Context, addr string) (net.Conn, identity, error) {
	n := a.node

	a.step.Store(stepLookup)
	target, err := n.dialer.Lookup(ctx, addr)
	if err != nil {
		return nil, identity{}, err
	}

	// This timeout does not grow. The kernel retransmits its connection request at increasing intervals, so with a longer timeout
	// a repaired route would be noticed late.
	timeout := 2 * n.cfg.DialTimeout

	a.step.Store(stepConnect)
	raw, err := target.Connect(ctx, timeout)
	if err != nil {
		return nil, identity{}, err
	}

	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	defer stop()

	a.step.Store(stepHandshake)
	deadline := time.Now().Add(n.dialer.HandshakeTimeout(addr, timeout))

	// The Guard performs the handshake (handshake.go). The legacy handshake is that of release 0.1.
	conn, peerID, err := n.guard.dial(raw, byte(a.channel), destination{addr: addr, legacy: n.usedLegacyHandshake(addr)}, deadline)
	if err == nil {
		n.dialer.HandshakeSucceeded(addr)
		return conn, peerID, nil
	}

	_ = raw.Close()
	if !time.Now().Before(deadline) {
		n.dialer.HandshakeTimedOut(addr)
	}

	// The cached IP address of the name may now belong to another silo. A connection to that silo's redirect address would stay
	// open, so follow the redirect only if the lookup is current.
	if _, isRedirect := errors.AsType[*redirectError](err); isRedirect {
		a.step.Store(stepLookup)
		if !target.IsCurrent(ctx, raw.RemoteAddr()) {
			return nil, identity{}, fmt.Errorf("%s: the name server has not confirmed the last known address %v", addr, raw.RemoteAddr())
		}
	}

	return nil, identity{}, err
}
