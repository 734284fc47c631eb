package session

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A silo gives each session a Meter, which applies the quotas of the principal (package gateway). This file puts the meter
// between the connection and the handlers. A pause of the reader stops reading, so the other side has to slow down. Insist
// is for that other side: it repeats a request that a quota has refused.

// Meter bounds what the other side of a session takes of this one.
type Meter interface {
	// Serve calls the handler of a request, or refuses it. It runs on the request's goroutine, and may wait.
	Serve(ctx context.Context, service Service, b []byte, handle func(context.Context, []byte) ([]byte, error)) ([]byte, error)
	// Received is told of each frame, and Notified of each notification that has a handler. The reader makes the pause.
	Received(bytes, chunks int) Pause
	Notified(service Service, bytes int) Pause
	// Sends is told of each notification of this side. Its sender makes the pause.
	Sends(bytes int) Pause
}

// Pause returns how long to wait before it is asked again, or zero at its end. Nil is no pause.
type Pause func() time.Duration

// metered is the connection of a session that has a meter.
type metered struct {
	Conn
	session *Session
}

func (c metered) Read(ctx context.Context) ([]byte, error) {
	frame, err := c.Conn.Read(ctx)
	if err != nil {
		return nil, err
	}

	chunks := 0
	for rest := frame; len(rest) > 0; chunks++ {
		_, _, rest, _ = cutChunk(rest) // The assembler finds the error too.
	}

	c.session.handling.Store(true) // The other side is not silent meanwhile.
	c.session.await(ctx, c.session.config.Meter.Received(len(frame), chunks))
	return frame, nil
}

func (s *Session) meterRequests(service Service, h func(context.Context, []byte) ([]byte, error)) func(context.Context, []byte) ([]byte, error) {
	if s.config.Meter == nil || h == nil {
		return h
	}
	return func(ctx context.Context, b []byte) ([]byte, error) { return s.config.Meter.Serve(ctx, service, b, h) }
}

func (s *Session) meterNotifications(service Service, h func([]byte) error) func([]byte) error {
	if s.config.Meter == nil || h == nil {
		return h
	}

	return func(b []byte) error {
		if !s.await(s.ctx, s.config.Meter.Notified(service, len(b))) {
			return nil
		}
		return h(b)
	}
}

// await makes a pause. It returns false if ctx or the session ends first.
func (s *Session) await(ctx context.Context, p Pause) bool {
	for p != nil {
		if d := p(); d <= 0 {
			break
		} else if !s.pause(ctx, d) {
			return false
		}
	}

	return true
}

// pause returns false if ctx or the session ends first.
func (s *Session) pause(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return true
	}

	timer := time.NewTimer(d)
	defer timer.Stop()

	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
	case <-s.ctx.Done():
	}

	return false
}

const (
	// maxSpread bounds what Insist adds to a wait, so that those who were refused together do not come back together.
	maxSpread = time.Second
	// maxWait is the longest that it waits at a time.
	maxWait = 30 * time.Second
)

// Insist is Request, but after a *wire.OverQuota it waits as long as that says, and asks again. It returns the refusal if ctx
// would end first, or the wait is longer than 30 seconds.
func (s *Session) Insist(ctx context.Context, service Service, class Class, b []byte) ([]byte, error) {
	for spread := 10 * time.Millisecond; ; spread = backoff.Next(spread, maxSpread) {
		answer, err := s.Request(ctx, service, class, b)
		over, ok := errors.AsType[*wire.OverQuota](err)
		if !ok || errors.Is(err, wire.ErrUnknown) || over.Wait > maxWait {
			return answer, err
		}

		wait := over.Wait + rand.N(spread)
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= wait || !s.pause(ctx, wait) {
			return nil, err
		}
	}
}
