package wire

import (
	"context"
	"sync"
	"sync/atomic"
)

// Barrier makes a client refuse all requests temporarily, for example while another cluster has taken the place of the client's
// own cluster. A closed barrier holds the error with which requests are refused, and closing it cancels the waiting requests. The
// zero Barrier is open. It is safe for concurrent use.
type Barrier struct {
	cause   atomic.Pointer[error]
	mu      sync.Mutex
	waiting map[*context.CancelCauseFunc]struct{}
}

// Bar closes the barrier with cause, which is an ErrNotExecuted. A nil cause opens the barrier.
func (b *Barrier) Bar(cause error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.cause.Store(&cause)
	if cause != nil {
		for cancel := range b.waiting {
			(*cancel)(cause)
		}
	}
}

// Barred returns the error that the barrier was closed with, or nil if it is open.
func (b *Barrier) Barred() error {
	if cause := b.cause.Load(); cause != nil {
		return *cause
	}
	return nil
}

// UntilBarred returns a context that ends, with the error of Bar as its cause, when the barrier is closed. Call done when
// the context is no longer needed.
func (b *Barrier) UntilBarred(ctx context.Context) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	b.mu.Lock()
	defer b.mu.Unlock()

	if err := b.Barred(); err != nil {
		cancel(err)
	}
	if b.waiting == nil {
		b.waiting = map[*context.CancelCauseFunc]struct{}{}
	}

	b.waiting[&cancel] = struct{}{}
	return ctx, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.waiting, &cancel)
		cancel(nil)
	}
}
