package quota

import "time"

// Nobody knows what a request will cost, or how much the machine has to spare. So a principal's speed follows the silo: it
// grows while the processors keep up, and is halved while they do not. It never falls below twice the mean of the other
// principals, so that an honest crowd is not slowed, nor below Book.Pace requests a second.
//
// The queues here hold no requests, only two sums: the work that was charged (given), and the work that the speed has allowed
// so far (done). A Turn has come when done reaches what given was at its charge. No timer runs: each charge and each Wait
// brings the sums, the round and the speed up to date, under Book.mu.

const (
	// Unit is the work of one request, in bytes that travel.
	Unit = 16 << 10
	// workBurst is for how long a principal may save up work.
	workBurst = 250 * time.Millisecond
	// A principal that has not been slowed for calmTime begins with calmPace times the Pace, and gains speed faster.
	calmTime, calmPace = 10 * time.Second, 8
)

// load is a part of a Book: what all principals have done, in rounds of at least windowTime.
type load struct {
	round      uint64
	began      time.Time
	now, last  tally
	busy       bool // in the last round
	lastLasted time.Duration
}

type tally struct {
	work       float64
	principals int
}

// speed is how much work a principal may cause in a second.
type speed struct {
	limit  float64
	round  uint64  // in which it has last looked
	work   float64 // in that round
	waited bool    // likewise
	slowed time.Time
}

// queue has work that is done in its order.
type queue struct {
	given, done float64 // sums of all time. Done is ahead by what is saved up
	at          time.Time
}

// Turn is the turn of some work. The zero value has come.
type Turn struct {
	account  *Account
	queue    *queue
	after    float64 // so much is done
	earliest time.Time
}

// Wait returns how long the turn is likely to take yet; zero if it has come. Ask again in between: speeds change.
func (t Turn) Wait(now time.Time) time.Duration {
	a := t.account
	if a == nil {
		return 0
	}

	wait := max(t.earliest.Sub(now), 0)
	a.book.mu.Lock()
	defer a.book.mu.Unlock()

	if q := t.queue; q != nil && a.advance(q, now) && q.done < t.after {
		a.speed.waited = true
		wait = max(wait, time.Duration((t.after-q.done)/a.speed.limit*float64(time.Second))+time.Microsecond)
	}

	return wait
}

// Waits says whether the turn had not come when it was given.
func (t Turn) Waits() bool { return t.account != nil }

// charge adds work to a queue, and returns its turn.
func (a *Account) charge(q *queue, work int64, now time.Time) Turn {
	paced := a.advance(q, now)
	a.queueUp(q, work)
	if !paced || q.given <= q.done {
		return Turn{}
	}

	a.speed.waited = true
	return Turn{account: a, queue: q, after: q.given}
}

func (a *Account) queueUp(q *queue, work int64) {
	q.given += float64(work)
	a.speed.work += float64(work)
	a.book.load.now.work += float64(work)
}

// advance does the work for which there has been time. It says whether the principal is paced.
func (a *Account) advance(q *queue, now time.Time) (paced bool) {
	paced = a.competes(now)
	if l := a.book.roll(now); a.speed.round != l.round {
		a.speed.adapt(l, a, paced, now)
		l.now.principals++
	}

	most := q.given + a.speed.limit*workBurst.Seconds()
	if elapsed := now.Sub(q.at); !paced {
		q.done = most
		q.at = now
	} else if elapsed >= 0 {
		q.done = min(q.done+a.speed.limit*elapsed.Seconds(), most)
		q.at = now
	}

	return paced
}

// roll begins a new round if it is time.
func (b *Book) roll(now time.Time) *load {
	l := &b.load
	if lasted := now.Sub(l.began); lasted >= windowTime {
		l.round, l.began, l.lastLasted, l.last, l.now = l.round+1, now, lasted, l.now, tally{}
		l.busy = b.Busy != nil && b.Busy()
	}

	return l
}

// adapt sets the limit for the round that has begun, from the round before. used is the principal's own work a second in
// that round. While the principal is not paced, the limit follows used, so pacing begins at its present speed. On a busy
// silo the limit is halved, unless the principal has used little and has not waited. Otherwise it grows if the principal has
// waited.
func (s *speed) adapt(l *load, a *Account, paced bool, now time.Time) {
	others := l.last
	least := float64(max(a.book.Pace, a.limits[Rate])) * Unit
	var used float64
	if s.round == l.round-1 {
		used = s.work / l.lastLasted.Seconds()
		others = tally{others.work - s.work, others.principals - 1}
	}

	if others.principals > 0 {
		least = max(least, 2*others.work/float64(others.principals)/l.lastLasted.Seconds())
	}

	calm := now.Sub(s.slowed) >= calmTime
	switch {
	case !paced:
		s.limit = used
	case l.busy && (used > least || s.waited):
		s.limit = min(s.limit, used) / 2
		s.slowed = now
		calm = false
	case s.waited && calm:
		s.limit *= 2
	case s.waited:
		s.limit *= 1.125
	}

	if calm {
		least = max(least, calmPace*float64(a.book.Pace*Unit))
	}

	*s = speed{limit: max(s.limit, least), round: l.round, slowed: s.slowed}
}

// owesWork says whether a new account would get work done sooner.
func (a *Account) owesWork(now time.Time) bool {
	return now.Sub(a.speed.slowed) < calmTime || a.asked.given-a.asked.done > a.speed.limit*now.Sub(a.asked.at).Seconds()
}
