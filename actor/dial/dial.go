// Package dial, which is internal, opens the TCP connections between nodes, and those of the Raft logs. It keeps a slow
// name server or a busy peer from failing every attempt.
// It is an engine, and not for applications: see docs/stability.md.
//
// An attempt has three steps, each with its own deadline:
//
//  1. [Dialer.Lookup] resolves the host. A lookup outlives the attempt that started it, so a later attempt can use its answer.
//     While the name server is slow or down, the last answer is reused (names.go).
//  2. [Target.Connect] connects to one of the addresses (connect.go).
//  3. The caller performs its handshake within [Dialer.HandshakeTimeout], which doubles after each timeout. So a busy peer gets
//     more time, and fewer new connections.
package dial

import (
	"context"
	"net/netip"
	"sync"
	"time"
)

// Resolver is the part of a [net.Resolver] that looks up addresses.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// Dialer remembers the addresses of names, and which peers are slow. The zero value is ready for use. Its methods may be
// called from any goroutine.
type Dialer struct {
	// Resolver looks up names. Default net.DefaultResolver.
	Resolver Resolver

	mu       sync.Mutex
	names    map[string]*hostEntry // by host
	timeouts map[string]int        // handshake timeouts since the last success, by host:port
}

const (
	// maxDoublings bounds the growth of a handshake's deadline.
	maxDoublings = 2
	// maxEntries bounds each map of a Dialer. Clients come and go, each with a new address.
	maxEntries = 4096
)

// HandshakeTimeout returns how long the next handshake with addr may take: first, doubled for each timeout since the last
// success, and at most four times first.
func (d *Dialer) HandshakeTimeout(addr string, first time.Duration) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()

	return first << d.timeouts[addr]
}

// HandshakeTimedOut gives the next handshake with addr more time.
func (d *Dialer) HandshakeTimedOut(addr string) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.timeouts = put(d.timeouts, addr, min(d.timeouts[addr]+1, maxDoublings))
}

// HandshakeSucceeded resets the deadline of handshakes with addr.
func (d *Dialer) HandshakeSucceeded(addr string) {
	d.mu.Lock()
	defer d.mu.Unlock()

	delete(d.timeouts, addr)
}

// put sets an entry of a map that may be nil, and returns the map. A full map loses a random entry.
func put[V any](entries map[string]V, key string, value V) map[string]V {
	if entries == nil {
		entries = map[string]V{}
	}

	delete(entries, key)
	for other := range entries {
		if len(entries) < maxEntries {
			break
		}
		delete(entries, other)
	}

	entries[key] = value
	return entries
}
