package quota

import (
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// While other principals make requests, a principal is paced: it waits, and is not refused. So the queues of the silo stay
// short, and what is refused costs the silo little, however much is sent. This file decides when a principal is paced, and
// has the methods that the gateway calls for each request: Begin, Request, Answered and End. They use the limits of
// quota.go, the places of limiter.go and the speed of work.go.

const (
	// placeTime is the longest that a request keeps a place. So slow requests get the rate, and quick ones get more. Readers
	// come back together after each change, and then wait: they keep one for readerTime.
	placeTime, readerTime = 10 * time.Millisecond, time.Millisecond
	// sessionDebt is how much of a Rate a principal can owe for each of its sessions.
	sessionDebt = 2 * time.Second
	// Each request of another principal means competition for rivalTime, up to maxRivalTime ahead. So 50 a second
	// compete all the time, and a pause of theirs lets no flood in.
	rivalTime, maxRivalTime = 20 * time.Millisecond, time.Second
)

// pace is a part of an Account.
type pace struct {
	seen      uint64      // Book.requests, when it last looked
	looked    time.Time   // when that was
	contested time.Time   // until when others compete
	limiters  [3]*limiter // of Calls, Blocks and Readers: a block waits for its calls
	speed     speed
	answers   int64 // the work of a large one of its recent answers
	// What the silo sends on its own has a queue apart: other principals cause much of it.
	asked, sent queue
}

// competes says whether the principal is paced now.
func (a *Account) competes(now time.Time) bool {
	// count adds the principal's own requests to seen, so the difference is the requests of others.
	if others := a.book.requests - a.seen; others > 0 {
		a.contested = prolonged(a.contested, a.looked, others, now)
	}
	a.seen, a.looked = a.book.requests, now
	return a.book.Pace > 0 && a.limits[Rate] >= 0 && now.Before(a.contested)
}

// prolonged returns until when competition lasts, after more requests since some time.
func prolonged(until, since time.Time, requests uint64, now time.Time) time.Time {
	left := max(until.Sub(now), since.Sub(now)) + time.Duration(min(requests, 1<<32))*rivalTime
	return now.Add(min(left, maxRivalTime))
}

// count notes a request, with which the others compete.
func (a *Account) count(now time.Time) {
	a.book.contested = prolonged(a.book.contested, now, 1, now)
	a.book.requests++
	a.seen++
}

// Begin admits a request of Calls, Blocks or Readers, until End. If it returns a place, the request waits for that and for
// the turn of Request, and then leaves the place.
func (a *Account) Begin(r Resource, bytes int64, now time.Time) (*Place, *wire.OverQuota) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()

	if over := a.take(r, 1); over != nil {
		return nil, over
	}

	over := a.take(Bytes, bytes)
	if over == nil {
		over = a.spend(Rate, 1, now)
		if over != nil {
			a.use(Bytes, a.used[Bytes]-bytes)
		}
	}

	if over != nil {
		a.use(r, a.used[r]-1)
		return nil, over
	}

	a.count(now)
	if !a.competes(now) {
		a.charge(&a.asked, Unit, now)
		return nil, nil
	}

	if a.limiters[r-Calls] == nil {
		a.limiters[r-Calls] = new(limiter)
	}

	p := &Place{Time: placeTime, book: a.book, limiter: a.limiters[r-Calls]}
	if r == Readers {
		p.Time = readerTime
	}

	// There are enough places to reach the principal's Rate even if each request keeps its place for all of placeTime.
	p.limiter.places = int(max(min(a.limits[Rate]/int64(time.Second/placeTime), 1<<20), a.book.Places, 1))
	p.limiter.enter(p)
	return p, nil
}

// End ends what Begin has admitted.
func (a *Account) End(r Resource, bytes int64) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	a.use(r, a.used[r]-1)
	a.use(Bytes, a.used[Bytes]-bytes)
}

// Notified is Work for a request that cannot be refused, because it has no answer. Its turn waits for the Rate too.
func (a *Account) Notified(work int64, now time.Time) Turn {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()

	a.count(now)
	turn := a.charge(&a.asked, work, now)

	// Under a strict Rate the request overdraws that bucket, spent[0], and its turn waits until the debt has refilled.
	if limit, period := a.limits[Rate], rules[Rate].wait; limit > 0 {
		mostDebt := time.Duration(max(a.used[Sessions], 1)) * sessionDebt
		if pause := a.spent[0].overdraw(timeOf(1, limit, period), period, mostDebt, now); pause > 0 {
			turn.account = a
			turn.earliest = now.Add(pause)
		}
	}

	return turn
}

// Work counts work that the principal asks for, in bytes that travel. The work waits for the turn that it gets.
func (a *Account) Work(work int64, now time.Time) Turn {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	return a.charge(&a.asked, work, now)
}

// Request is Work for a request that has a place. Many requests may begin before the first has its answer. So Request also
// charges for an answer like the recent ones, and returns that amount as ahead, for Answered. Only later requests wait for
// that charge, and only until Answered has taken it back.
func (a *Account) Request(now time.Time) (turn Turn, ahead int64) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	turn = a.charge(&a.asked, Unit, now)
	a.queueUp(&a.asked, a.answers)
	return turn, a.answers
}

// Answered counts the work of an answer, in place of what was counted ahead. The next request waits for it.
func (a *Account) Answered(work, ahead int64, now time.Time) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	a.answers = max(work, a.answers*7/8)
	a.charge(&a.asked, max(work-ahead, 0), now)
	a.asked.done += float64(max(ahead-work, 0))
}

// Sends is Work for what the silo sends to the principal without a request.
func (a *Account) Sends(work int64, now time.Time) Turn {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	return a.charge(&a.sent, work, now)
}
