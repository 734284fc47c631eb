package wire

import (
	"context"
	"time"
)

// Grace is how long an application's code may take to return after its context has ended.
const Grace = time.Second

// RunOrAbandon calls f on a separate goroutine, and returns true when f has returned. It returns false if f is still running a
// [Grace] period after ctx has ended. Go cannot stop a goroutine, so f is then left running.
func RunOrAbandon(ctx context.Context, f func()) (returned bool) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()

	select {
	case <-done:
		return true
	case <-ctx.Done():
	}

	select {
	case <-done:
		return true
	case <-time.After(Grace):
		return false
	}
}
