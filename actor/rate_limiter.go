package actor

import (
	"sync"
	"time"
)

// burst is how much unused time a rateLimiter accumulates. The bytes for that time may be sent at once.
const burst = 2 * time.Millisecond

// rateLimiter spreads bytes over time, so that large transfers leave CPU time and bandwidth for other traffic.
type rateLimiter struct {
	rate float64 // bytes per second; 0 means unlimited

	mu   sync.Mutex
	next time.Time // when all bytes reserved so far will have been sent
}

// take reserves n bytes and returns how long to wait before sending them.
func (p *rateLimiter) take(n int, now time.Time) time.Duration {
	if p.rate <= 0 {
		return 0
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if earliest := now.Add(-burst); p.next.Before(earliest) {
		p.next = earliest
	}

	wait := p.next.Sub(now)
	p.next = p.next.Add(time.Duration(float64(n) / p.rate * float64(time.Second)))
	return wait
}
