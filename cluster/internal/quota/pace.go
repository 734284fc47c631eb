package quota

import (
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// While other principals make requests, a principal is throttled: its requests are delayed, but not refused. So the
// silo's queues stay short, and refused requests cost the silo little, however many are sent. This file decides when a principal
// is throttled, and contains the methods that the gateway calls for each request: Begin, Request, Answered and End. They use the
// limits in quota.go, the permits in limiter.go and the work rate in work.go.
//
// Work is measured in bytes transferred, and one request counts as a Unit. A Turn says when rate-limited work may proceed, and a
// Place is a permit to run one request. They are unrelated to a grain's turn, and to the place from which code accesses grains. The
// resources Calls, Blocks and Readers are calls, transactions and watches, and Rate is requests per second. The Book holds the
// accounts of all principals on a silo.

const (
	// maxPermitTime is the longest that a request keeps a permit. So slow requests still reach the principal's Rate, and fast
	// requests exceed it. Watchers (the resource Readers) all send their next request at once after each change, and then only
	// wait, so they keep a permit only for readerPermitTime.
	maxPermitTime, readerPermitTime = 10 * time.Millisecond, time.Millisecond
	// maxDebtPerSession is how far a principal can overdraw its Rate for each of its sessions.
	maxDebtPerSession = 2 * time.Second
	// Each request of another principal counts as contention for contentionPerRequest, accumulating up to maxContention. So 50
	// requests per second mean constant contention, and a short gap in them does not let a flood in.
	contentionPerRequest, maxContention = 20 * time.Millisecond, time.Second
)

// throttleState is the throttling state of an Account.
type throttleState struct {
	seenRequests   uint64      // Book.requests at the last check
	checkedAt      time.Time   // the time of the last check
	contendedUntil time.Time   // until when other principals compete
	limiters       [3]*limiter // for Calls, Blocks and Readers; separate, because a transaction waits for its calls
	workRate       workRate
	answerEstimate int64 // a decaying maximum of the work of recent answers
	// What the silo sends without a request has a separate queue, because other principals cause much of it.
	requested, sent queue
}

// isThrottled reports whether the principal is currently throttled.
func (a *Account) isThrottled(now time.Time) bool {
	// countRequest adds the principal's own requests to seenRequests, so the difference is the requests of others.
	if others := a.book.requests - a.seenRequests; others > 0 {
		a.contendedUntil = extendContention(a.contendedUntil, a.checkedAt, others, now)
	}
	a.seenRequests, a.checkedAt = a.book.requests, now
	return a.book.Pace > 0 && a.limits[Rate] >= 0 && now.Before(a.contendedUntil)
}

// extendContention returns the new end of contention, after other principals have made more requests since the given time.
func extendContention(until, since time.Time, requests uint64, now time.Time) time.Time {
	remaining := max(until.Sub(now), since.Sub(now)) + time.Duration(min(requests, 1<<32))*contentionPerRequest
	return now.Add(min(remaining, maxContention))
}

// countRequest counts a request of this principal, which is contention for the others.
func (a *Account) countRequest(now time.Time) {
	a.book.contendedUntil = extendContention(a.book.contendedUntil, now, 1, now)
	a.book.requests++
	a.seenRequests++
}

// Begin admits a request of the resource Calls, Blocks or Readers, until End is called. If it returns a Place, the request must
// wait for that permit and for the Turn that Request returns, and release the permit afterwards.
func (a *Account) Begin(r Resource, bytes int64, now time.Time) (*Place, *wire.OverQuota) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()

	if overQuota := a.acquire(r, 1); overQuota != nil {
		return nil, overQuota
	}

	overQuota := a.acquire(Bytes, bytes)
	if overQuota == nil {
		overQuota = a.spend(Rate, 1, now)
		if overQuota != nil {
			a.setUsed(Bytes, a.used[Bytes]-bytes)
		}
	}

	if overQuota != nil {
		a.setUsed(r, a.used[r]-1)
		return nil, overQuota
	}

	a.countRequest(now)
	if !a.isThrottled(now) {
		a.charge(&a.requested, Unit, now)
		return nil, nil
	}

	if a.limiters[r-Calls] == nil {
		a.limiters[r-Calls] = new(limiter)
	}

	p := &Place{Time: maxPermitTime, book: a.book, limiter: a.limiters[r-Calls]}
	if r == Readers {
		p.Time = readerPermitTime
	}

	// There are enough permits to reach the principal's Rate even if each request keeps its permit for all of maxPermitTime.
	p.limiter.basePermits = int(max(min(a.limits[Rate]/int64(time.Second/maxPermitTime), 1<<20), a.book.Places, 1))
	p.limiter.enter(p)
	return p, nil
}

// End ends a request that Begin has admitted.
func (a *Account) End(r Resource, bytes int64) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	a.setUsed(r, a.used[r]-1)
	a.setUsed(Bytes, a.used[Bytes]-bytes)
}

// Notified is like Work, for a request that cannot be refused because it has no answer. Its Turn also waits for the Rate.
func (a *Account) Notified(work int64, now time.Time) Turn {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()

	a.countRequest(now)
	turn := a.charge(&a.requested, work, now)

	// If Rate has an explicit limit, the request overdraws its token bucket, spent[0], and its Turn waits until the debt is repaid.
	if limit, period := a.limits[Rate], resourceInfo[Rate].wait; limit > 0 {
		maxDebt := time.Duration(max(a.used[Sessions], 1)) * maxDebtPerSession
		if delay := a.spent[0].overdraw(refillTime(1, limit, period), period, maxDebt, now); delay > 0 {
			turn.account = a
			turn.earliest = now.Add(delay)
		}
	}

	return turn
}

// Work charges work that the principal has requested, in bytes transferred. The work must wait for the returned Turn.
func (a *Account) Work(work int64, now time.Time) Turn {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	return a.charge(&a.requested, work, now)
}

// Request is like Work, for a request that has a permit. Many requests may begin before the first has its answer. So Request also
// charges in advance for an answer like the recent ones, and returns that amount as prepaid, to be passed to Answered. Only later
// requests wait for that charge, and only until Answered has refunded it.
func (a *Account) Request(now time.Time) (turn Turn, prepaid int64) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	turn = a.charge(&a.requested, Unit, now)
	a.addWork(&a.requested, a.answerEstimate)
	return turn, a.answerEstimate
}

// Answered charges the work of an answer, in place of the prepaid estimate. The next request waits for that work.
func (a *Account) Answered(work, prepaid int64, now time.Time) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	a.answerEstimate = max(work, a.answerEstimate*7/8)
	a.charge(&a.requested, max(work-prepaid, 0), now)
	a.requested.done += float64(max(prepaid-work, 0))
}

// Sends is like Work, for data that the silo sends to the principal without a request.
func (a *Account) Sends(work int64, now time.Time) Turn {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	return a.charge(&a.sent, work, now)
}
