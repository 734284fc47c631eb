package host

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file implements serial execution for conflicting transactions, which exported names call the lane. Before each attempt,
// execution.waitForSerializer takes a ticket, and waits until the ticket holds the coordinator's serializer. The attempt releases
// the serializer when it is submitted or over. It does so early if it waits for another node or a commit, or after
// tuning.Values.LaneTime.

// serializer lets the attempts of one coordinator run one after another, each until it is submitted. Then they do not wound (abort)
// each other. It only decides which attempt waits: locks and validation work as without it.
//
// Serial execution uses one CPU, so it is on only while it pays off. It switches on when more than a quarter of the attempts are
// wounded without having waited for another node or a commit. While it is on, there are no wounds to show whether it is still
// needed. So it switches off after tuning.Values.LaneBlocks attempts, and new wounds switch it on again. If more than a quarter
// of the attempts release it early, it switches off immediately, and stays off for a while.
type serializer struct {
	mu        sync.Mutex
	on        bool
	score     int // the evidence for switching on or off: see updateScore
	remaining int // while on: attempts until it switches off; while off: attempts until it may switch on
	holder    *serialTicket
	since     time.Time // when the holder got the serializer
	waiting   []*serialTicket
	holdTimer *time.Timer // takes the serializer from its holder after tuning.Values.LaneTime
	served    uint64      // the number of attempts that have held the serializer
}

const (
	// serialWeight is the number of ordinary attempts that cancel out one attempt that favors switching.
	serialWeight = 3
	// serialSwitchScore is the score at which the serializer switches: 16 wounds in a row switch it on.
	serialSwitchScore = 16 * serialWeight
	// serialCooldownDivisor divides LaneBlocks to give the cooldown after serial execution has not paid off: 512 attempts, with
	// LaneBlocks at 4,096.
	serialCooldownDivisor = 8
)

// serialTicket is one attempt's use of a serializer. Its fields are guarded by the serializer's mu.
type serialTicket struct {
	serializer *serializer
	ready      chan struct{} // nil unless the attempt had to wait for the serializer
	waited     bool          // the attempt has waited for another node or a commit
}

func (s *serializer) isOn() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.on
}

// count returns how many attempts have held the serializer.
func (s *serializer) count() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.served
}

// enter makes the ticket the holder, or queues it, and reports whether the attempt has to wait. While the serializer is off, it
// does neither.
func (t *serialTicket) enter() (mustWait bool) {
	s := t.serializer
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case !s.on:
	case s.holder == nil:
		s.grant(t)
	default:
		t.ready = make(chan struct{})
		s.waiting = append(s.waiting, t)
	}

	return t.ready != nil
}

// await returns when the attempt may run, or ctx has ended.
func (t *serialTicket) await(ctx context.Context) {
	if t.ready == nil {
		return
	}

	select {
	case <-t.ready:
	case <-ctx.Done():
	}
}

// Leave releases the serializer early, because the attempt begins to wait for another node or a commit. It implements
// link.Branch.Lane.
func (t *serialTicket) Leave() {
	s := t.serializer
	s.mu.Lock()
	defer s.mu.Unlock()

	t.waited = true
	if s.holder == t {
		s.passToNext(true)
	}
}

// end records that the attempt is submitted or over. It is called once. The ticket may be nil.
func (t *serialTicket) end(wounded bool) {
	if t == nil {
		return
	}

	s := t.serializer
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case s.holder == t:
		s.passToNext(false)
	case s.on && t.ready != nil: // it may still be queued, if its context has ended
		s.waiting = slices.DeleteFunc(s.waiting, func(w *serialTicket) bool { return w == t })
	case s.on: // the attempt began while the serializer was off, or has already released it
	case s.remaining > 0: // the cooldown after serial execution that did not pay off
		s.remaining--
	case s.updateScore(wounded && !t.waited):
		s.on, s.remaining = true, tuning.Get().LaneBlocks
	}
}

// updateScore counts an attempt, and reports whether the serializer has to switch on or off. favorsSwitch reports that the
// attempt is evidence for switching. mu must be held.
func (s *serializer) updateScore(favorsSwitch bool) bool {
	if !favorsSwitch {
		s.score = max(s.score-1, 0)
		return false
	}

	s.score += serialWeight
	if s.score < serialSwitchScore {
		return false
	}

	s.score = 0
	return true
}

// grant makes an attempt the holder. mu must be held.
func (s *serializer) grant(t *serialTicket) {
	s.holder = t
	s.since = time.Now()
	s.served++

	if s.holdTimer == nil {
		s.holdTimer = time.AfterFunc(tuning.Get().LaneTime, s.expire)
	} else {
		s.holdTimer.Reset(tuning.Get().LaneTime)
	}

	if t.ready != nil {
		close(t.ready)
	}
}

func (s *serializer) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.holder != nil && time.Since(s.since) >= tuning.Get().LaneTime { // otherwise the timer was set for the previous holder
		s.passToNext(true)
	}
}

// passToNext takes the serializer from its holder, and gives it to the first waiting ticket, or switches it off. mu must be held.
func (s *serializer) passToNext(early bool) {
	s.holder = nil
	s.remaining--
	switch {
	case s.updateScore(early):
		s.switchOff(tuning.Get().LaneBlocks / serialCooldownDivisor)
	case s.remaining <= 0:
		s.switchOff(0)
	case len(s.waiting) > 0:
		first := s.waiting[0]
		s.waiting[0], s.waiting = nil, s.waiting[1:]
		s.grant(first)
	}
}

// switchOff lets all waiting attempts run. The serializer stays off for the given number of attempts. mu must be held.
func (s *serializer) switchOff(attempts int) {
	for _, t := range s.waiting {
		close(t.ready)
	}

	s.on = false
	s.score = 0
	s.remaining = attempts
	s.waiting = nil
}

// usesSerializer reports whether the transaction's attempts count for serial execution, and wait for it. Three kinds of
// transaction do not: those that declare their grains in advance (plan.go) have an order of their own, read-only ones keep no
// locks, and the function of a [Guest] runs on a client.
func (x *execution) usesSerializer() bool {
	return x.Silo && x.clientTxn == nil && x.planner == nil && !x.expectsNoChange && tuning.Get().LaneTime > 0
}

// waitForSerializer returns when the next attempt may run. An error ends the transaction. It takes an unused ticket and returns
// it, or returns nil if the transaction does not use the serializer.
//
// In a grain's turn it waits through Opener.Queue, which releases the turn meanwhile if the application cannot notice that.
// mustYield reports that this is a retry, for which prepareRetry has left it to Queue to release the turn.
func (x *execution) waitForSerializer(ctx context.Context, ticket *serialTicket) (*serialTicket, error) {
	next, mustYield := x.yieldFor, !x.yieldFor.IsPlain()
	x.yieldFor = commit.Holder{}
	if !x.usesSerializer() && !mustYield {
		return nil, nil
	}

	ticket.serializer = &x.serializer
	mustWait := ticket.enter()
	if x.initiator == nil || !mustWait && !mustYield {
		ticket.await(ctx)
		return ticket, nil
	}

	if err := x.initiator.Queue(ctx, next, func() { ticket.await(ctx) }); err != nil {
		ticket.end(false)
		return nil, err
	}

	return ticket, nil
}

// leaveSerializer ends the attempt's ticket, unless it has ended.
func (x *execution) leaveSerializer(wounded bool) {
	x.ticket.end(wounded)
	x.ticket = nil
}
