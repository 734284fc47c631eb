package dial

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"
)

// Each attempt asks the name server, because a name may have moved, as that of a Kubernetes pod does at each restart. The
// last answer is only a fallback for a name server that is slow or fails.

const (
	// answerWait is how long an attempt waits for the name server if it has a cached answer.
	answerWait = 100 * time.Millisecond
	// lookupTimeout bounds a lookup. Resolvers usually wait five seconds for each name server that is down.
	lookupTimeout = 30 * time.Second
)

// hostEntry is the cache entry for a host name. Dialer.mu guards it.
type hostEntry struct {
	addrs   []netip.Addr // the last answer; nil if there is none, or if the name does not exist
	slow    bool         // the last lookup took longer than answerWait
	pending *lookup
}

// lookup is one query to the resolver, which all concurrent attempts share.
type lookup struct {
	start time.Time
	done  chan struct{} // closed when addrs and err are set
	addrs []netip.Addr
	err   error
}

// answered reports whether a finished lookup has found the addresses, or has found that the name does not exist.
func (l *lookup) answered() bool {
	dns, ok := errors.AsType[*net.DNSError](l.err)
	return l.err == nil || ok && dns.IsNotFound
}

// contains reports whether a finished lookup has found the address of a connection's other end.
func (l *lookup) contains(remote net.Addr) bool {
	tcp, isTCP := remote.(*net.TCPAddr)

	return slices.ContainsFunc(l.addrs, func(addr netip.Addr) bool {
		// The system connects to this machine in place of an unspecified address.
		return addr.IsUnspecified() || isTCP && tcp.IP.Equal(addr.AsSlice())
	})
}

// Lookup resolves a host:port. It waits for the name server until ctx ends, or only briefly if it has a cached answer.
func (d *Dialer) Lookup(ctx context.Context, addr string) (*Target, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, dialError(err)
	}

	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return &Target{addrs: []string{addr}}, nil
	}

	l, cached, slow := d.startLookup(host)

	var fallback <-chan time.Time
	switch {
	case cached != nil && slow:
		return d.reuse(host, port, cached, l), nil
	case cached != nil:
		fallback = time.After(answerWait - time.Since(l.start))
	}

	select {
	case <-ctx.Done():
		return nil, dialError(&net.DNSError{Name: host, Err: "the name server has not answered yet", UnwrapErr: ctx.Err(), IsTimeout: true})
	case <-fallback:
		return d.reuse(host, port, cached, l), nil
	case <-l.done:
	}

	switch {
	case l.err == nil:
		return &Target{addrs: withPort(l.addrs, port)}, nil
	case cached != nil && !l.answered():
		return d.reuse(host, port, cached, l), nil
	}
	return nil, dialError(l.err)
}

// startLookup returns the pending lookup of host, which it starts if there is none, and the outcome of earlier lookups.
func (d *Dialer) startLookup(host string) (_ *lookup, cached []netip.Addr, slow bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	n := d.names[host]
	if n == nil {
		n = &hostEntry{}
		d.names = put(d.names, host, n)
	}

	if n.pending == nil {
		n.pending = &lookup{start: time.Now(), done: make(chan struct{})}
		go d.resolve(host, n, n.pending)
	}

	return n.pending, n.addrs, n.slow
}

// resolve runs a lookup, and records its answer. It ends within lookupTimeout.
func (d *Dialer) resolve(host string, n *hostEntry, l *lookup) {
	defer close(l.done)

	resolver := d.Resolver
	if resolver == nil {
		resolver = net.DefaultResolver
	}

	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()

	l.addrs, l.err = resolver.LookupNetIP(ctx, "ip", host)
	if l.err == nil && len(l.addrs) == 0 {
		l.err = &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	n.pending = nil
	n.slow = time.Since(l.start) > answerWait
	if l.answered() {
		n.addrs = l.addrs
	}
}

// reuse returns a target with the addresses of a cached answer, which the lookup l has not confirmed.
func (d *Dialer) reuse(host, port string, cached []netip.Addr, l *lookup) *Target {
	return &Target{addrs: withPort(cached, port), lookup: l, confirm: func(conn *net.TCPConn) { d.confirm(conn, host, l) }}
}

// confirmInterval is the delay between the lookups for a connection to a reused address, while the name server fails.
const confirmInterval = 5 * time.Second

// confirm closes a connection to a reused address if the name turns out to have moved. Another node may have that address
// now, and connections between silos stay open. It returns when the name server has answered, or conn is closed.
func (d *Dialer) confirm(conn *net.TCPConn, host string, l *lookup) {
	for <-l.done; !l.answered(); <-l.done {
		time.Sleep(confirmInterval)
		if !isOpen(conn) {
			return
		}

		l, _, _ = d.startLookup(host)
	}

	if !l.contains(conn.RemoteAddr()) {
		_ = conn.Close() // its user gets an error, and dials again
	}
}

func isOpen(conn *net.TCPConn) bool {
	raw, err := conn.SyscallConn()
	return err == nil && raw.Control(func(uintptr) {}) == nil
}

func withPort(ips []netip.Addr, port string) []string {
	addrs := make([]string, len(ips))
	for i, ip := range ips {
		addrs[i] = net.JoinHostPort(ip.Unmap().String(), port)
	}
	return addrs
}

// dialError returns err in the form that a net.Dialer gives it.
func dialError(err error) error { return &net.OpError{Op: "dial", Net: "tcp", Err: err} }
