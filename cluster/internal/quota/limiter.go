package quota

import (
	"container/list"
	"math"
	"time"
)

// A limiter bounds how many requests of one sort (calls, blocks or reads) a paced principal runs at a time. Account.Begin
// enters requests, and Book.mu guards it.
//
// Requests that only wait, for a disk or another service, take no longer when there are more of them. Those that queue do.
// So the limit grows while their time stays the same, and shrinks when their time grows, as in TCP Vegas (Brakmo and
// Peterson, 1995).
type limiter struct {
	places  int // without the boost
	taken   int
	waiting list.List // of *Place
	boost   float64   // by how much more than 1 the places are multiplied

	// Times are logarithms, so that a few long ones count for little.
	usual  float64 // of a request while nothing queues
	sum    float64 // of those that have ended in this window
	ended  int
	since  time.Time
	needed bool // a request has waited in this window
}

const (
	// A window has at least that time and so many requests.
	windowTime, windowRequests = 100 * time.Millisecond, 16
	maxBoost                   = 16
)

// Place is a request's permit to run, or its position in the line for one.
type Place struct {
	// Ready is closed when the request has the place; nil if it has it at once.
	Ready chan struct{}
	// Time is the longest that it may keep the place.
	Time time.Duration

	book    *Book
	limiter *limiter
	queued  *list.Element
	left    bool
}

func (l *limiter) hasRoom() bool { return float64(l.taken+1) <= float64(l.places)*(1+l.boost) }

func (l *limiter) enter(p *Place) {
	if l.waiting.Len() == 0 && l.hasRoom() {
		l.taken++
		return
	}
	p.Ready, p.queued, l.needed = make(chan struct{}), l.waiting.PushBack(p), true
}

func (l *limiter) admit() {
	for l.waiting.Len() > 0 && l.hasRoom() {
		p := l.waiting.Remove(l.waiting.Front()).(*Place)
		l.taken++
		p.queued = nil
		close(p.Ready)
	}
}

// Leave gives up the place, or the claim. It may be called more than once.
func (p *Place) Leave() {
	p.book.mu.Lock()
	defer p.book.mu.Unlock()
	p.leave()
}

func (p *Place) leave() {
	switch {
	case p.left:
	case p.queued != nil:
		p.limiter.waiting.Remove(p.queued)
	default:
		p.limiter.taken--
	}

	p.left = true
	p.limiter.admit()
}

// Served is Leave for a request that has run for some time. If it has waited for its Turn before, more places would not help.
func (p *Place) Served(took time.Duration, waited bool, now time.Time) {
	logarithm := math.Log(float64(max(took, time.Microsecond)))
	p.book.mu.Lock()
	defer p.book.mu.Unlock()

	p.limiter.needed = p.limiter.needed && !waited
	p.limiter.note(logarithm, now)
	p.leave()
}

// note counts the logarithm of a request's time. At the end of a window it sets the boost, from how the mean compares with
// the usual time.
func (l *limiter) note(took float64, now time.Time) {
	if l.ended == 0 {
		l.since = now
	}

	l.sum += took
	l.ended++
	if l.ended < windowRequests || now.Sub(l.since) < windowTime {
		return
	}

	mean, factor := l.sum/float64(l.ended), 1+l.boost

	// Without a boost, the mean is taken as the usual time, and the boost begins if a request has waited for a place. With
	// one, the factor is halved if requests take a quarter longer than usual, and otherwise grows while requests wait.
	switch growth := math.Exp(mean - l.usual); {
	case l.boost == 0:
		l.usual = mean
		if l.needed {
			factor = 1.5
		}
	case growth < 0.5: // these are other requests
		factor = 1
	case growth > 1.25:
		factor /= 2
	case l.needed:
		factor *= 1.5
	}

	l.usual = min(l.usual, mean)
	l.boost = min(max(factor, 1), maxBoost) - 1
	l.sum, l.ended, l.needed = 0, 0, l.waiting.Len() > 0
}
