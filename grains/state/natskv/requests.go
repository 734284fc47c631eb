package natskv

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// This file repeats single requests to the bucket while it has no leader or does not answer. The requests of one load or
// save share a deadline, and a timeout that grows.

const (
	// answerWithin is how long a request waits for its answer at first. A server that has died says nothing. Each request that
	// is not answered adds half of that, so a slow server gets through too.
	answerWithin = time.Second
	// longest bounds an operation whose context has no deadline.
	longest = 30 * time.Second
)

// requests is what the requests of one operation share. A function that takes it by value keeps its own writes out of the
// caller's unsure.
type requests struct {
	ctx    context.Context
	wait   time.Duration
	unsure bool // a write that has got no answer may have had its effect
}

func newRequests(ctx context.Context) (*requests, context.CancelFunc) {
	end := func() {}
	if _, bounded := ctx.Deadline(); !bounded {
		ctx, end = context.WithTimeout(ctx, longest)
	}
	return &requests{ctx: ctx, wait: answerWithin}, end
}

// send makes a request, and again until the bucket answers it.
func (q *requests) send(request func(context.Context) error) error {
	var cause error
	for tries := 1; ; tries++ {
		ctx, cancel := context.WithTimeout(q.ctx, q.wait)
		err := request(ctx)
		if ctx.Err() != nil {
			q.wait += answerWithin / 2
		}

		cancel()
		if !isTransient(err) {
			return err
		}

		if cause == nil || q.ctx.Err() == nil { // that the time is over says less than the error before
			cause = err
		}

		if pause(q.ctx, 10*tries) != nil {
			return fmt.Errorf("the bucket does not answer (%w): %w", cause, q.ctx.Err())
		}
	}
}

// Codes of the server's errors that its client has no names for.
const (
	codeUnavailable jetstream.ErrorCode = 10008
	codeNotLeader   jetstream.ErrorCode = 10009
	codeOffline     jetstream.ErrorCode = 10118
)

// isTransient says whether a request may succeed when the bucket has a leader again.
func isTransient(err error) bool {
	if api, ok := errors.AsType[*jetstream.APIError](err); ok {
		return api.ErrorCode == codeUnavailable || api.ErrorCode == codeNotLeader || api.ErrorCode == codeOffline
	}
	return undelivered(err) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrTimeout) || errors.Is(err, nats.ErrDisconnected)
}

// undelivered says that no server has got a request.
func undelivered(err error) bool {
	return errors.Is(err, nats.ErrNoResponders) || errors.Is(err, jetstream.ErrNoStreamResponse) || errors.Is(err, nats.ErrReconnectBufExceeded)
}
