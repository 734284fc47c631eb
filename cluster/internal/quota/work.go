package quota

import "time"

// Neither the cost of a request nor the machine's spare capacity is known in advance. So a principal's work rate adapts to the
// silo's load: it grows while the CPUs keep up, and is halved while they do not. It never falls below twice the mean of the other
// principals, so that a large number of ordinary users is not slowed down, nor below Book.Pace requests per second.
//
// The queues in this file hold no requests, only two sums: the work that was charged (charged), and the work that the work rate has
// allowed so far (done). A Turn is due when done reaches the value that charged had when the Turn was issued. No timer runs: each
// charge and each Wait updates the sums, the interval and the work rate, under Book.mu.

const (
	// Unit is the work of one request, in bytes transferred.
	Unit = 16 << 10
	// workBurst is how long a principal may save up unused work for a burst.
	workBurst = 250 * time.Millisecond
	// A principal that has not been slowed down for slowStartAfter starts at slowStartFactor times Book.Pace, and its work
	// rate grows faster, as in TCP's slow start.
	slowStartAfter, slowStartFactor = 10 * time.Second, 8
)

// load is the part of a Book that measures the work of all principals, in intervals of at least windowTime.
type load struct {
	interval      uint64
	start         time.Time
	current, last tally
	busy          bool // the CPUs were overloaded in the last interval
	lastDuration  time.Duration
}

type tally struct {
	work       float64
	principals int
}

// workRate is how much work a principal may cause per second.
type workRate struct {
	limit    float64
	interval uint64  // the interval in which the work rate was last updated
	work     float64 // the principal's work in that interval
	waited   bool    // the principal had to wait in that interval
	slowedAt time.Time
}

// queue accounts for work that is done in FIFO order.
type queue struct {
	charged, done float64 // running totals. done is ahead of charged by the work that is saved up
	updatedAt     time.Time
}

// Turn says when some work may proceed. The zero value is due immediately.
type Turn struct {
	account   *Account
	queue     *queue
	threshold float64 // the Turn is due when queue.done reaches this value
	earliest  time.Time
}

// Wait returns the estimated time until the Turn is due, or zero if it is due. Call it again while waiting, because work rates
// change.
func (t Turn) Wait(now time.Time) time.Duration {
	a := t.account
	if a == nil {
		return 0
	}

	wait := max(t.earliest.Sub(now), 0)
	a.book.mu.Lock()
	defer a.book.mu.Unlock()

	if q := t.queue; q != nil && a.advance(q, now) && q.done < t.threshold {
		a.workRate.waited = true
		wait = max(wait, time.Duration((t.threshold-q.done)/a.workRate.limit*float64(time.Second))+time.Microsecond)
	}

	return wait
}

// Waits reports whether the Turn was not yet due when it was issued.
func (t Turn) Waits() bool { return t.account != nil }

// charge adds work to a queue, and returns its Turn.
func (a *Account) charge(q *queue, work int64, now time.Time) Turn {
	throttled := a.advance(q, now)
	a.addWork(q, work)
	if !throttled || q.charged <= q.done {
		return Turn{}
	}

	a.workRate.waited = true
	return Turn{account: a, queue: q, threshold: q.charged}
}

func (a *Account) addWork(q *queue, work int64) {
	q.charged += float64(work)
	a.workRate.work += float64(work)
	a.book.load.current.work += float64(work)
}

// advance marks as done the work that the elapsed time allows. It reports whether the principal is throttled.
func (a *Account) advance(q *queue, now time.Time) (throttled bool) {
	throttled = a.isThrottled(now)
	if l := a.book.advanceInterval(now); a.workRate.interval != l.interval {
		a.workRate.adapt(l, a, throttled, now)
		l.current.principals++
	}

	maxDone := q.charged + a.workRate.limit*workBurst.Seconds()
	if elapsed := now.Sub(q.updatedAt); !throttled {
		q.done = maxDone
		q.updatedAt = now
	} else if elapsed >= 0 {
		q.done = min(q.done+a.workRate.limit*elapsed.Seconds(), maxDone)
		q.updatedAt = now
	}

	return throttled
}

// advanceInterval begins a new interval if the current one is over.
func (b *Book) advanceInterval(now time.Time) *load {
	l := &b.load
	if elapsed := now.Sub(l.start); elapsed >= windowTime {
		l.interval, l.start, l.lastDuration, l.last, l.current = l.interval+1, now, elapsed, l.current, tally{}
		l.busy = b.Busy != nil && b.Busy()
	}

	return l
}

// adapt sets the limit for the interval that has just begun, based on the previous interval. used is the principal's own work per
// second in that interval. While the principal is not throttled, the limit follows used, so throttling begins at its current
// work rate. On a busy silo the limit is halved, unless the principal has used little and has not waited. Otherwise the limit grows
// if the principal has waited.
func (s *workRate) adapt(l *load, a *Account, throttled bool, now time.Time) {
	others := l.last
	minLimit := float64(max(a.book.Pace, a.limits[Rate])) * Unit
	var used float64
	if s.interval == l.interval-1 {
		used = s.work / l.lastDuration.Seconds()
		others = tally{others.work - s.work, others.principals - 1}
	}

	if others.principals > 0 {
		minLimit = max(minLimit, 2*others.work/float64(others.principals)/l.lastDuration.Seconds())
	}

	slowStart := now.Sub(s.slowedAt) >= slowStartAfter
	switch {
	case !throttled:
		s.limit = used
	case l.busy && (used > minLimit || s.waited):
		s.limit = min(s.limit, used) / 2
		s.slowedAt = now
		slowStart = false
	case s.waited && slowStart:
		s.limit *= 2
	case s.waited:
		s.limit *= 1.125
	}

	if slowStart {
		minLimit = max(minLimit, slowStartFactor*float64(a.book.Pace*Unit))
	}

	*s = workRate{limit: max(s.limit, minLimit), interval: l.interval, slowedAt: s.slowedAt}
}

// hasWorkDebt reports whether a new account would get work done sooner than this one.
func (a *Account) hasWorkDebt(now time.Time) bool {
	return now.Sub(a.workRate.slowedAt) < slowStartAfter || a.requested.charged-a.requested.done > a.workRate.limit*now.Sub(a.requested.updatedAt).Seconds()
}
