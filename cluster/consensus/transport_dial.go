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

// This file opens the outgoing connections of a replica. Raft dials through stream.Dial (transport.go), which calls dialPeer. A
// peer is identified by its store id and its address. dialPeer tries the address where the store was last reached, and then the
// address in the log. Each connection passes through Config.Guard, which authenticates it. It then sends the hello message, which has
// the ids of the cluster and of this store.

// peerName returns "<id> at <addr>", the name by which raft dials a peer. Raft pools connections by that name, and a connection
// may lead to a store's new address. If it were pooled by the old address alone, it would also serve the next store at that
// address, and one replica would count twice.
func peerName(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + peerSeparator + addr
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress,
	args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if r, ok := data.(*snapshotReader); ok && len(r.meta.Files) > 0 {
		if err := t.omitFetched(id, peerName(id, target), args, r); err != nil {
			return err
		}
	}

	return t.NetworkTransport.InstallSnapshot(id, peerName(id, target), args, resp, data)
}

// TimeoutNow implements raft.Transport.
func (t *transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, peerName(id, target), args, resp)
}

// dialPeer connects to a peer, which is a result of peerName or a member's plain address. It tries the address from Config.Locate
// first: all members may have moved at once, and then no leader can log the new addresses.
func (s *stream) dialPeer(peer string, timeout time.Duration) (net.Conn, error) {
	store, addr, hasID := strings.Cut(peer, peerSeparator)
	if !hasID {
		store = s.memberTracker.storeAt(peer)
		addr = peer
	}
	addrs := []string{addr}
	if s.locate != nil && store != "" {
		if lastSeen := s.locate(store); lastSeen != "" && lastSeen != addr {
			addrs = []string{lastSeen, addr}
		}
	}
	var errs error

	// The addresses share the timeout, so that an unresponsive first address leaves time for the second. A handshake whose
	// deadline has been extended may use more than its part of the timeout, and the second address still gets its full part.
	deadline := time.Now().Add(timeout)
	share := timeout / time.Duration(len(addrs))
	for i, candidate := range addrs {
		remaining := time.Until(deadline) / time.Duration(len(addrs)-i)

		c, err := s.connect(candidate, store, max(remaining, share))
		if err == nil {
			return c, nil
		}
		errs = errors.Join(errs, fmt.Errorf("raft connection to %s: %w", candidate, err))
	}
	return nil, errs
}

// dialTCP resolves addr and connects to it, within timeout. A slow lookup continues in the background, and raft's next attempt
// uses its result.
func (s *stream) dialTCP(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()

	target, err := s.dialer.Lookup(ctx, addr)
	if err != nil {
		return nil, err
	}

	return target.Connect(ctx, timeout)
}

// connect opens a connection to a store at an address. A peer that accepts connections but responds slowly gets more time with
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
	start := time.Now()

	c, err := s.handshake(raw, addr, store, timeout)
	if err == nil {
		s.dialer.HandshakeSucceeded(addr)
	} else if time.Since(start) >= timeout {
		s.dialer.HandshakeTimedOut(addr)
	}

	return c, err
}

// handshake passes a new connection through the guard, and sends the hello message. It closes raw on errors.
func (s *stream) handshake(raw net.Conn, addr, store string, timeout time.Duration) (net.Conn, error) {
	c := s.track(raw)
	if s.guard != nil {
		timer := time.AfterFunc(timeout, func() { _ = raw.Close() }) // Guard.Dial takes no timeout
		guarded, err := s.guard.Dial(raw, addr, store)
		if !timer.Stop() && err == nil {
			err = errors.Join(fmt.Errorf("no answer within %v", timeout), guarded.Close())
		}

		if err != nil {
			_ = c.Close()
			return nil, err
		}

		c.Conn = guarded
	}

	if err := s.sendHello(c, timeout); err != nil {
		_ = c.Close()
		return nil, err
	}

	return c, nil
}

// storeAt returns the id of the member that has addr in the log, or "".
func (r *memberTracker) storeAt(addr string) string {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, m := range r.current().List {
		if m.Addr == addr {
			return m.ID
		}
	}

	return ""
}
