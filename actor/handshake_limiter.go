package actor

import (
	"net"
	"slices"
	"sync"
	"time"
)

// Guard.accept calls handshakeLimiter.enter for each incoming connection, on that connection's goroutine, before it reads
// anything. As a result, unauthenticated peers that connect and stay silent cannot use up the connections of a node.

// minHandshakes is the lowest limit of concurrent handshakes, whatever Config.Connections is.
const minHandshakes = 64

// handshakeLimiter bounds the incoming connections that are in the handshake. One host gets half of the limit at most. A
// connection beyond the limit waits and is not refused at once: after a restart, thousands of clients may connect at the same
// time from behind one address.
type handshakeLimiter struct {
	limit      int // the maximum number of concurrent handshakes
	maxWaiting int // the maximum number of waiting connections; one host gets half of that too

	mu            sync.Mutex
	active        int                // handshakes in progress
	activeByHost  map[string]int     // handshakes in progress, by host
	waiting       []*handshakeWaiter // in order of arrival
	waitingByHost map[string]int     // waiting connections, by host
}

// handshakeWaiter is a connection that waits to begin its handshake.
type handshakeWaiter struct {
	host     string
	admitted chan struct{} // closed when the handshake may begin
}

// enter counts a handshake as in progress until leave is called. At the limit, it waits for at most maxWait, and then returns a
// *LimitReached.
func (p *handshakeLimiter) enter(remote string, maxWait time.Duration) (leave func(), err error) {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		host = remote
	}

	full := &LimitReached{What: "connections that have not finished the handshake, one more from " + host, Limit: p.limit}
	leave = func() { p.leave(host) }
	p.mu.Lock()
	if p.activeByHost == nil {
		p.activeByHost = map[string]int{}
		p.waitingByHost = map[string]int{}
	}

	if p.hasCapacity(host) {
		p.take(host)
		p.mu.Unlock()
		return leave, nil
	}

	if maxWait <= 0 || len(p.waiting) >= p.maxWaiting || p.waitingByHost[host] >= p.maxWaiting/2 {
		p.mu.Unlock()
		return nil, full
	}

	w := &handshakeWaiter{host, make(chan struct{})}
	p.waiting = append(p.waiting, w)
	p.waitingByHost[host]++
	p.mu.Unlock()

	timer := time.NewTimer(maxWait)
	defer timer.Stop()

	select {
	case <-w.admitted:
		return leave, nil
	case <-timer.C:
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if i := slices.Index(p.waiting, w); i >= 0 {
		p.dequeue(i)
		return nil, full
	}

	return leave, nil // it was admitted just as the timer fired
}

func (p *handshakeLimiter) leave(host string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.active--
	decrement(p.activeByHost, host)
	if i := slices.IndexFunc(p.waiting, func(w *handshakeWaiter) bool { return p.hasCapacity(w.host) }); i >= 0 {
		w := p.waiting[i]
		p.dequeue(i)
		p.take(w.host)
		close(w.admitted)
	}
}

// The following functions are called with mu held.

func (p *handshakeLimiter) hasCapacity(host string) bool {
	return p.active < p.limit && p.activeByHost[host] < p.limit/2
}

func (p *handshakeLimiter) take(host string) {
	p.active++
	p.activeByHost[host]++
}

func (p *handshakeLimiter) dequeue(i int) {
	decrement(p.waitingByHost, p.waiting[i].host)
	p.waiting = slices.Delete(p.waiting, i, i+1)
}

func decrement(counts map[string]int, host string) {
	counts[host]--
	if counts[host] == 0 {
		delete(counts, host)
	}
}
