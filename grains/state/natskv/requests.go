package natskv

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// This file retries individual requests to the bucket while it has no leader or does not answer. The requests of one load or save
// share a deadline, and a timeout that grows.

const (
	// initialTimeout is how long the first request waits for its reply. A server that has died sends no error. Each unanswered
	// request adds half of initialTimeout, so that requests to a slow server eventually succeed too.
	initialTimeout = time.Second
	// operationTimeout limits an operation whose context has no deadline.
	operationTimeout = 30 * time.Second
)

// requests is the state that the requests of one operation share. Some functions take it by value, so that their own writes do
// not set the caller's inDoubt.
type requests struct {
	ctx     context.Context
	timeout time.Duration
	inDoubt bool // an unanswered write may have taken effect, or still may
}

func newRequests(ctx context.Context) (*requests, context.CancelFunc) {
	cancel := func() {}
	if _, bounded := ctx.Deadline(); !bounded {
		ctx, cancel = context.WithTimeout(ctx, operationTimeout)
	}
	return &requests{ctx: ctx, timeout: initialTimeout}, cancel
}

// send sends a request, and retries it until the bucket answers.
func (q *requests) send(request func(context.Context) error) error {
	var cause error
	for attempt := 1; ; attempt++ {
		ctx, cancel := context.WithTimeout(q.ctx, q.timeout)
		err := request(ctx)
		if ctx.Err() != nil {
			q.timeout += initialTimeout / 2
		}

		cancel()
		if !isTransient(err) {
			return err
		}

		if cause == nil || q.ctx.Err() == nil { // the end of the context is less informative than the previous error
			cause = err
		}

		if backOff(q.ctx, 10*attempt) != nil {
			return fmt.Errorf("the bucket does not answer (%w): %w", cause, q.ctx.Err())
		}
	}
}

// Server error codes for which the NATS client has no constants.
const (
	codeUnavailable jetstream.ErrorCode = 10008
	codeNotLeader   jetstream.ErrorCode = 10009
	codeOffline     jetstream.ErrorCode = 10118
)

// isTransient reports whether a request may succeed when the bucket has a leader again.
func isTransient(err error) bool {
	if api, ok := errors.AsType[*jetstream.APIError](err); ok {
		return api.ErrorCode == codeUnavailable || api.ErrorCode == codeNotLeader || api.ErrorCode == codeOffline
	}
	return undelivered(err) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrTimeout) || errors.Is(err, nats.ErrDisconnected)
}

// undelivered reports whether err means that no server has received the request.
func undelivered(err error) bool {
	return errors.Is(err, nats.ErrNoResponders) || errors.Is(err, jetstream.ErrNoStreamResponse) || errors.Is(err, nats.ErrReconnectBufExceeded)
}
