package quota

import (
	"container/list"
	"math"
	"time"
)

// A limiter limits how many requests of one type (calls, transactions or reads) a throttled principal runs concurrently.
// Account.Begin adds requests to it, and Book.mu guards it.
//
// Requests that only wait, for a disk or another service, do not get slower when there are more of them. Requests that queue do.
// So the limit grows while their latency stays the same, and shrinks when their latency grows, as in TCP Vegas (Brakmo and
// Peterson, 1995).
type limiter struct {
	basePermits int // the minimum number of permits
	inUse       int
	waiting     list.List // of *Place
	extraRatio  float64   // the permits beyond basePermits, as a multiple of basePermits

	// Latencies are stored as logarithms, so that a few outliers have little weight.
	baseline    float64 // the latency of a request while nothing queues
	sum         float64 // the sum of the latencies of the requests that have ended in this window
	samples     int
	windowStart time.Time
	hadWaiters  bool // a request has waited in this window
}

const (
	// A window lasts at least windowTime, and contains at least windowRequests requests.
	windowTime, windowRequests = 100 * time.Millisecond, 16
	maxPermitFactor            = 16
)

// Place is a request's permit to run, or its position in the queue for a permit.
type Place struct {
	// Ready is closed when the request gets the permit. It is nil if the request got the permit immediately.
	Ready chan struct{}
	// Time is the longest that the request may keep the permit.
	Time time.Duration

	book     *Book
	limiter  *limiter
	queued   *list.Element
	released bool
}

func (l *limiter) hasCapacity() bool {
	return float64(l.inUse+1) <= float64(l.basePermits)*(1+l.extraRatio)
}

func (l *limiter) enter(p *Place) {
	if l.waiting.Len() == 0 && l.hasCapacity() {
		l.inUse++
		return
	}
	p.Ready, p.queued, l.hadWaiters = make(chan struct{}), l.waiting.PushBack(p), true
}

func (l *limiter) admit() {
	for l.waiting.Len() > 0 && l.hasCapacity() {
		p := l.waiting.Remove(l.waiting.Front()).(*Place)
		l.inUse++
		p.queued = nil
		close(p.Ready)
	}
}

// Leave releases the permit, or leaves the queue. It may be called more than once.
func (p *Place) Leave() {
	p.book.mu.Lock()
	defer p.book.mu.Unlock()
	p.leave()
}

func (p *Place) leave() {
	switch {
	case p.released:
	case p.queued != nil:
		p.limiter.waiting.Remove(p.queued)
	default:
		p.limiter.inUse--
	}

	p.released = true
	p.limiter.admit()
}

// Served is like Leave, for a request that has run with the given latency. waited is true if the request first had to wait for the
// principal's rate limit (see Turn), in which case more permits would not help.
func (p *Place) Served(latency time.Duration, waited bool, now time.Time) {
	logLatency := math.Log(float64(max(latency, time.Microsecond)))
	p.book.mu.Lock()
	defer p.book.mu.Unlock()

	p.limiter.hadWaiters = p.limiter.hadWaiters && !waited
	p.limiter.recordLatency(logLatency, now)
	p.leave()
}

// recordLatency records the logarithm of a request's latency. At the end of a window it adjusts extraRatio, by comparing the mean
// with the baseline.
func (l *limiter) recordLatency(logLatency float64, now time.Time) {
	if l.samples == 0 {
		l.windowStart = now
	}

	l.sum += logLatency
	l.samples++
	if l.samples < windowRequests || now.Sub(l.windowStart) < windowTime {
		return
	}

	mean, factor := l.sum/float64(l.samples), 1+l.extraRatio

	// Without extra permits, the mean becomes the baseline, and the factor rises above 1 if a request has waited for a permit.
	// With extra permits, the factor is halved if requests take a quarter longer than the baseline, and otherwise grows while
	// requests wait.
	switch growth := math.Exp(mean - l.baseline); {
	case l.extraRatio == 0:
		l.baseline = mean
		if l.hadWaiters {
			factor = 1.5
		}
	case growth < 0.5: // the workload has changed
		factor = 1
	case growth > 1.25:
		factor /= 2
	case l.hadWaiters:
		factor *= 1.5
	}

	l.baseline = min(l.baseline, mean)
	l.extraRatio = min(max(factor, 1), maxPermitFactor) - 1
	l.sum, l.samples, l.hadWaiters = 0, 0, l.waiting.Len() > 0
}
