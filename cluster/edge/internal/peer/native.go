//go:build !js

package peer

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
)

// This file establishes connections outside browsers. One goroutine accepts on Config.Listen, and one goroutine per address keeps
// dialling, with backoff. A dialler tries as a peer first, and as a friend if it is refused. Each new connection goes through
// Peers.handshake (handshake.go), and is then served on the same goroutine.
//
// A ticket is the credential from a silo with which the devices of one principal authenticate each other. A link is the entry of a
// connection in Peers.links.

const (
	maxHandshakes    = 32 // limit on concurrent incoming handshakes
	handshakeTimeout = 5 * time.Second

	minRedialDelay, maxRedialDelay = 50 * time.Millisecond, time.Second
	// selfRedialDelay is the delay before redialling an address that led to this node itself. Later it may lead to another node.
	selfRedialDelay = time.Minute
)

// transport is the native part of Peers.
type transport struct {
	listener net.Listener

	handshakesMu sync.Mutex
	handshakes   []net.Conn // incoming connections that are not authenticated yet, the oldest first
}

func checkPlatform(c Config) error {
	if c.WebRTC || len(c.ICEServers) > 0 {
		return &ConfigError{"WebRTC", "and ICEServers work only in browsers. Use Listen and Addrs here"}
	}

	for _, addr := range c.Addrs {
		if !isAddress(addr) {
			return &ConfigError{"Addrs", fmt.Sprintf("has %q. Write host:port", addr)}
		}
	}

	return nil
}

func isAddress(addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	return err == nil && host != "" && port != ""
}

func (p *Peers) start() (err error) {
	if p.config.Listen != "" {
		p.listener, err = net.Listen("tcp", p.config.Listen)
		if err != nil {
			return fmt.Errorf("peers: %w. Choose another address for Listen", err)
		}

		p.workers.Go(p.accept)
		p.workers.Go(func() {
			<-p.lifetime.Done()
			_ = p.listener.Close()
		})
	}

	for _, addr := range slices.Compact(slices.Sorted(slices.Values(p.config.Addrs))) {
		p.workers.Go(func() { p.keepDialling(p.lifetime, addr) })
	}

	return nil
}

// attach has nothing to do: native nodes need silos only for tickets.
func (p *Peers) attach(context.Context, *session.Session, <-chan struct{}) {}

// Addr returns the address at which the node listens. The address is empty if the node does not listen.
func (p *Peers) Addr() string {
	if p.listener == nil {
		return ""
	}
	return p.listener.Addr().String()
}

func (p *Peers) accept() {
	for {
		raw, err := p.listener.Accept()
		p.report("listener", err)
		if err != nil {
			if !backoff.Sleep(p.lifetime, maxRedialDelay) {
				return
			}
			continue
		}

		handshakeDone := p.beginHandshake(raw)
		p.workers.Go(func() {
			l, c, _, err := p.handshake(raw, roleListener)
			handshakeDone()
			if err == nil { // Only the dialler reports a failure. If the listener did, anybody could fill its log.
				defer p.release(l)
				p.serve(l, c)
			}
		})
	}
}

// beginHandshake tracks an incoming connection until done is called. At the limit it closes the oldest one, so that diallers that
// send nothing cannot lock others out.
func (p *Peers) beginHandshake(raw net.Conn) (done func()) {
	p.handshakesMu.Lock()
	defer p.handshakesMu.Unlock()

	if len(p.handshakes) == maxHandshakes {
		_ = p.handshakes[0].Close()
		p.handshakes = slices.Delete(p.handshakes, 0, 1)
	}

	p.handshakes = append(p.handshakes, raw)
	return func() {
		p.handshakesMu.Lock()
		defer p.handshakesMu.Unlock()
		p.handshakes = slices.DeleteFunc(p.handshakes, func(c net.Conn) bool { return c == raw })
	}
}

// Dial treats an address like one of Config.Addrs, until stop is called. stop also closes the resulting connection.
func (p *Peers) Dial(addr string) (stop func(), err error) {
	if !isAddress(addr) {
		return nil, fmt.Errorf("%q is not a device address. Write host:port", addr)
	}

	return p.spawn(func(ctx context.Context) {
		p.keepDialling(ctx, addr)
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.reported, addr)
	})
}

// keepDialling maintains a connection to the node at an address, whichever of the two has dialled.
func (p *Peers) keepDialling(ctx context.Context, addr string) {
	var remoteID peering.NodeID // the node that last answered at addr
	for delay := minRedialDelay; p.awaitTicket(ctx); {
		start := time.Now()

		// If that node is linked already, because it has dialled this one, wait for the end of the link instead of dialling.
		if l := p.linkTo(remoteID); l != nil {
			select {
			case <-l.ctx.Done():
			case <-ctx.Done():
			}
		} else {
			remoteID = p.dial(ctx, addr)
			if remoteID == p.id {
				backoff.Sleep(ctx, selfRedialDelay)
			}
		}

		// Reset the backoff after a connection that has lasted for a while.
		if time.Since(start) > maxRedialDelay {
			delay = minRedialDelay
		}

		backoff.Sleep(ctx, delay/2+rand.N(delay/2))
		delay = backoff.Next(delay, maxRedialDelay)
	}
}

// awaitTicket returns true when there is a valid ticket or a certificate for friends, and false when ctx has ended.
func (p *Peers) awaitTicket(ctx context.Context) bool {
	for ctx.Err() == nil {
		t, renewed := p.validTicket()
		if t != nil || p.credentials() != nil {
			return true
		}

		p.mu.Lock()
		expired := p.ticket != nil && p.renewed == renewed
		p.mu.Unlock()

		if expired {
			p.report("expiry", ErrNoTicket)
		}

		select {
		case <-renewed:
			p.report("expiry", nil)
		case <-time.After(maxRedialDelay): // the clock may be corrected in the meantime
		case <-ctx.Done():
		}
	}

	return false
}

// dial establishes one connection and serves it. It returns the name of the node at addr, if it has learnt it.
func (p *Peers) dial(ctx context.Context, addr string) peering.NodeID {
	l, c, remoteID, err := p.connect(ctx, addr, rolePeerDialler)
	if errors.Is(err, ErrStranger) && p.credentials() != nil {
		l, c, remoteID, err = p.connect(ctx, addr, roleFriendDialler)
		if errors.Is(err, ErrStranger) {
			err = fmt.Errorf("%w. Or %w", ErrNoFriend, err)
		}
	}

	switch {
	case err == nil:
		defer p.release(l)
		defer context.AfterFunc(ctx, l.cancel)()
		p.report(addr, nil)
		p.serve(l, c)
	case errors.Is(err, errLinked), errors.Is(err, errSelf), ctx.Err() != nil:
		p.report(addr, nil)
	default:
		p.report(addr, fmt.Errorf("the peer at %s: %w", addr, err))
	}

	return remoteID
}

func (p *Peers) connect(ctx context.Context, addr string, side role) (*link, session.Conn, peering.NodeID, error) {
	raw, err := (&net.Dialer{Timeout: handshakeTimeout}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, nil, peering.NodeID{}, fmt.Errorf("%w (%w). Check that it runs, and listens there", ErrUnreachable, err)
	}
	return p.handshake(raw, side)
}
