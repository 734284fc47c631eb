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

const (
	maxHandshakes   = 32 // of those who have dialled this node
	handshakeWithin = 5 * time.Second

	firstRedial, lastRedial = 50 * time.Millisecond, time.Second
	// selfRedial is the pause for an address that led to this node. Some day it may lead to another.
	selfRedial = time.Minute
)

type transport struct {
	listener net.Listener

	greeting   sync.Mutex
	handshakes []net.Conn // the oldest first
}

func checkPlatform(c Config) error {
	if c.WebRTC || len(c.ICEServers) > 0 {
		return &ConfigError{"WebRTC", "and ICEServers work only in browsers. Use Listen and Addrs here"}
	}
	for _, addr := range c.Addrs {
		if host, port, err := net.SplitHostPort(addr); err != nil || host == "" || port == "" {
			return &ConfigError{"Addrs", fmt.Sprintf("has %q. Write host:port", addr)}
		}
	}
	return nil
}

func (p *Peers) start() (err error) {
	if p.config.Listen != "" {
		if p.listener, err = net.Listen("tcp", p.config.Listen); err != nil {
			return fmt.Errorf("peers: %w. Choose another address for Listen", err)
		}
		p.workers.Go(p.accept)
		p.workers.Go(func() {
			<-p.life.Done()
			_ = p.listener.Close()
		})
	}
	for _, addr := range slices.Compact(slices.Sorted(slices.Values(p.config.Addrs))) {
		p.workers.Go(func() { p.keepDialling(addr) })
	}
	return nil
}

// attach has nothing to do: native nodes need silos only for tickets.
func (p *Peers) attach(context.Context, *session.Session, <-chan struct{}) {}

// Addr returns the address at which the node listens. It is empty if it does not.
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
			if !backoff.Sleep(p.life, lastRedial) {
				return
			}
			continue
		}
		greeted := p.beginHandshake(raw)
		p.workers.Go(func() {
			l, c, _, err := p.greet(raw, false)
			greeted()
			if err == nil { // Who has dialled tells of a failure. Here anybody could fill the log.
				defer p.release(l)
				p.serve(l, c)
			}
		})
	}
}

// beginHandshake makes room by ending the oldest handshake. So callers that say nothing keep nobody out.
func (p *Peers) beginHandshake(raw net.Conn) (done func()) {
	p.greeting.Lock()
	defer p.greeting.Unlock()
	if len(p.handshakes) == maxHandshakes {
		_ = p.handshakes[0].Close()
		p.handshakes = slices.Delete(p.handshakes, 0, 1)
	}
	p.handshakes = append(p.handshakes, raw)
	return func() {
		p.greeting.Lock()
		defer p.greeting.Unlock()
		p.handshakes = slices.DeleteFunc(p.handshakes, func(c net.Conn) bool { return c == raw })
	}
}

// keepDialling keeps a connection to the node at an address, whichever of the two has made it.
func (p *Peers) keepDialling(addr string) {
	var there peering.NodeID
	for wait := firstRedial; p.awaitTicket(); {
		began := time.Now()
		if l := p.linkTo(there); l != nil {
			<-l.ctx.Done()
		} else if there = p.dial(addr); there == p.id {
			backoff.Sleep(p.life, selfRedial)
		}
		if time.Since(began) > lastRedial {
			wait = firstRedial
		}
		backoff.Sleep(p.life, wait/2+rand.N(wait/2))
		wait = backoff.Next(wait, lastRedial)
	}
}

// awaitTicket returns true when there is a valid ticket, and false after Close.
func (p *Peers) awaitTicket() bool {
	for p.life.Err() == nil {
		t, renewed := p.validTicket()
		if t != nil {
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
		case <-time.After(lastRedial): // the clock may be set right
		case <-p.life.Done():
		}
	}
	return false
}

// dial makes one connection and serves it. It returns who is at the address, if it has learnt that.
func (p *Peers) dial(addr string) peering.NodeID {
	raw, err := (&net.Dialer{Timeout: handshakeWithin}).DialContext(p.life, "tcp", addr)
	if err != nil {
		p.report(addr, fmt.Errorf("%w (%w). Check that it runs, and listens at %s", ErrUnreachable, err, addr))
		return peering.NodeID{}
	}
	l, c, there, err := p.greet(raw, true)
	switch {
	case err == nil:
		defer p.release(l)
		p.report(addr, nil)
		p.serve(l, c)
	case errors.Is(err, errLinked), errors.Is(err, errSelf):
		p.report(addr, nil)
	default:
		p.report(addr, fmt.Errorf("the peer at %s: %w", addr, err))
	}
	return there
}
