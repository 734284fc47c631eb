package host

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file handles the queues of ordered calls when slots move and when the silo stops. A slot that is about to move first waits
// for the calls that were queued before (winddown.go), and is then sealed against new turns (seal.go). The calls that are left
// once it has no activations are copied to the slot's target (its next holder), before the slot is released. If the target changes
// before the release is logged, the release has no effect, and the slot is sealed and copied again (view.Seal).
//
// The old holder keeps its copy, because it may get the slot back. Only the silo that holds the slot under the very next fencing
// token runs its copy, and all others drop theirs. So no call runs twice, or after a call that a later holder has queued.
//
// When pools (sets of kinds that the same silos host) are split or merged, the holder forgets its seals, and may serve the slot
// again under the same token. So a copy is also dropped if the slot gets another pool before it has moved (sealID).

const (
	// copyAttempts is how often a queue is sent to a slot's target that does not confirm it.
	copyAttempts = 4
	// copyRetryDelay is the time between those attempts.
	copyRetryDelay = 50 * time.Millisecond
	// parallelCopies is how many queues one seal sends at a time.
	parallelCopies = 64
)

// queuePart is the message that carries a part of a queue. It shares link.ServiceHandover with the message handover. It lacks
// field 3 of that message, so silos of release 0.5 refuse it.
type queuePart struct {
	key   string     `pb:"1"`
	grant view.Grant `pb:"2,enc=link.AppendGrant,dec=link.DecodeGrant,type=link.Grant"` // the sealed slot and its token
	first uint64     `pb:"4"`                                                           // the index of calls[0] in the queue
	calls [][]byte   `pb:"5,limit=maxPartCalls"`                                        // each is a link.CallRequest
	seal  sealID     `pb:"6"`
}

const maxPartCalls = 1024

func appendQueuePart(b []byte, part queuePart) []byte { return putQueuePart(b, &part) }

// decodeQueuePart decodes a part; its calls alias b.
func decodeQueuePart(b []byte) (part queuePart, err error) {
	err = consumeQueuePart(b, &part)
	return part, err
}

// applyMembership processes a new membership.
func (s *orderedQueues) applyMembership(t *view.Table) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.applyMembershipLocked(t)
}

// applyMembershipLocked opens the queues whose slots this silo has acquired under the next token, and removes those whose
// slots have gone elsewhere. A token is the number of the membership in which the slot was acquired.
func (s *orderedQueues) applyMembershipLocked(t *view.Table) {
	previous := cmp.Or(s.membership, t)
	if t.Number <= previous.Number {
		s.membership = previous
		return
	}

	s.membership = t
	next := previous.Number + 1

	maps.DeleteFunc(s.handedOver, func(place view.Place, token uint64) bool {
		row, ok := t.Row(place)
		return !ok || row.Token != token
	})

	for _, q := range s.byGrain {
		row, ok := t.OfSlot(q.id.Kind(), q.slot)
		isHere := ok && row.Holder.ID == s.host.Self
		hasStayed := ok && row.Token <= q.token && (isHere || q.state == queueArriving)

		switch {
		case hasStayed && (q.state == queueOpen || q.seal.isValidIn(t, row)):
		case hasStayed && q.state == queueLeaving:
			s.reopen(q, q.token)
		case hasStayed:
			s.remove(q)
		case isHere && (t.Number == next || row.Token == next): // No other silo can have held it in between.
			s.reopen(q, row.Token)
		case isHere:
			s.reportLoss(q.id, len(q.calls), "this silo has missed changes of the membership, so the grain may have been elsewhere")
			s.remove(q)
		case q.state == queueArriving || slices.Contains(q.copiedTo, row.Holder):
			s.remove(q)
		default:
			s.reportLoss(q.id, len(q.calls), "the grain has moved to a silo that has no copy of them")
			s.remove(q)
		}
	}
}

// reopen lets the calls of a queue run under a token.
func (s *orderedQueues) reopen(q *orderedQueue, token uint64) {
	q.token = token
	q.state = queueOpen
	q.copiedTo = nil

	s.advance(q)
	if q.state == queueOpen {
		s.startGoroutine(q)
	}
}

// backlog takes note of the calls that are now queued in the slots of rows. The returned function adds to busySlots the slots in
// which some of those calls have not finished yet.
func (s *orderedQueues) backlog(rows []view.Row, index view.RowIndex) (addBusy func(busySlots map[view.Place]bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()

	targets := map[*orderedQueue]uint64{}
	for _, q := range s.byGrain {
		if _, ok := index.Find(q.id.Kind(), q.slot); ok {
			targets[q] = q.endedAfterPending()
		}
	}

	return func(busySlots map[view.Place]bool) {
		s.mu.Lock()
		defer s.mu.Unlock()

		for q, target := range targets {
			if q.state == queueOpen && q.endedCount < target {
				i, _ := index.Find(q.id.Kind(), q.slot)
				busySlots[rows[i].Place] = true
			}
		}
	}
}

// interrupt refuses the calls that wait at the queues of sealed slots, so that their callers look for the next holder.
func (s *orderedQueues) interrupt(sealed view.RowIndex) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, q := range s.byGrain {
		if _, ok := sealed.Find(q.id.Kind(), q.slot); ok {
			q.interrupt()
		}
	}
}

// handOver copies the queues of sealed slots, which are given as rows of the membership and have no activations left, to their
// targets.
func (s *orderedQueues) handOver(rows []view.Row) {
	leaving := s.markLeaving(rows)
	if len(leaving) == 0 || s.host.HandOver == nil {
		return
	}

	ctx, cancel := context.WithTimeout(s.host.lifeCtx, handoverTimeout)
	defer cancel()

	var copying sync.WaitGroup
	semaphore := make(chan struct{}, parallelCopies)
	for _, queue := range leaving {
		semaphore <- struct{}{}
		copying.Go(func() {
			s.copyToTarget(ctx, queue)
			<-semaphore
		})
	}
	copying.Wait()
}

// leavingQueue is a snapshot of a queue at the time when it stopped.
type leavingQueue struct {
	queue    *orderedQueue
	target   view.Run
	template queuePart // the fields that all of its parts have in common
	calls    []orderedCall
}

// markLeaving stops the queues of sealed slots, and returns the non-empty queues that their targets have no copy of.
func (s *orderedQueues) markLeaving(rows []view.Row) []leavingQueue {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.applyMembershipLocked(s.host.ownership.newestMembership())
	index := s.membership.IndexRows(rows)
	for _, row := range rows {
		s.handedOver[row.Place] = row.Token
	}

	var leaving []leavingQueue
	for _, q := range s.byGrain {
		i, ok := index.Find(q.id.Kind(), q.slot)
		if !ok || q.token != rows[i].Token || q.state == queueArriving {
			continue
		}

		// A repeated seal keeps its id, so that the copies at earlier targets stay valid. The slot may still go to one of those
		// targets.
		if q.state == queueOpen {
			q.state = queueLeaving
			q.seal = sealID{pool: rows[i].Pool, membership: s.membership.Number}
			q.interrupt()
		}

		target := rows[i].Target
		isElsewhere := target.ID != "" && target.ID != s.host.Self
		if len(q.calls) > 0 && isElsewhere && !slices.Contains(q.copiedTo, target) {
			template := queuePart{key: q.id.Key(), grant: view.Grant{Kind: q.id.Kind(), Slot: q.slot, Token: q.token}, seal: q.seal}
			leaving = append(leaving, leavingQueue{q, target, template, slices.Clone(q.calls)})
		}
	}

	return leaving
}

// copyToTarget sends a queue to the target of its slot. If that fails, the move still proceeds.
func (s *orderedQueues) copyToTarget(ctx context.Context, leaving leavingQueue) {
	q := leaving.queue
	parts := leaving.encode(s.host.Kinds[q.id.Kind()].Grain().Of, s.host.Limit)

	err := s.sendParts(ctx, leaving.target.ID, parts)
	for attempts := 1; err != nil && attempts < copyAttempts && backoff.Sleep(ctx, copyRetryDelay); attempts++ {
		err = s.sendParts(ctx, leaving.target.ID, parts)
	}
	if err != nil {
		s.host.Logger.Warn("ordered calls cannot be sent to the grain's next silo", "grain", q.id.String(), "error", err)
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if q.state == queueLeaving && q.seal == leaving.template.seal {
		q.copiedTo = append(q.copiedTo, leaving.target)
	}
}

func (s *orderedQueues) sendParts(ctx context.Context, dest view.SiloID, parts [][]byte) error {
	for _, part := range parts {
		if _, err := s.host.HandOver(ctx, dest, part); err != nil {
			return err
		}
	}

	return nil
}

// encode returns the messages that carry a queue. Each has at most maxBytes of calls, or else a single call. iface may be nil.
func (l leavingQueue) encode(iface *wire.Interface, maxBytes int) [][]byte {
	var messages [][]byte
	part := l.template
	size := 0

	for i, call := range l.calls {
		encoded := call.encode(iface)
		if len(part.calls) == maxPartCalls || len(part.calls) > 0 && size+len(encoded) > maxBytes {
			messages = append(messages, appendQueuePart(nil, part))
			part.first = uint64(i)
			part.calls = nil
			size = 0
		}

		part.calls = append(part.calls, encoded)
		size += len(encoded)
	}

	return append(messages, appendQueuePart(nil, part))
}

// encode returns the call as a link.CallRequest without a grain.
func (c orderedCall) encode(iface *wire.Interface) []byte {
	req := link.CallRequest{Method: c.method, Args: c.args, Values: c.values, Claims: c.values.Claims()}
	if iface != nil {
		req.Of = *iface
	}
	if cause := c.values.Cause(); cause != nil {
		req.Caused = true
		req.CausePosition = cause.Position()
	}

	return req.Append(nil)
}

// decodeOrderedCall reverses orderedCall.encode, for a grain of this build. The result shares no memory with b.
func decodeOrderedCall(b []byte, kind *wire.GrainKind) (orderedCall, error) {
	req, err := link.DecodeCallRequest(slices.Clone(b))
	if err != nil {
		return orderedCall{}, err
	}
	if kind.Of != nil && !kind.Of.Related(req.Of) {
		return orderedCall{}, wire.ErrIncompatible
	}

	values := req.Values.WithClaims(req.Claims)
	if req.Caused {
		values = values.WithCause(req.CausePosition)
	}

	return orderedCall{method: req.Method, args: req.Args, values: values}, nil
}

// receive stores a part of the queue of a grain that moves here. A part may arrive twice. The error explains why it was not
// stored.
func (s *orderedQueues) receive(part queuePart) error {
	id := wire.NewID(part.grant.Kind, part.key)
	kind := s.host.Kinds[id.Kind()].Grain()
	if kind == nil || part.grant.Slot < 0 || part.grant.Slot >= view.Slots {
		return fmt.Errorf("silo %s does not host %s", s.host.Addr, id)
	}

	var calls []orderedCall
	for _, encoded := range part.calls {
		call, err := decodeOrderedCall(encoded, kind)
		if err != nil {
			return fmt.Errorf("an ordered call of %s: %w", id, err)
		}
		calls = append(calls, call)
	}

	if !kind.HasOrdered() {
		s.hasUndeclaredCalls.Store(true)
	}

	return s.keepCopy(id, part, calls)
}

// keepCopy adds the decoded calls of a part to the copy of a queue.
func (s *orderedQueues) keepCopy(id wire.ID, part queuePart, calls []orderedCall) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.applyMembershipLocked(s.host.ownership.newestMembership())
	row, ok := s.membership.OfSlot(part.grant.Kind, part.grant.Slot)
	q := s.byGrain[id]

	switch {
	case s.host.draining.Load():
		return fmt.Errorf("silo %s is stopping", s.host.Addr)
	case !ok || row.Token > part.grant.Token || !part.seal.isValidIn(s.membership, row), q != nil && q.seal.membership > part.seal.membership:
		return fmt.Errorf("the ordered calls of %s come too late: its slot has changed since", id)
	case s.calls >= 2*s.host.Calls || s.bytes >= 2*s.host.CallBytes:
		return fmt.Errorf("silo %s has no capacity for more ordered calls (Config.Calls, Config.CallBytes)", s.host.Addr)
	}

	if q != nil && q.seal != part.seal { // This silo's membership is behind. With the sender's membership it would have removed this older queue.
		s.remove(q)
		q = nil
	}
	if q == nil {
		q = &orderedQueue{id: id, slot: part.grant.Slot, token: part.grant.Token, state: queueArriving, seal: part.seal}
	}
	if q.state != queueArriving || part.first > uint64(len(q.calls)) {
		return fmt.Errorf("the ordered calls of %s do not follow those that silo %s has", id, s.host.Addr)
	}

	s.byGrain[id] = q
	known := min(len(q.calls)-int(part.first), len(calls))
	for _, call := range calls[known:] {
		s.push(q, call)
	}

	return nil
}

// flush waits until no call is left that this silo can run, or ctx ends. Then it drops the remaining calls, and accepts no new
// ones.
func (s *orderedQueues) flush(ctx context.Context) {
	for delay := minQueueBackoff; !s.closeIfDone(ctx); delay = backoff.Next(delay, maxQueueBackoff) {
		backoff.Sleep(ctx, delay)
	}
}

func (s *orderedQueues) closeIfDone(ctx context.Context) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, q := range s.byGrain {
		grant := view.Grant{Kind: q.id.Kind(), Slot: q.slot, Token: q.token}
		if ctx.Err() == nil && q.state == queueOpen && s.host.Standing().Begin(s.host.Now(), grant) == nil {
			return false
		}
	}

	s.closed = true
	for _, q := range s.byGrain {
		if len(q.copiedTo) == 0 && q.state != queueArriving {
			s.reportLoss(q.id, len(q.calls), "the silo has stopped")
		}
		s.remove(q)
	}

	return true
}
