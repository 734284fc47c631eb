package remote

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// maxSending is how many one-way calls may be in flight as requests at a time. The rest of the session's capacity is left for
// other calls.
const maxSending = 256

// OneWay returns the outcomes of the one-way calls that were made through the link.
func (l *Link) OneWay() wire.OneWayCounts { return l.engine.outbox.Counts() }

// sendOneWay adds a one-way call to the outbox, which counts and limits the pending one-way calls, and returns without waiting. A
// goroutine delivers the call, and counts how it has ended.
func (e *engine) sendOneWay(ctx context.Context, c *call) error {
	if err := e.link.checkSize(len(c.Body)); err != nil {
		return c.fail(ctx, err)
	}

	callCtx, cancel, err := e.outbox.Begin(ctx, len(c.Body), calling.MaxCalls, calling.MaxBytes)
	if err == calling.ErrStopped {
		return c.fail(ctx, errClosed)
	} else if err != nil {
		return c.fail(ctx, fmt.Errorf("%w: %w", err, wire.ErrOverloaded))
	}

	go func() {
		defer cancel()

		err := wire.ErrNotExecuted
		select {
		case e.sending <- struct{}{}:
			_, err = e.deliver(callCtx, c)
			<-e.sending
		case <-callCtx.Done():
		}

		if err != nil && calling.Failed(err, c.To) { // Grains do not run on this node, so the error means that the call was not admitted.
			err = &wire.CallError{To: c.To, Cause: err}
		}

		// Judge turns "not executed" into wire.ErrUnknown if an earlier attempt may have run.
		e.outbox.End(c.To, len(c.Body), c.earlier.Judge(err, c.To, c.inv, c.ID))
	}()

	return nil
}
