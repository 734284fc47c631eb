package remote

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// maxPending and maxPendingBytes bound the one-way calls that are on their way.
	maxPending, maxPendingBytes = 10_000, 64 << 20
	// maxSending is how many of them are requests at a time. The rest of the session's room is for other calls.
	maxSending = 256
	// settleTime is how long Close waits for them.
	settleTime = 5 * time.Second
)

// outbox makes one-way calls in the background.
type outbox struct {
	sending chan struct{} // maxSending
	calls   sync.WaitGroup

	mu     sync.Mutex
	counts wire.OneWayCounts
	bytes  int
	closed bool
}

// OneWay returns what became of the one-way calls that were made through the link.
func (l *Link) OneWay() wire.OneWayCounts {
	o := &l.engine.outbox
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.counts
}

// send returns when a one-way call is on its way. The call keeps the deadline of ctx, and not its end.
func (e *engine) send(ctx context.Context, c *call) error {
	o, size := &e.outbox, len(c.Body)
	if err := e.link.fits(size); err != nil {
		return c.fail(ctx, err)
	}
	if err := o.begin(size); err != nil {
		return c.fail(ctx, err)
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(defaultTimeout)
	}
	go func() {
		ctx, cancel := context.WithDeadline(e.link.life, deadline)
		defer cancel()
		select {
		case o.sending <- struct{}{}:
			_, err := e.deliver(ctx, c)
			<-o.sending
			o.finish(size, err)
		case <-ctx.Done():
			o.finish(size, ctx.Err())
		}
	}()
	return nil
}

func (o *outbox) begin(size int) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return errClosed
	}
	if n := o.counts.Pending; n >= maxPending || n > 0 && o.bytes+size > maxPendingBytes {
		o.counts.Refused++
		return fmt.Errorf("%d one-way calls with %d bytes are on their way from this node: %w", n, o.bytes, wire.ErrOverloaded)
	}
	o.counts.Pending++
	o.bytes += size
	o.calls.Add(1)
	return nil
}

func (o *outbox) finish(size int, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.counts.Pending--
	o.bytes -= size
	o.calls.Done()
	switch own, _ := err.(*wire.CallError); {
	case err == nil:
		o.counts.Delivered++
	case own != nil && own.Cause == wire.ErrUnknown:
		o.counts.Unknown++
	default:
		o.counts.Undelivered++
	}
}

// close takes no more calls, and waits a while for those that are on their way.
func (o *outbox) close() {
	o.mu.Lock()
	o.closed = true
	o.mu.Unlock()
	settled := make(chan struct{})
	go func() { // It ends with the link at the latest.
		o.calls.Wait()
		close(settled)
	}()
	late := time.NewTimer(settleTime)
	defer late.Stop()
	select {
	case <-settled:
	case <-late.C:
	}
}
