package wire

import (
	"context"
	"sync"
	"sync/atomic"
)

// Barrier makes a client refuse all requests for a time, such as while another cluster has taken the place of its own. While
// it is closed it holds the error to refuse them with, and closing it cancels the requests that wait. The zero Barrier is
// open. It is safe for concurrent use.
type Barrier struct {
	why     atomic.Pointer[error]
	mu      sync.Mutex
	waiting map[*context.CancelCauseFunc]struct{}
}

// Bar closes the barrier with an error that is an ErrNotExecuted. Nil opens it.
func (b *Barrier) Bar(why error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.why.Store(&why)
	if why != nil {
		for cancel := range b.waiting {
			(*cancel)(why)
		}
	}
}

// Barred returns the error that the barrier was closed with, or nil if it is open.
func (b *Barrier) Barred() error {
	if why := b.why.Load(); why != nil {
		return *why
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
