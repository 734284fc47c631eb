package files

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the idle timeout of calls to the provider. A transfer may take any time while its bytes move, and the time
// that it waits for its own client does not count.

const (
	// maxBlocked limits the calls that have been abandoned and still run. On a network file system that hangs, each call holds a
	// thread, and Go ends a process that has 10,000 threads.
	maxBlocked = 1000
	// stallWarningTime is how long a stall counts towards a health warning.
	stallWarningTime = time.Minute
)

var (
	errStalled = errors.New("the storage has stopped responding")
	errBlocked = errors.New("the provider does not return, although its context has ended")
)

// timeouts runs calls of the provider under an idle timeout. Its zero value is ready, and any goroutine may use it.
type timeouts struct {
	stalls  wire.Failing
	blocked atomic.Int32
}

// watchdog is a context that ends after a time without progress.
type watchdog struct {
	context.Context
	cancel       context.CancelCauseFunc
	limit        time.Duration
	warn, expire *time.Timer
}

// watch returns a running watchdog, which the caller must stop. A stall is recorded after half of the limit, and again at the
// limit. So the status also shows the stalls of clients that give up early.
func (t *timeouts) watch(ctx context.Context, limit time.Duration) *watchdog {
	ctx, cancel := context.WithCancelCause(ctx)
	recordStall := func() {
		if ctx.Err() == nil {
			t.stalls.NoteFor(errStalled, stallWarningTime)
		}
	}

	return &watchdog{ctx, cancel, limit, time.AfterFunc(limit/2, recordStall), time.AfterFunc(limit, func() {
		recordStall()
		cancel(errStalled)
	})}
}

// pause stops the clock, while the transfer waits for its client.
func (w *watchdog) pause() {
	w.warn.Stop()
	w.expire.Stop()
}

// restart starts the clock from zero, with some time on top of the limit.
func (w *watchdog) restart(extra time.Duration) {
	w.warn.Reset(w.limit/2 + extra)
	w.expire.Reset(w.limit + extra)
}

func (w *watchdog) stop() {
	w.cancel(nil)
	w.pause()
}

// explain replaces the error with which a provider has reacted to the timeout. That is usually context.Canceled, which callers
// would mistake for their own cancellation.
func (w *watchdog) explain(err error) error {
	if err == nil || context.Cause(w) != errStalled || errors.Is(err, errStalled) {
		return err
	}
	return fmt.Errorf("%w (last error: %v)", errStalled, err)
}

// run calls f under a watchdog. If f still runs when the time wire.Grace has passed after that context has ended, run abandons it
// and returns errBlocked. A panic of f becomes an error, because f has a goroutine of its own.
func (t *timeouts) run(ctx context.Context, limit time.Duration, f func(*watchdog) error) error {
	if t.blocked.Load() >= maxBlocked {
		return fmt.Errorf("%w, in %d calls. Repair the storage, or restart the silo", errBlocked, maxBlocked)
	}

	w := t.watch(ctx, limit)
	defer w.stop()

	result := make(chan error, 1) // buffered, so that an abandoned f can end
	if wire.RunOrAbandon(w, func() {
		var err error
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("the transfer has panicked: %v", p)
			}
			result <- err
		}()

		err = f(w)
	}) {
		return w.explain(<-result)
	}

	t.blocked.Add(1)
	go func() { // ends with f
		<-result
		t.blocked.Add(-1)
	}()

	return fmt.Errorf("%w: %w", context.Cause(w), errBlocked)
}
