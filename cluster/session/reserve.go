package session

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A small request may have a large answer. So a handler calls Reserve before it makes one, and Keep when it has the bytes.
// Reserve waits while the session's room is full of answers that are being made, or have not left. That room is
// Config.MaxMessage bytes. Bytes that really are in memory also count against the Budget, which refuses and never waits. A
// reservation does not count there.
//
// The bytes of an answer are reserved (Reserve), then kept (Keep), then unsent (queueAnswer), and free once the writer has taken
// them (answersLeft). Reservations are granted in the order of their calls. Handlers that keep bytes could fill the room and
// wait for each other. So one request at a time may go beyond the room: see answerMemory.ahead.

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

// answerMemory counts the bytes that take the session's room for answers. Session.mu guards it.
type answerMemory struct {
	making  int // reserved or kept by handlers
	unsent  int // in the queues
	waiting []*reservation
	// ahead is the one request that may reserve although the room is full, as long as few answers wait to leave. So an
	// answer of any size gets made.
	ahead *requestContext
}

type reservation struct {
	by      *requestContext
	bytes   int
	granted chan struct{}
}

// requestContext is the context of a request of the other side. Session.mu guards its fields.
type requestContext struct {
	context.Context
	session        *Session
	reserved, kept int         // bytes, by Reserve and by Keep
	expiry         *time.Timer // ends the reservation after reservationTime
	answered       bool
}

type requestKey struct{}

// Value implements context.Context.
func (r *requestContext) Value(key any) any {
	if _, mine := key.(requestKey); mine {
		return r
	}
	return r.Context.Value(key)
}

// Reserve waits until there is room for more bytes of the answer to the request that ctx is of. A handler calls it before
// it makes or fetches them. The reservation ends with [Keep], with the answer, or after a tenth of a second. The error is a
// wire.ErrNotExecuted. Under any other context Reserve does nothing.
func Reserve(ctx context.Context, bytes int) error {
	r, _ := ctx.Value(requestKey{}).(*requestContext)
	if r == nil {
		return nil
	}

	s := r.session
	w := &reservation{by: r, bytes: min(bytes, s.config.MaxMessage/reservations)}
	s.mu.Lock()
	if (len(s.answers.waiting) == 0 || s.answers.ahead == r) && s.grant(w) {
		s.mu.Unlock()
		return nil
	}
	w.granted = make(chan struct{})
	s.answers.waiting = append(s.answers.waiting, w)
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

	s.answers.waiting = slices.DeleteFunc(s.answers.waiting, func(other *reservation) bool { return other == w })
	s.grantWaiting()
	return fmt.Errorf("%w while earlier answers of the session waited to be read: %w", ctx.Err(), wire.ErrNotExecuted)
}

// Keep turns what the request of ctx has reserved into bytes that its handler has now. They count until the answer is made.
// The error is that of the Budget.
func Keep(ctx context.Context, bytes int) error {
	r, _ := ctx.Value(requestKey{}).(*requestContext)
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
		s.answers.making += bytes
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
	answers := &s.answers
	r := w.by
	switch {
	case r.answered || s.ended: // Nothing will be sent.
		return true
	case answers.making+answers.unsent+w.bytes <= s.config.MaxMessage: // It fits.
	case answers.unsent < queueBytes && (answers.ahead == nil || answers.ahead == r):
		answers.ahead = r
	default:
		return false
	}

	r.reserved += w.bytes
	answers.making += w.bytes
	if r.expiry != nil {
		r.expiry.Reset(reservationTime)
		return true
	}

	r.expiry = time.AfterFunc(reservationTime, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.unreserve(r)
	})

	return true
}

// grantWaiting serves the request that is ahead, and then the others in their order. The caller holds mu.
func (s *Session) grantWaiting() {
	answers := &s.answers
	for len(answers.waiting) > 0 {
		next := 0
		if answers.ahead != nil {
			next = max(0, slices.IndexFunc(answers.waiting, func(w *reservation) bool { return w.by == answers.ahead }))
		}

		if !s.grant(answers.waiting[next]) {
			return
		}

		close(answers.waiting[next].granted)
		answers.waiting = slices.Delete(answers.waiting, next, next+1)
	}
}

// unreserve ends the reservations of a request. The caller holds mu.
func (s *Session) unreserve(r *requestContext) {
	s.answers.making -= r.reserved
	r.reserved = 0
	if s.answers.ahead == r && r.kept == 0 {
		s.answers.ahead = nil
	}

	s.grantWaiting()
}

// queueAnswer queues the answer to a request of size bytes. The answer takes over what the request has of the Budget, and
// takes or returns the difference. If the Budget refuses, the answer becomes a failure. The caller holds mu.
func (s *Session) queueAnswer(r *requestContext, size int, answer *message) {
	// Session.admit has taken size and smallAnswer of the Budget, and Keep the rest.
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
	s.answers.unsent += needs
	s.answers.making -= r.kept
	r.kept = 0
	r.answered = true

	if r.expiry != nil {
		r.expiry.Stop()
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
	s.answers.unsent -= bytes
	s.give(bytes)
	s.grantWaiting()
}
