package consensus

import (
	"net"
	"sync"
)

// handshakeLimiter bounds the accepted connections that have not finished their handshake. One remote host may take half of the
// limit. The accept loops of Port and stream close a connection over the limit at once, so that silent clients cannot block other
// clients.
type handshakeLimiter struct {
	mu      sync.Mutex
	total   int
	perHost map[string]int
}

func hostOf(c net.Conn) string {
	addr := c.RemoteAddr().String()
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

// tryAcquire reports whether c is within the limits. If so, c counts towards them until release is called.
func (s *handshakeLimiter) tryAcquire(c net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	host := hostOf(c)
	if s.total >= maxHandshakes || s.perHost[host] >= maxHandshakes/2 {
		return false
	}

	if s.perHost == nil {
		s.perHost = map[string]int{}
	}

	s.total++
	s.perHost[host]++
	return true
}

func (s *handshakeLimiter) release(c net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()

	host := hostOf(c)
	s.total--
	s.perHost[host]--

	if s.perHost[host] == 0 {
		delete(s.perHost, host)
	}
}
