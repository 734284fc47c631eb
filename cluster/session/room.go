package session

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A small request may have a large answer. So a handler reserves room before it makes one, and waits while the answers that
// are being made, or have not left, fill the session's room. That room is Config.MaxMessage. What really is in memory counts
// against the Budget too, which refuses and never waits.

// Budget is memory that several sessions share. Its methods do not wait, and do not call a session.
type Budget interface {
	// Take takes bytes, or says why it does not. The other side gets that error, so it should be a wire.ErrOverloaded.
	Take(bytes int) error
	Give(bytes int)
}

const (
	// smallAnswer is what a request takes of the Budget besides its bytes. So an answer of that size is never refused.
	smallAnswer = 4 << 10
	// Of the refusals that wait to leave, each beyond freeRefusals takes refusalBytes of the Budget.
	freeRefusals, refusalBytes = 256, 512
	// reservations is how many of the largest reservations fill the room.
	reservations = 16
	// reservationTime is how long a reservation lasts. A handler that takes longer waits for something, and must not hold
	// up the others.
	reservationTime = 100 * time.Millisecond
)

// room counts the bytes of answers. Session.mu guards it.
type room struct {
	making  int // reserved or kept by handlers
	unsent  int // in the queues
	waiting []*reservation
	// ahead may go on although the room is full, unless answers wait to leave. So an answer of any size gets made.
	ahead *served
}

type reservation struct {
	by      *served
	bytes   int
	granted chan struct{}
}

// served is the context of a request of the other side. Session.mu guards its fields.
type served struct {
	context.Context
	session        *Session
	reserved, kept int
	lapse          *time.Timer
	answered       bool
}

type servedKey struct{}

// Value implements context.Context.
func (r *served) Value(key any) any {
	if _, mine := key.(servedKey); mine {
		return r
	}
	return r.Context.Value(key)
}

// Reserve waits until there is room for more bytes of the answer to the request that ctx is of. A handler calls it before
// it makes or fetches them. The reservation ends with [Keep], with the answer, or after a tenth of a second. The error is a
// wire.ErrNotExecuted. Under any other context Reserve does nothing.
func Reserve(ctx context.Context, bytes int) error {
	r, _ := ctx.Value(servedKey{}).(*served)
	if r == nil {
		return nil
	}
	s := r.session
	w := &reservation{by: r, bytes: min(bytes, s.config.MaxMessage/reservations)}
	s.mu.Lock()
	if (len(s.room.waiting) == 0 || s.room.ahead == r) && s.grant(w) {
		s.mu.Unlock()
		return nil
	}
	w.granted = make(chan struct{})
	s.room.waiting = append(s.room.waiting, w)
	s.mu.Unlock()
	select {
	case <-w.granted:
	case <-ctx.Done():
	}
	if ctx.Err() == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.room.waiting = slices.DeleteFunc(s.room.waiting, func(other *reservation) bool { return other == w })
	s.grantWaiting()
	return fmt.Errorf("%w while earlier answers of the session waited to be read: %w", ctx.Err(), wire.ErrNotExecuted)
}

// Keep turns what the request of ctx has reserved into bytes that its handler has now. They count until the answer is made.
// The error is that of the Budget.
func Keep(ctx context.Context, bytes int) error {
	r, _ := ctx.Value(servedKey{}).(*served)
	if r == nil {
		return nil
	}
	s := r.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.answered {
		return nil
	}
	err := s.take(bytes)
	if err == nil {
		r.kept += bytes
		s.room.making += bytes
	}
	s.unreserve(r)
	return err
}

// Hold counts bytes against the Budget until release is called, once. A handler of notifications calls it for what it keeps.
func (s *Session) Hold(bytes int) (release func(), err error) {
	if err := s.take(bytes); err != nil {
		return nil, err
	}
	return func() { s.give(bytes) }, nil
}

func (s *Session) take(bytes int) error {
	if s.config.Budget == nil || bytes <= 0 {
		return nil
	}
	return s.config.Budget.Take(bytes)
}

func (s *Session) give(bytes int) {
	if s.config.Budget != nil && bytes > 0 {
		s.config.Budget.Give(bytes)
	}
}

// grant makes a reservation if it may be made now. The caller holds mu.
func (s *Session) grant(w *reservation) bool {
	room, r := &s.room, w.by
	switch {
	case r.answered || s.ended: // Nothing will be sent.
		return true
	case room.making+room.unsent+w.bytes <= s.config.MaxMessage:
	case room.unsent < queueBytes && (room.ahead == nil || room.ahead == r):
		room.ahead = r
	default:
		return false
	}
	r.reserved += w.bytes
	room.making += w.bytes
	if r.lapse != nil {
		r.lapse.Reset(reservationTime)
		return true
	}
	r.lapse = time.AfterFunc(reservationTime, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.unreserve(r)
	})
	return true
}

// grantWaiting serves the request that is ahead, and then the others in their order. The caller holds mu.
func (s *Session) grantWaiting() {
	room := &s.room
	for len(room.waiting) > 0 {
		next := 0
		if room.ahead != nil {
			next = max(0, slices.IndexFunc(room.waiting, func(w *reservation) bool { return w.by == room.ahead }))
		}
		if !s.grant(room.waiting[next]) {
			return
		}
		close(room.waiting[next].granted)
		room.waiting = slices.Delete(room.waiting, next, next+1)
	}
}

// unreserve ends the reservations of a request. The caller holds mu.
func (s *Session) unreserve(r *served) {
	s.room.making -= r.reserved
	if r.reserved = 0; s.room.ahead == r && r.kept == 0 {
		s.room.ahead = nil
	}
	s.grantWaiting()
}

// queueAnswer gives an answer the memory of its request, whose size is given. An answer that needs more than the Budget has
// becomes a failure. The caller holds mu.
func (s *Session) queueAnswer(r *served, size int, answer *message) {
	has, needs := size+smallAnswer+r.kept, len(answer.data)
	if s.ended {
		needs = 0
	}
	if err := s.take(needs - has); err != nil {
		why := fmt.Errorf("there was no memory for the answer of %d bytes (%s): %w", needs, short(wire.WithoutFate(err.Error())), wire.ErrUnknown)
		answer.kind, answer.data = kindFailure, wire.AppendError(nil, why, nil)
		needs = len(answer.data)
	}
	s.give(has - needs)
	s.held += len(answer.data) - size
	s.room.unsent += needs
	s.room.making -= r.kept
	if r.kept, r.answered = 0, true; r.lapse != nil {
		r.lapse.Stop()
	}
	s.unreserve(r)
	s.push(answer)
}

// refusalWaits counts a refusal that is queued, or says why the session must end. The caller holds mu.
func (s *Session) refusalWaits() error {
	if s.refusals >= maxRefusals || s.refusals >= freeRefusals && s.take(refusalBytes) != nil {
		return errors.New("requests keep coming, and their answers are not read")
	}
	s.refusals++
	return nil
}

// refusalsLeft notes that so many refusals are out of the queues. The caller holds mu.
func (s *Session) refusalsLeft(n int) {
	s.give(min(n, s.refusals-freeRefusals) * refusalBytes)
	s.refusals -= n
}

// answersLeft notes that so many bytes of answers are out of the queues. The caller holds mu.
func (s *Session) answersLeft(bytes int) {
	s.room.unsent -= bytes
	s.give(bytes)
	s.grantWaiting()
}
