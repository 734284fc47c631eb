package calling

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// CloseTime is how long a closing client waits for its one-way calls.
const CloseTime = 5 * time.Second

var (
	// ErrStopped means that a node accepts no more calls.
	ErrStopped = fmt.Errorf("this node has stopped: %w", wire.ErrNotExecuted)
	// ErrTold ends a one-way call whose outcome is reported to its caller. The outbox does not count that outcome.
	ErrTold = errors.New("the outcome is reported to the caller")
)

// Outbox limits and counts a node's one-way calls that are in flight. The zero value is ready to use, and its methods may be
// called from any goroutine.
type Outbox struct {
	mu       sync.Mutex
	counts   wire.OneWayCounts
	bytes    int
	idle     chan struct{} // closed when no call is in flight; nil while there is no waiter
	lifetime context.Context
	cancel   context.CancelFunc
	closed   bool

	// Deliveries are counted without mu, which the senders contend for. collect moves these counters into counts and bytes.
	_                         [64]byte // padding that gives the counters their own cache line
	delivered, deliveredBytes atomic.Int64
	hasWaiter                 atomic.Bool // idle is not nil
}

// MaxCalls and MaxBytes are the default limits of an outbox: the number of calls, and the size of their encoded arguments.
const MaxCalls, MaxBytes = 10_000, 64 << 20

// Begin admits a call whose arguments take size bytes, if the limits allow it. The returned context has the deadline of ctx, or
// the default deadline, but is not cancelled with ctx. The caller must cancel it, and call End.
func (o *Outbox) Begin(ctx context.Context, size, maxCalls, maxBytes int) (context.Context, context.CancelFunc, error) {
	deadline, err := o.Admit(ctx, size, maxCalls, maxBytes)
	if err != nil {
		return nil, nil, err
	}

	callCtx, cancel := context.WithDeadline(o.lifetime, deadline)
	return callCtx, cancel, nil
}

// Life returns a context that is cancelled when the outbox abandons its calls. It may be called only for a call that was
// admitted.
func (o *Outbox) Life() context.Context { return o.lifetime }

// Admit is like Begin, for a caller that creates the context itself. It returns the deadline.
func (o *Outbox) Admit(ctx context.Context, size, maxCalls, maxBytes int) (time.Time, error) {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(DefaultTimeout)
	}

	return deadline, o.Reserve(size, maxCalls, maxBytes)
}

// Reserve is like Admit, for a caller that also chooses the deadline.
func (o *Outbox) Reserve(size, maxCalls, maxBytes int) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return ErrStopped
	}

	isFull := func() bool { return o.counts.Pending >= maxCalls || o.counts.Pending > 0 && o.bytes+size > maxBytes }
	if isFull() {
		o.collect()
	}
	if isFull() {
		o.counts.Refused++
		return fmt.Errorf("%d one-way calls with %d bytes are on their way from this node, of %d with %d at most",
			o.counts.Pending, o.bytes, maxCalls, maxBytes)
	}

	if o.lifetime == nil {
		o.lifetime, o.cancel = context.WithCancel(context.Background())
	}
	o.counts.Pending++
	o.bytes += size
	return nil
}

// Failed reports whether the error of a call to a grain comes from the method: the method's own error, a panic, or the error of a
// call that the method has made.
func Failed(err error, grain wire.ID) bool {
	call, ok := err.(*wire.CallError)
	return !ok || call.To != grain || call.Cause == wire.ErrPanic
}

// End counts a call that has ended with err.
func (o *Outbox) End(grain wire.ID, size int, err error) {
	if err == nil {
		o.deliveredBytes.Add(int64(size))
		o.delivered.Add(1)

		// Wait sets the flag and then collects, so either Wait sees this delivery or this code sees the flag.
		if o.hasWaiter.Load() {
			o.mu.Lock()
			o.collect()
			o.mu.Unlock()
		}
		return
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case err == ErrTold: // the caller receives the error, so it is not counted
	case Failed(err, grain):
		o.counts.Failed++
	case errors.Is(err, wire.ErrUnknown):
		o.counts.Unknown++
	default:
		o.counts.Undelivered++
	}
	o.counts.Pending--
	o.bytes -= size
	o.collect()
}

// collect frees the capacity of the delivered calls, and wakes Wait if no call is left. The caller holds mu.
func (o *Outbox) collect() {
	delivered := o.delivered.Swap(0)
	o.counts.Delivered += uint64(delivered)
	o.counts.Pending -= int(delivered)
	o.bytes -= int(o.deliveredBytes.Swap(0))

	if o.counts.Pending == 0 && o.idle != nil {
		close(o.idle)
		o.idle = nil
		o.hasWaiter.Store(false)
	}
}

// Counts returns the outcomes of the calls so far.
func (o *Outbox) Counts() wire.OneWayCounts {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.collect()
	return o.counts
}

// Wait waits until no call is in flight, or ctx is done.
func (o *Outbox) Wait(ctx context.Context) {
	o.mu.Lock()
	defer o.mu.Unlock()

	for o.counts.Pending > 0 && ctx.Err() == nil {
		if o.idle == nil {
			o.idle = make(chan struct{})
			o.hasWaiter.Store(true)
		}

		idle := o.idle
		o.collect()
		o.mu.Unlock()

		select {
		case <-idle:
		case <-ctx.Done():
		}

		o.mu.Lock()
	}
}

// Drain stops admitting calls, waits for the calls in flight until ctx is done, and then cancels the remaining ones.
func (o *Outbox) Drain(ctx context.Context) {
	cancelCalls := o.stopAdmitting()
	o.Wait(ctx)
	cancelCalls()
}

// Close stops admitting calls, cancels the calls in flight, and waits for them to end. It waits only until ctx is done, because a
// method that runs on this node may ignore its context.
func (o *Outbox) Close(ctx context.Context) {
	cancelCalls := o.stopAdmitting()
	cancelCalls()
	o.Wait(ctx)
}

func (o *Outbox) stopAdmitting() (cancelCalls func()) {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.closed = true
	if o.cancel == nil {
		return func() {}
	}

	return o.cancel
}
