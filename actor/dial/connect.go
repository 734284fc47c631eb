package dial

import (
	"cmp"
	"context"
	"net"
	"time"
)

// Target has the addresses of a host:port, in the order that the resolver prefers.
type Target struct {
	addrs []string

	// These fields are nil unless the addresses come from a cached answer.
	lookup  *lookup // the lookup that has yet to confirm the addresses
	confirm func(*net.TCPConn)
}

// nextAddressAfter is how long an address may stay silent before the next one is tried too (RFC 8305).
const nextAddressAfter = 250 * time.Millisecond

// Connect returns a connection to the first address that accepts one within timeout, or else the first error.
func (t *Target) Connect(ctx context.Context, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	conn, err := connectAny(ctx, t.addrs, min(nextAddressAfter, timeout/time.Duration(len(t.addrs))))
	if tcp, ok := conn.(*net.TCPConn); ok && t.confirm != nil {
		go t.confirm(tcp)
	}

	return conn, err
}

// IsCurrent reports whether the name still resolves to remote, the other end of a connection that Connect has returned. If the
// addresses come from a cached answer, it waits for the name server until ctx ends.
func (t *Target) IsCurrent(ctx context.Context, remote net.Addr) bool {
	if t.lookup == nil {
		return true
	}

	select {
	case <-t.lookup.done:
		return t.lookup.contains(remote)
	case <-ctx.Done():
		return false
	}
}

type dialResult struct {
	conn net.Conn
	err  error
}

// connectAny dials the addresses in order. It starts the next dial when one fails, or after delay. The caller must end ctx,
// which ends the remaining dials.
func connectAny(ctx context.Context, addrs []string, delay time.Duration) (net.Conn, error) {
	results := make(chan dialResult) // unbuffered: a connection that nobody takes is closed
	returned := make(chan struct{})
	defer close(returned)

	dial := func(addr string) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		select {
		case results <- dialResult{conn, err}:
		case <-returned:
			if err == nil {
				_ = conn.Close()
			}
		}
	}

	var first error
	for started, failed := 0, 0; failed < len(addrs); {
		var next <-chan time.Time
		if started < len(addrs) {
			go dial(addrs[started])
			started++
			next = time.After(delay)
		}

		select {
		case <-next:
		case result := <-results:
			if result.err == nil {
				return result.conn, nil
			}
			first = cmp.Or(first, result.err)
			failed++
		}
	}

	return nil, first
}
