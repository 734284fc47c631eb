package host

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has serial execution for blocks that collide, which exported names and tunings call the lane. Before each
// attempt, execution.queue takes a ticket, and waits until the ticket holds the coordinator's serializer. The attempt gives
// the serializer up when it is submitted or over. It does so early if it waits for another node or a commit, or after the
// tuning LaneTime.

// serializer lets the attempts of one coordinator run one after another, each until it is submitted. Then they do not wound
// each other. It only decides which attempt waits: locks and validation work as without it.
//
// Serial execution uses one processor, so it is on only while it pays. It switches on when more than a quarter of the
// attempts are wounded without having waited for another node or a commit. While it is on, there are no wounds to show
// whether it is still needed. So it switches off after tuning.Values.LaneBlocks attempts, and new wounds switch it on again.
// If more than a quarter of the attempts give it up early, it switches off at once, and stays off for a while.
type serializer struct {
	mu      sync.Mutex
	on      bool
	score   int // the evidence for switching on or off: see weigh
	left    int // while on: attempts until it switches off; while off: attempts until it may switch on
	holder  *serialTicket
	since   time.Time // when the holder got the serializer
	waiting []*serialTicket
	limit   *time.Timer // takes it from a holder after the tuning LaneTime
	served  uint64      // attempts that have held it
}

const (
	// serialWeight is how many ordinary attempts make up for one that speaks for switching.
	serialWeight = 3
	// serialScore is the score at which the serializer switches: 16 wounds in a row switch it on.
	serialScore = 16 * serialWeight
	// serialPauseDivisor divides LaneBlocks to give the pause after serial execution has not paid: 512 attempts, of 4,096.
	serialPauseDivisor = 8
)

// serialTicket is one attempt's use of a serializer. Its fields are guarded by the serializer's mu.
type serialTicket struct {
	serializer *serializer
	ready      chan struct{} // nil unless it had to wait
	waited     bool          // for another node or a commit
}

func (s *serializer) isOn() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.on
}

// count is how many attempts have held the serializer.
func (s *serializer) count() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.served
}

// enter makes the ticket the holder, or queues it, and says whether the attempt has to wait. While the serializer is off, it
// does neither.
func (v *serialTicket) enter() (waits bool) {
	s := v.serializer
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case !s.on:
	case s.holder == nil:
		s.give(v)
	default:
		v.ready = make(chan struct{})
		s.waiting = append(s.waiting, v)
	}

	return v.ready != nil
}

// await returns when the attempt may run, or ctx has ended.
func (v *serialTicket) await(ctx context.Context) {
	if v.ready == nil {
		return
	}

	select {
	case <-v.ready:
	case <-ctx.Done():
	}
}

// Leave gives the serializer up early, because the attempt begins to wait for another node or a commit. It implements
// link.Branch.Lane.
func (v *serialTicket) Leave() {
	s := v.serializer
	s.mu.Lock()
	defer s.mu.Unlock()

	v.waited = true
	if s.holder == v {
		s.next(true)
	}
}

// end says that the attempt is submitted or over. It is called once. The ticket may be nil.
func (v *serialTicket) end(wounded bool) {
	if v == nil {
		return
	}

	s := v.serializer
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case s.holder == v:
		s.next(false)
	case s.on && v.ready != nil: // it may still be queued, if its context has ended
		s.waiting = slices.DeleteFunc(s.waiting, func(w *serialTicket) bool { return w == v })
	case s.on: // it began while the serializer was off, or has given it up already
	case s.left > 0: // the pause after serial execution that did not pay
		s.left--
	case s.weigh(wounded && !v.waited):
		s.on, s.left = true, tuning.Get().LaneBlocks
	}
}

// weigh counts an attempt, and says whether the serializer has to switch on or off. forChange says that the attempt speaks
// for switching. mu is held.
func (s *serializer) weigh(forChange bool) bool {
	if !forChange {
		s.score = max(s.score-1, 0)
		return false
	}

	s.score += serialWeight
	if s.score < serialScore {
		return false
	}

	s.score = 0
	return true
}

// give makes an attempt the holder; mu is held.
func (s *serializer) give(v *serialTicket) {
	s.holder = v
	s.since = time.Now()
	s.served++

	if s.limit == nil {
		s.limit = time.AfterFunc(tuning.Get().LaneTime, s.expire)
	} else {
		s.limit.Reset(tuning.Get().LaneTime)
	}

	if v.ready != nil {
		close(v.ready)
	}
}

func (s *serializer) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.holder != nil && time.Since(s.since) >= tuning.Get().LaneTime { // else the timer was that of the holder before
		s.next(true)
	}
}

// next takes the serializer from its holder, and gives it to the first waiting ticket, or switches it off. mu is held.
func (s *serializer) next(early bool) {
	s.holder = nil
	s.left--
	switch {
	case s.weigh(early):
		s.switchOff(tuning.Get().LaneBlocks / serialPauseDivisor)
	case s.left <= 0:
		s.switchOff(0)
	case len(s.waiting) > 0:
		first := s.waiting[0]
		s.waiting[0], s.waiting = nil, s.waiting[1:]
		s.give(first)
	}
}

// switchOff lets all waiting attempts run. The serializer stays off for so many attempts. mu is held.
func (s *serializer) switchOff(attempts int) {
	for _, v := range s.waiting {
		close(v.ready)
	}

	s.on = false
	s.score = 0
	s.left = attempts
	s.waiting = nil
}

// usesSerializer says whether the block's attempts count for serial execution, and wait for it. Three kinds of block do not:
// a plan has an order of its own, readers keep no locks, and the function of a [Guest] runs on a client.
func (x *execution) usesSerializer() bool {
	return x.Silo && x.guest == nil && x.planner == nil && !x.expectsNoChange && tuning.Get().LaneTime > 0
}

// queue returns when the next attempt may run. An error ends the block. It returns the unused ticket v, or nil if the
// block does not use the serializer.
//
// In a grain's turn it waits through Opener.Queue, which gives the turn up meanwhile if no program can notice. yields says
// that this is a retry, for which again has left it to Queue to give the turn up.
func (x *execution) queue(ctx context.Context, v *serialTicket) (*serialTicket, error) {
	next, yields := x.yieldFor, !x.yieldFor.IsPlain()
	x.yieldFor = commit.Holder{}
	if !x.usesSerializer() && !yields {
		return nil, nil
	}

	v.serializer = &x.serializer
	waits := v.enter()
	if x.opener == nil || !waits && !yields {
		v.await(ctx)
		return v, nil
	}

	if err := x.opener.Queue(ctx, next, func() { v.await(ctx) }); err != nil {
		v.end(false)
		return nil, err
	}

	return v, nil
}

// leaveSerializer ends the attempt's ticket, unless it has ended.
func (x *execution) leaveSerializer(wounded bool) {
	x.ticket.end(wounded)
	x.ticket = nil
}
