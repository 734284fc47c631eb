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
// between the connection and the handlers. To throttle the other side, the meter returns a Pause, during which this side reads
// nothing. Insist is for that other side: it repeats a request that a quota has refused.

// Meter limits the resources that the other side of a session uses on this side.
type Meter interface {
	// Serve calls the handler of a request, or refuses it. It runs on the request's goroutine, and may wait.
	Serve(ctx context.Context, service Service, b []byte, handle func(context.Context, []byte) ([]byte, error)) ([]byte, error)
	// Received is called for each frame, and Notified for each notification that has a handler. The reader waits out the returned
	// pause.
	Received(bytes, chunks int) Pause
	Notified(service Service, bytes int) Pause
	// Sends is called for each notification that this side sends. The sender waits out the returned pause.
	Sends(bytes int) Pause
}

// Pause returns how long to wait before calling it again, or zero when the pause is over. A nil Pause means no wait.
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

	c.session.readerBusy.Store(true) // The time of the pause must not count as silence of the other side.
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

// await waits until a pause is over. It returns false if ctx or the session ends first.
func (s *Session) await(ctx context.Context, p Pause) bool {
	for p != nil {
		if d := p(); d <= 0 {
			break
		} else if !s.sleep(ctx, d) {
			return false
		}
	}

	return true
}

// sleep waits for d. It returns false if ctx or the session ends first.
func (s *Session) sleep(ctx context.Context, d time.Duration) bool {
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
	// maxJitter limits the random time that Insist adds to a wait, so that callers that were refused together do not retry
	// together.
	maxJitter = time.Second
	// maxWait is the longest wait before a retry that Insist accepts.
	maxWait = 30 * time.Second
)

// Insist is Request with retries: after a *wire.OverQuota, it waits as long as that error specifies, and sends the request again.
// It returns the refusal if ctx would end first, or the wait is longer than 30 seconds.
func (s *Session) Insist(ctx context.Context, service Service, class Class, b []byte) ([]byte, error) {
	for jitter := 10 * time.Millisecond; ; jitter = backoff.Next(jitter, maxJitter) {
		answer, err := s.Request(ctx, service, class, b)
		overQuota, ok := errors.AsType[*wire.OverQuota](err)
		if !ok || errors.Is(err, wire.ErrUnknown) || overQuota.Wait > maxWait {
			return answer, err
		}

		wait := overQuota.Wait + rand.N(jitter)
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= wait || !s.sleep(ctx, wait) {
			return nil, err
		}
	}
}
