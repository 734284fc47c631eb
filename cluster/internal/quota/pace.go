package quota

import (
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// While other principals make requests, a principal is paced: it waits, and is not refused. So the queues of the silo stay
// short, and what is refused costs the silo little, however much is sent.

const (
	// placeTime is the longest that a request keeps a place. So slow requests get the rate, and quick ones get more. Readers
	// come back together after each change, and then wait: they keep one for readerTime.
	placeTime, readerTime = 10 * time.Millisecond, time.Millisecond
	// sessionDebt is how much a principal can owe for each of its sessions. Each session that pauses has a turn of its own.
	sessionDebt = 2 * time.Second
	// Unit is the work that a principal may cause for each request of its rate, in bytes that travel.
	Unit = 16 << 10
	// workBurst is for how long a principal may save up work.
	workBurst = 250 * time.Millisecond
	// Each request of another principal means competition for rivalTime, up to maxRivalTime ahead. So 50 a second
	// compete all the time, and a pause of theirs lets no flood in.
	rivalTime, maxRivalTime = 20 * time.Millisecond, time.Second
)

// pace is a part of an Account.
type pace struct {
	seen      uint64    // Book.requests, when it last looked
	looked    time.Time // when that was
	contested time.Time // until when others compete
	work      Bucket
	lanes     [3]*lane // of Calls, Blocks and Readers: a block waits for its calls
}

// paced returns the principal's rate while others compete, and else zero.
func (a *Account) paced(now time.Time) int64 {
	if others := a.book.requests - a.seen; others > 0 {
		if a.contested.Before(a.looked) {
			a.contested = a.looked
		}
		more := time.Duration(min(others, 1<<32)) * rivalTime
		if a.contested = a.contested.Add(more); a.contested.Sub(now) > maxRivalTime {
			a.contested = now.Add(maxRivalTime)
		}
	}
	a.seen, a.looked = a.book.requests, now
	if a.limits[Rate] < 0 || !now.Before(a.contested) {
		return 0
	}
	return max(a.book.Pace, a.limits[Rate])
}

// count notes a request, with which the others compete.
func (a *Account) count() {
	a.book.requests++
	a.seen++
}

// Begin admits a request of Calls, Blocks or Readers, until End. If it returns a place, the request waits for that, and then leaves it.
func (a *Account) Begin(r Resource, bytes int64, now time.Time) (*Place, *wire.OverQuota) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	if over := a.take(r, 1); over != nil {
		return nil, over
	}
	over := a.take(Bytes, bytes)
	if over == nil {
		if over = a.spend(Rate, 1, now); over != nil {
			a.use(Bytes, a.used[Bytes]-bytes)
		}
	}
	if over != nil {
		a.use(r, a.used[r]-1)
		return nil, over
	}
	a.count()
	rate := a.paced(now)
	if rate == 0 {
		return nil, nil
	}
	if a.lanes[r-Calls] == nil {
		a.lanes[r-Calls] = new(lane)
	}
	p := &Place{Time: placeTime, book: a.book, lane: a.lanes[r-Calls]}
	if r == Readers {
		p.Time = readerTime
	}
	p.lane.places = int(max(min(rate/int64(time.Second/placeTime), 1<<20), 1))
	p.lane.enter(p)
	return p, nil
}

// End ends what Begin has admitted.
func (a *Account) End(r Resource, bytes int64) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	a.use(r, a.used[r]-1)
	a.use(Bytes, a.used[Bytes]-bytes)
}

// Notified counts a request that cannot be refused, because it has no answer. It returns how long its session is to pause.
func (a *Account) Notified(work int64, now time.Time) (pause time.Duration) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	a.count()
	if limit, period := a.limits[Rate], rules[Rate].wait; limit > 0 {
		pause = a.spent[0].overdraw(timeOf(1, limit, period), period, a.mostDebt(), now)
	}
	return max(pause, a.charge(work, now))
}

// Work counts work that the principal causes, in bytes that travel. It returns how long to pause before more is done for it.
func (a *Account) Work(work int64, now time.Time) (pause time.Duration) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	return a.charge(work, now)
}

func (a *Account) charge(work int64, now time.Time) time.Duration {
	rate := a.paced(now)
	if rate == 0 {
		a.work = Bucket{}
		return 0
	}
	return a.work.overdraw(timeOf(work, rate, time.Second/Unit), workBurst, a.mostDebt(), now)
}

func (a *Account) mostDebt() time.Duration {
	return time.Duration(max(a.used[Sessions], 1)) * sessionDebt
}
