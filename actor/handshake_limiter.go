package actor

import (
	"net"
	"slices"
	"sync"
	"time"
)

// Guard.accept calls handshakeLimiter.enter for each incoming connection, on that connection's goroutine, before it reads
// anything. So strangers that connect and stay silent cannot use up the connections of a node.

// minHandshakes is the lowest limit of concurrent handshakes, whatever Config.Connections is.
const minHandshakes = 64

// handshakeLimiter bounds the incoming connections that are in the handshake. One host gets half of the limit at most. A
// connection beyond the limit waits and is not refused at once: after a restart, thousands of clients may come together from
// behind one address.
type handshakeLimiter struct {
	limit int // the most concurrent handshakes
	queue int // the most connections that wait; one host gets half of that too

	mu      sync.Mutex
	taken   int            // handshakes under way
	by      map[string]int // those by host
	waiting []*waiting     // in the order in which they came
	waits   map[string]int // how many of waiting each host has
}

// waiting is a connection that waits to begin its handshake.
type waiting struct {
	host  string
	given chan struct{} // closed when it may begin
}

// enter counts a handshake until leave is called. It waits for room no longer than patience, and then refuses with a
// *LimitReached.
func (p *handshakeLimiter) enter(remote string, patience time.Duration) (leave func(), err error) {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		host = remote
	}

	full := &LimitReached{What: "connections that have not said who they are, one more from " + host, Limit: p.limit}
	leave = func() { p.leave(host) }
	p.mu.Lock()
	if p.by == nil {
		p.by = map[string]int{}
		p.waits = map[string]int{}
	}

	if p.room(host) {
		p.take(host)
		p.mu.Unlock()
		return leave, nil
	}

	if patience <= 0 || len(p.waiting) >= p.queue || p.waits[host] >= p.queue/2 {
		p.mu.Unlock()
		return nil, full
	}

	w := &waiting{host, make(chan struct{})}
	p.waiting = append(p.waiting, w)
	p.waits[host]++
	p.mu.Unlock()

	timer := time.NewTimer(patience)
	defer timer.Stop()

	select {
	case <-w.given:
		return leave, nil
	case <-timer.C:
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if i := slices.Index(p.waiting, w); i >= 0 {
		p.unqueue(i)
		return nil, full
	}

	return leave, nil // it was admitted just as the timer fired
}

func (p *handshakeLimiter) leave(host string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.taken--
	less(p.by, host)
	if i := slices.IndexFunc(p.waiting, func(w *waiting) bool { return p.room(w.host) }); i >= 0 {
		w := p.waiting[i]
		p.unqueue(i)
		p.take(w.host)
		close(w.given)
	}
}

// The rest is called under mu.

func (p *handshakeLimiter) room(host string) bool { return p.taken < p.limit && p.by[host] < p.limit/2 }

func (p *handshakeLimiter) take(host string) {
	p.taken++
	p.by[host]++
}

func (p *handshakeLimiter) unqueue(i int) {
	less(p.waits, p.waiting[i].host)
	p.waiting = slices.Delete(p.waiting, i, i+1)
}

func less(of map[string]int, host string) {
	of[host]--
	if of[host] == 0 {
		delete(of, host)
	}
}
