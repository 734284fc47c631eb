package consensus

import (
	"net"
	"sync"
)

// handshakeLimiter bounds the accepted connections that have not finished their handshake. One remote host may take half of
// the limit. The accept loops of Port and stream close a connection over the limit at once, so that silent clients block
// nobody.
type handshakeLimiter struct {
	mu    sync.Mutex
	all   int
	hosts map[string]int
}

func hostOf(c net.Conn) string {
	addr := c.RemoteAddr().String()
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

// enter says whether there is room for c, which takes it until leave.
func (s *handshakeLimiter) enter(c net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	host := hostOf(c)
	if s.all >= handshakesAtOnce || s.hosts[host] >= handshakesAtOnce/2 {
		return false
	}

	if s.hosts == nil {
		s.hosts = map[string]int{}
	}

	s.all++
	s.hosts[host]++
	return true
}

func (s *handshakeLimiter) leave(c net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()

	host := hostOf(c)
	s.all--
	s.hosts[host]--

	if s.hosts[host] == 0 {
		delete(s.hosts, host)
	}
}
