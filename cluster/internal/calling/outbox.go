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

// CloseTime is how long a client that closes waits for its one-way calls.
const CloseTime = 5 * time.Second

var (
	// ErrStopped says that a node takes nothing more.
	ErrStopped = fmt.Errorf("this node has stopped: %w", wire.ErrNotExecuted)
	// ErrTold ends a one-way call whose caller is told what became of it. It is not counted.
	ErrTold = errors.New("the caller is told")
)

// Outbox bounds and counts the one-way calls that are on their way from a node. The zero value is ready, and its methods
// may be called from any goroutine.
type Outbox struct {
	mu     sync.Mutex
	counts wire.OneWayCounts
	bytes  int
	idle   chan struct{} // closed when nothing is on its way; nil while nobody waits for that
	life   context.Context
	end    context.CancelFunc
	over   bool

	// Deliveries are noted without mu, which the senders take. collect moves them into counts and bytes.
	_                         [64]byte // a cache line of their own
	delivered, deliveredBytes atomic.Int64
	isAwaited                 atomic.Bool // idle is not nil
}

// MaxCalls and MaxBytes are the usual bounds of an outbox, in number and in encoded arguments.
const MaxCalls, MaxBytes = 10_000, 64 << 20

// Begin admits a call with arguments of a size, if the bounds leave room. The call's context has the deadline of ctx or
// the default one, and not its end. The caller must cancel it, and call End.
func (o *Outbox) Begin(ctx context.Context, size, maxCalls, maxBytes int) (context.Context, context.CancelFunc, error) {
	deadline, err := o.Admit(ctx, size, maxCalls, maxBytes)
	if err != nil {
		return nil, nil, err
	}

	own, cancel := context.WithDeadline(o.life, deadline)
	return own, cancel, nil
}

// Life ends when the calls are given up. Only a call that was admitted may ask for it.
func (o *Outbox) Life() context.Context { return o.life }

// Admit is Begin for a caller that makes the context itself. It returns the deadline.
func (o *Outbox) Admit(ctx context.Context, size, maxCalls, maxBytes int) (time.Time, error) {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(DefaultTimeout)
	}

	return deadline, o.Reserve(size, maxCalls, maxBytes)
}

// Reserve is Admit for a caller that also chooses the deadline.
func (o *Outbox) Reserve(size, maxCalls, maxBytes int) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.over {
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

	if o.life == nil {
		o.life, o.end = context.WithCancel(context.Background())
	}
	o.counts.Pending++
	o.bytes += size
	return nil
}

// Failed says whether the error of a call to a grain is its method's: its own, a panic, or that of a call which it has made.
func Failed(err error, to wire.ID) bool {
	call, ok := err.(*wire.CallError)
	return !ok || call.To != to || call.Cause == wire.ErrPanic
}

// End counts a call that has ended with err.
func (o *Outbox) End(to wire.ID, size int, err error) {
	if err == nil {
		o.deliveredBytes.Add(int64(size))
		o.delivered.Add(1)

		// Wait sets the flag and then collects, so one of the two sees the other.
		if o.isAwaited.Load() {
			o.mu.Lock()
			o.collect()
			o.mu.Unlock()
		}
		return
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case err == ErrTold: // the caller has the error, so no count shows it
	case Failed(err, to):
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

// collect gives back the room of the calls that were delivered, and ends Wait if none is left. mu is held.
func (o *Outbox) collect() {
	delivered := o.delivered.Swap(0)
	o.counts.Delivered += uint64(delivered)
	o.counts.Pending -= int(delivered)
	o.bytes -= int(o.deliveredBytes.Swap(0))

	if o.counts.Pending == 0 && o.idle != nil {
		close(o.idle)
		o.idle = nil
		o.isAwaited.Store(false)
	}
}

// Counts says what became of the calls so far.
func (o *Outbox) Counts() wire.OneWayCounts {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.collect()
	return o.counts
}

// Wait waits until nothing is on its way, or ctx ends.
func (o *Outbox) Wait(ctx context.Context) {
	o.mu.Lock()
	defer o.mu.Unlock()

	for o.counts.Pending > 0 && ctx.Err() == nil {
		if o.idle == nil {
			o.idle = make(chan struct{})
			o.isAwaited.Store(true)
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

// Drain takes nothing more, waits for what is on its way until ctx ends, and gives up the rest.
func (o *Outbox) Drain(ctx context.Context) {
	giveUp := o.shut()
	o.Wait(ctx)
	giveUp()
}

// Close takes nothing more, gives up what is on its way, and waits for that until ctx ends: a method that runs
// here may not heed its context.
func (o *Outbox) Close(ctx context.Context) {
	giveUp := o.shut()
	giveUp()
	o.Wait(ctx)
}

func (o *Outbox) shut() (giveUp func()) {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.over = true
	if o.end == nil {
		return func() {}
	}

	return o.end
}
