// Package limiter is internal to the framework: it decides when the runs of a saga may attempt a call that has a rate limit or a
// concurrency limit. A [State] belongs to one step of the saga and one key, under which runs share the limits. Its methods do no
// I/O and read no clock. The host is the code that stores the State and calls its methods.
//
// A run asks for a [Permit] just before each attempt. Under a concurrency limit, the permit comes with a [Lease], which the run
// releases after the attempt. If there is no capacity, the run joins a queue and waits in storage, not in memory. When there is
// capacity, [State.Admit] reserves it for the first runs of the queue, and the host wakes them to ask again. Only a permit has a
// start time, and that time is at most a few seconds ahead. So reservations that an outage has delayed cannot all start at once.
//
// A release can be lost, and a run can end or be deleted without one. So while the queue waits for a lease, [State.Check] makes
// the host ask the runs that hold leases whether they still need them.
//
// The State holds both ends of the queue. The host stores the middle in pages, so no operation costs more with a longer queue.
package limiter

import (
	"hash/fnv"
	"slices"
	"time"
)

const (
	// PageSize is the number of runs in a page of the queue, and the maximum number of runs that can have a reservation at once.
	PageSize = 64
	// wakeLeadTime is how far ahead of their start time runs are woken. It hides the time that waking takes.
	wakeLeadTime = time.Second
	// ReservationTime is how long a woken run has to ask again.
	ReservationTime = 10 * time.Second
	// CheckInterval is how often the run that holds a lease is asked whether it still needs it, while other runs wait.
	CheckInterval = 20 * time.Second
)

// Limits are the limits of a step. A zero field means no limit.
type Limits struct {
	// Interval is the minimum time between the start times of two permits.
	Interval time.Duration
	// Concurrency is how many runs may have a lease.
	Concurrency int
}

// State is what is stored for one key. The zero value has no permits and no queue. A page is a State with only a Head.
//
//pb:options copy append=*Append decode=Decode
type State struct {
	Last         time.Time     `pb:"1"` // the start time of the last permit
	Leases       []Lease       `pb:"2"`
	Reservations []Reservation `pb:"3"`

	// The queue holds the ids of runs: Head, then the pages from FirstPage up to but excluding EndPage, and then Tail.
	Head      []string `pb:"4"`
	FirstPage uint64   `pb:"5"`
	EndPage   uint64   `pb:"6"`
	Tail      []string `pb:"7"`
}

// Lease counts an attempt for the concurrency limit, until the run releases it, it is revoked, or it expires.
type Lease struct {
	Run     uint64    `pb:"1,fixed"` // a hash of the run's id
	Expires time.Time `pb:"2"`

	// Martinelli 0.5 drops these fields when it stores the state.
	ID    string    `pb:"3"` // the run's id
	Check time.Time `pb:"4"` // when the run is to be asked next
}

// Reservation reserves capacity for a run that is being woken.
type Reservation struct {
	Run     string    `pb:"1"`
	Expires time.Time `pb:"2"`
}

// Request asks for a permit.
type Request struct {
	// Lead is the minimum time until the start. It is positive if the run has just missed the start time of a permit.
	Lead time.Duration
	// Lease is how long after its start time the attempt has certainly ended.
	Lease time.Duration
}

// Permit allows one attempt. The zero value means that the run has joined the queue.
type Permit struct {
	Start   time.Time
	Expires time.Time // when the lease expires, which also identifies the lease; zero without a concurrency limit
}

// Clone returns a copy that shares no memory.
func (s State) Clone() State {
	s.Leases, s.Reservations = slices.Clone(s.Leases), slices.Clone(s.Reservations)
	s.Head, s.Tail = slices.Clone(s.Head), slices.Clone(s.Tail)
	return s
}

func hashOf(run string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(run))
	return h.Sum64()
}

func (s *State) hasQueue() bool { return len(s.Head)+len(s.Tail) > 0 || s.FirstPage < s.EndPage }

// earliestStart returns the first start time that the rate limit allows.
func (s *State) earliestStart(l Limits) time.Time { return s.Last.Add(l.Interval) }

// nextStart returns the start time that a run without a reservation can expect.
func (s *State) nextStart(l Limits, now time.Time) time.Time {
	return laterTime(s.earliestStart(l), now).Add(time.Duration(len(s.Reservations)) * l.Interval)
}

func (s *State) isAtConcurrency(l Limits) bool {
	return l.Concurrency > 0 && len(s.Leases)+len(s.Reservations) >= l.Concurrency
}

func (s *State) isFull(l Limits) bool { return len(s.Reservations) >= PageSize || s.isAtConcurrency(l) }

// waitsForLease reports whether the concurrency limit holds up the queue.
func (s *State) waitsForLease(l Limits) bool { return s.hasQueue() && s.isAtConcurrency(l) }

func (s *State) hasCapacity(l Limits, now time.Time) bool {
	return !s.isFull(l) && (l.Interval == 0 || !s.nextStart(l, now).After(now.Add(wakeLeadTime)))
}

// expire drops old leases. A run whose reservation has expired may never have been woken, so it joins the queue again.
func (s *State) expire(now time.Time) {
	s.Leases = slices.DeleteFunc(s.Leases, func(l Lease) bool { return !l.Expires.After(now) })
	s.Reservations = slices.DeleteFunc(s.Reservations, func(r Reservation) bool {
		if r.Expires.After(now) {
			return false
		}
		s.Tail = append(s.Tail, r.Run)
		return true
	})
}

// Acquire returns a permit for a run, or adds the run to the queue. A lease that the run still has is replaced: its last attempt
// has ended, or was lost with its silo.
func (s *State) Acquire(l Limits, run string, r Request, now time.Time) Permit {
	hash := hashOf(run)
	before := len(s.Reservations) + len(s.Leases)
	s.Reservations = slices.DeleteFunc(s.Reservations, func(r Reservation) bool { return r.Run == run })
	s.Leases = slices.DeleteFunc(s.Leases, func(l Lease) bool { return l.Run == hash && l.Expires.After(now) })
	hasPriority := len(s.Reservations)+len(s.Leases) < before || r.Lead > 0
	s.expire(now)
	earliest := now.Add(r.Lead)
	permit := Permit{Start: earliest}
	if l.Interval > 0 {
		permit.Start = laterTime(earliest, s.earliestStart(l))
	}

	switch {
	case !hasPriority && (s.hasQueue() || !s.hasCapacity(l, now)):
		s.Tail = append(s.Tail, run)
		return Permit{}
	case s.isFull(l) || permit.Start.After(earliest.Add(2*wakeLeadTime)):
		s.Head = slices.Insert(s.Head, 0, run)
		return Permit{}
	}

	if l.Interval > 0 {
		s.Last = permit.Start
	}

	if l.Concurrency > 0 {
		permit.Expires = permit.Start.Add(r.Lease)
		s.Leases = append(s.Leases, Lease{Run: hash, Expires: permit.Expires, ID: run, Check: now.Add(CheckInterval)})
	}

	return permit
}

// Release ends the lease of a permit. It leaves a later lease of the same run alone.
func (s *State) Release(run string, p Permit) {
	hash := hashOf(run)
	s.Leases = slices.DeleteFunc(s.Leases, func(l Lease) bool { return l.Run == hash && l.Expires.Equal(p.Expires) })
}

// Check returns the leases whose runs the host must ask now. The host calls Revoke for each run that has no attempt in progress.
//
// Leases that are nearly due are included, so that checks are rare. A new lease is never included, because it could have the same
// expiry as its run's next lease, to which the answer does not apply.
func (s *State) Check(l Limits, now time.Time) (leases []Lease) {
	s.expire(now)
	if !s.waitsForLease(l) {
		return nil
	}

	for i := range s.Leases {
		lease := &s.Leases[i]
		if lease.Check.Before(now.Add(CheckInterval / 2)) {
			lease.Check = now.Add(CheckInterval)
			leases = append(leases, *lease)
		}
	}

	return leases
}

// Revoke lets a lease expire at end, unless it does so earlier. It leaves a later lease of the same run alone.
func (s *State) Revoke(revoked Lease, end time.Time) {
	for i := range s.Leases {
		lease := &s.Leases[i]
		if lease.Run == revoked.Run && lease.Expires.Equal(revoked.Expires) && lease.Expires.After(end) {
			lease.Expires = end
		}
	}
}

// Decline ends the reservation that Admit has made for a run at that time. It leaves a later reservation alone, which may be all
// that keeps the run in the queue.
func (s *State) Decline(run string, admitted time.Time) {
	expires := admitted.Add(ReservationTime)
	s.Reservations = slices.DeleteFunc(s.Reservations, func(r Reservation) bool { return r.Run == run && r.Expires.Equal(expires) })
}

// Admit reserves the available capacity for the runs in Head, and returns the admitted runs. The host wakes them, and calls
// Decline for each run that no longer waits.
func (s *State) Admit(l Limits, now time.Time) (runs []string) {
	s.expire(now)
	if len(s.Head) == 0 && s.FirstPage == s.EndPage {
		s.Head = s.popTailPage()
	}

	for ; len(s.Head) > 0 && s.hasCapacity(l, now); s.Head = s.Head[1:] {
		// A run can be in the queue twice, for example after txn.Run.Resume.
		if run := s.Head[0]; !slices.ContainsFunc(s.Reservations, func(r Reservation) bool { return r.Run == run }) {
			runs = append(runs, run)
			s.Reservations = append(s.Reservations, Reservation{run, now.Add(ReservationTime)})
		}
	}

	return runs
}

// popTailPage takes up to a page of runs from the front of Tail.
func (s *State) popTailPage() []string {
	n := min(len(s.Tail), PageSize)
	runs := s.Tail[:n:n]
	s.Tail = s.Tail[n:]

	return runs
}

// Spill takes a full page out of Tail, and returns the number under which the host must store it. The host calls Spill until runs is nil.
func (s *State) Spill() (page uint64, runs []string) {
	if len(s.Tail) < PageSize {
		return 0, nil
	}

	s.EndPage++

	return s.EndPage - 1, s.popTailPage()
}

// Refill returns the page that the host must move to Head before it calls Admit.
func (s *State) Refill() (page uint64, ok bool) {
	if len(s.Head) > 0 || s.FirstPage == s.EndPage {
		return 0, false
	}
	s.FirstPage++
	return s.FirstPage - 1, true
}

// Due returns when the host must call Check and Admit next. ok is false if the state can be deleted.
func (s *State) Due(l Limits, now time.Time) (at time.Time, ok bool) {
	consider := func(t time.Time) {
		if !ok || t.Before(at) {
			at = t
			ok = true
		}
	}

	for _, r := range s.Reservations {
		consider(r.Expires)
	}

	for _, lease := range s.Leases {
		consider(lease.Expires)
		if s.waitsForLease(l) {
			consider(lease.Check)
		}
	}

	switch {
	case s.hasQueue() && !s.isFull(l) && l.Interval == 0:
		consider(now)
	case s.hasQueue() && !s.isFull(l):
		consider(s.nextStart(l, now).Add(-wakeLeadTime / 2)) // Half of the lead time is then free, so several runs are woken at once.
	case !ok && s.earliestStart(l).After(now):
		consider(s.earliestStart(l))
	}

	return laterTime(at, now), ok
}

func laterTime(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
