package session

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A small request may have a large answer. So a handler calls Reserve before it builds an answer, and Keep once it has the bytes.
// Reserve waits while the answers that are being built or are not yet sent fill the session's limit, which is Config.MaxMessage
// bytes. Bytes that really are in memory also count against the Budget, which refuses and never waits. A reservation does not
// count against the Budget.
//
// The bytes of an answer are reserved (Reserve), then held by the handler (Keep), then unsent (queueAnswer), and free once the
// writer has taken them (releaseAnswers). Reservations are granted in the order of their calls. Handlers that hold bytes could
// fill the limit and wait for each other. So one request at a time may exceed the limit: see answerMemory.overLimit.

// Budget is memory that several sessions share. Its methods do not wait, and do not call a session.
type Budget interface {
	// Take takes bytes from the budget, or returns the reason why it cannot. The other side gets that error, so it should be a
	// wire.ErrOverloaded.
	Take(bytes int) error
	Give(bytes int)
}

const (
	// smallAnswer is what a request takes from the Budget besides its bytes. So an answer of that size is never refused.
	smallAnswer = 4 << 10
	// A refusal is the answer to a request whose handler was not started. Each queued refusal beyond the first freeRefusals takes
	// refusalBytes from the Budget.
	freeRefusals, refusalBytes = 256, 512
	// reservationsPerLimit is how many of the largest reservations fill the session's limit.
	reservationsPerLimit = 16
	// reservationTimeout is how long a reservation lasts. A handler that takes longer is presumably waiting for something, and
	// must not hold up the others.
	reservationTimeout = 100 * time.Millisecond
)

// answerMemory counts the bytes that use the session's limit for answers. Session.mu guards it.
type answerMemory struct {
	building int // reserved or held by handlers
	unsent   int // in the queues
	waiting  []*reservation
	// overLimit is the one request that may reserve although the limit is reached, as long as few answers are waiting to be sent.
	// This guarantees that an answer of any size can be built.
	overLimit *requestContext
}

type reservation struct {
	request *requestContext
	bytes   int
	granted chan struct{}
}

// requestContext is the context of a request of the other side. Session.mu guards its fields.
type requestContext struct {
	context.Context
	session             *Session
	reserved, heldBytes int         // bytes, by Reserve and by Keep
	expiry              *time.Timer // ends the reservation after reservationTimeout
	answered            bool
}

type requestKey struct{}

// Value implements context.Context.
func (r *requestContext) Value(key any) any {
	if _, isRequestKey := key.(requestKey); isRequestKey {
		return r
	}
	return r.Context.Value(key)
}

// Reserve waits until there is capacity for more bytes of the answer to the request that ctx belongs to. A handler calls it
// before it builds or fetches those bytes. The reservation ends with [Keep], with the answer, or after a tenth of a second. The
// error is a wire.ErrNotExecuted. With any other context, Reserve does nothing.
func Reserve(ctx context.Context, bytes int) error {
	r, _ := ctx.Value(requestKey{}).(*requestContext)
	if r == nil {
		return nil
	}

	s := r.session
	res := &reservation{request: r, bytes: min(bytes, s.config.MaxMessage/reservationsPerLimit)}
	s.mu.Lock()
	if (len(s.answers.waiting) == 0 || s.answers.overLimit == r) && s.grant(res) {
		s.mu.Unlock()
		return nil
	}
	res.granted = make(chan struct{})
	s.answers.waiting = append(s.answers.waiting, res)
	s.mu.Unlock()

	select {
	case <-res.granted:
	case <-ctx.Done():
	}

	if ctx.Err() == nil {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.answers.waiting = slices.DeleteFunc(s.answers.waiting, func(other *reservation) bool { return other == res })
	s.grantWaiting()
	return fmt.Errorf("%w while earlier answers of the session waited to be read: %w", ctx.Err(), wire.ErrNotExecuted)
}

// Keep converts the reservation of ctx's request into bytes that its handler now holds. They count until the answer is complete.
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

	err := s.takeBudget(bytes)
	if err == nil {
		r.heldBytes += bytes
		s.answers.building += bytes
	}

	s.unreserve(r)
	return err
}

// Hold counts bytes against the Budget until release is called, once. A handler of notifications calls it for the data that it
// retains.
func (s *Session) Hold(bytes int) (release func(), err error) {
	if err := s.takeBudget(bytes); err != nil {
		return nil, err
	}
	return func() { s.returnBudget(bytes) }, nil
}

func (s *Session) takeBudget(bytes int) error {
	if s.config.Budget == nil || bytes <= 0 {
		return nil
	}
	return s.config.Budget.Take(bytes)
}

func (s *Session) returnBudget(bytes int) {
	if s.config.Budget != nil && bytes > 0 {
		s.config.Budget.Give(bytes)
	}
}

// grant grants a reservation if that is possible now, and reports whether it did. The caller holds mu.
func (s *Session) grant(res *reservation) bool {
	answers := &s.answers
	r := res.request
	switch {
	case r.answered || s.ended: // Nothing will be sent.
		return true
	case answers.building+answers.unsent+res.bytes <= s.config.MaxMessage: // It fits.
	case answers.unsent < queueBytes && (answers.overLimit == nil || answers.overLimit == r):
		answers.overLimit = r
	default:
		return false
	}

	r.reserved += res.bytes
	answers.building += res.bytes
	if r.expiry != nil {
		r.expiry.Reset(reservationTimeout)
		return true
	}

	r.expiry = time.AfterFunc(reservationTimeout, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.unreserve(r)
	})

	return true
}

// grantWaiting serves the overLimit request first, and then the others in their order. The caller holds mu.
func (s *Session) grantWaiting() {
	answers := &s.answers
	for len(answers.waiting) > 0 {
		next := 0
		if answers.overLimit != nil {
			next = max(0, slices.IndexFunc(answers.waiting, func(w *reservation) bool { return w.request == answers.overLimit }))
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
	s.answers.building -= r.reserved
	r.reserved = 0
	if s.answers.overLimit == r && r.heldBytes == 0 {
		s.answers.overLimit = nil
	}

	s.grantWaiting()
}

// queueAnswer queues the answer to a request of size bytes. The answer takes over the bytes that the request has taken from the
// Budget, and takes or returns the difference. If the Budget refuses, the answer becomes a failure. The caller holds mu.
func (s *Session) queueAnswer(r *requestContext, size int, answer *message) {
	// Session.admit has taken size and smallAnswer from the Budget, and Keep the rest.
	chargedBytes, neededBytes := size+smallAnswer+r.heldBytes, len(answer.data)
	if s.ended {
		neededBytes = 0
	}

	if err := s.takeBudget(neededBytes - chargedBytes); err != nil {
		// WithoutFate removes the "not executed" from the text, because this request has run.
		cause := fmt.Errorf("there was no memory for the answer of %d bytes (%s): %w",
			neededBytes, truncateDetail(wire.WithoutFate(err.Error())), wire.ErrUnknown)
		answer.kind, answer.data = kindFailure, wire.AppendError(nil, cause, nil)
		neededBytes = len(answer.data)
	}

	s.returnBudget(chargedBytes - neededBytes)
	s.servingBytes += len(answer.data) - size
	s.answers.unsent += neededBytes
	s.answers.building -= r.heldBytes
	r.heldBytes = 0
	r.answered = true

	if r.expiry != nil {
		r.expiry.Stop()
	}

	s.unreserve(r)
	s.push(answer)
}

// addRefusal counts a queued refusal, or returns the reason why the session must end. The caller holds mu.
func (s *Session) addRefusal() error {
	if s.refusals >= maxRefusals || s.refusals >= freeRefusals && s.takeBudget(refusalBytes) != nil {
		return errors.New("requests keep coming, and their answers are not read")
	}
	s.refusals++
	return nil
}

// releaseRefusals records that n refusals have left the queues. The caller holds mu.
func (s *Session) releaseRefusals(n int) {
	s.returnBudget(min(n, s.refusals-freeRefusals) * refusalBytes)
	s.refusals -= n
}

// releaseAnswers records that the given number of answer bytes have left the queues. The caller holds mu.
func (s *Session) releaseAnswers(bytes int) {
	s.answers.unsent -= bytes
	s.returnBudget(bytes)
	s.grantWaiting()
}
