package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// This file makes the outgoing connections of a replica. Raft dials through stream.Dial (transport.go), which calls find. A
// peer is named by its store id and its address. find tries the address where the store was last reached, and then the one
// in the log. Each connection passes Config.Guard, and then the greeting.

// peerAt returns "<id> at <addr>", the name by which raft dials a peer. Raft pools connections by that name, and a
// connection may lead to a store's new address. Pooled by the old address alone, it would also serve the next store at that
// address, and one replica would count twice.
func peerAt(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + peerSeparator + addr
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress,
	args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if r, ok := data.(*snapshotReader); ok && len(r.about.Files) > 0 {
		if err := t.resume(id, peerAt(id, target), args, r); err != nil {
			return err
		}
	}

	return t.NetworkTransport.InstallSnapshot(id, peerAt(id, target), args, resp, data)
}

// TimeoutNow implements raft.Transport.
func (t *transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, peerAt(id, target), args, resp)
}

// find connects to a peer, which is a result of peerAt or a member's plain address. It tries the address from Config.Locate
// first: all members may have moved at once, and then no leader can log the new addresses.
func (s *stream) find(peer string, timeout time.Duration) (net.Conn, error) {
	store, addr, named := strings.Cut(peer, peerSeparator)
	if !named {
		store = s.roster.at(peer)
		addr = peer
	}
	addrs := []string{addr}
	if s.locate != nil && store != "" {
		if last := s.locate(store); last != "" && last != addr {
			addrs = []string{last, addr}
		}
	}
	var failed error

	// The addresses share the timeout, so that a silent first one leaves time for the second. A handshake whose deadline has
	// grown may exceed its share, and the second address still gets its own.
	until := time.Now().Add(timeout)
	share := timeout / time.Duration(len(addrs))
	for i, at := range addrs {
		remaining := time.Until(until) / time.Duration(len(addrs)-i)

		c, err := s.connect(at, store, max(remaining, share))
		if err == nil {
			return c, nil
		}
		failed = errors.Join(failed, fmt.Errorf("raft connection to %s: %w", at, err))
	}
	return nil, failed
}

// dialTCP looks addr up and connects, within timeout. A slow lookup goes on, and raft's next attempt uses its answer.
func (s *stream) dialTCP(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.life, timeout)
	defer cancel()

	target, err := s.dialer.Lookup(ctx, addr)
	if err != nil {
		return nil, err
	}

	return target.Connect(ctx, timeout)
}

// connect begins a connection to a store at an address. A peer that accepts connections but answers late gets more time with
// each attempt.
func (s *stream) connect(addr, store string, timeout time.Duration) (net.Conn, error) {
	raw, err := s.dial(addr, timeout)
	if err != nil {
		return nil, err
	}

	if s.dialer == nil {
		return s.handshake(raw, addr, store, timeout)
	}

	timeout = s.dialer.HandshakeTimeout(addr, timeout)
	began := time.Now()

	c, err := s.handshake(raw, addr, store, timeout)
	if err == nil {
		s.dialer.HandshakeSucceeded(addr)
	} else if time.Since(began) >= timeout {
		s.dialer.HandshakeTimedOut(addr)
	}

	return c, err
}

// handshake passes a new connection through the guard and the greeting. It closes raw on errors.
func (s *stream) handshake(raw net.Conn, addr, store string, timeout time.Duration) (net.Conn, error) {
	c := s.track(raw)
	if s.guard != nil {
		late := time.AfterFunc(timeout, func() { _ = raw.Close() }) // Guard.Dial takes no timeout
		over, err := s.guard.Dial(raw, addr, store)
		if !late.Stop() && err == nil {
			err = errors.Join(fmt.Errorf("no answer within %v", timeout), over.Close())
		}

		if err != nil {
			_ = c.Close()
			return nil, err
		}

		c.Conn = over
	}

	if err := s.greet(c, timeout); err != nil {
		_ = c.Close()
		return nil, err
	}

	return c, nil
}

// at is the store that the log has at an address, or "".
func (r *roster) at(addr string) string {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, m := range r.shown().List {
		if m.Addr == addr {
			return m.ID
		}
	}

	return ""
}
