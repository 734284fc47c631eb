package store

import (
	"context"
	"syscall/js"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
)

// lockWait is how long to wait for the lock. After a reload, the previous page may hold it for a moment longer.
const lockWait = time.Second

func lockName(store string) string { return "martinelli store " + store }

// lock takes a Web Lock. The browser releases it when the page ends.
func lock(ctx context.Context, name string) (unlock func(), err error) {
	// The lock is held until the promise that its callback returns is resolved.
	var resolve js.Value
	executor := js.FuncOf(func(_ js.Value, args []js.Value) any {
		resolve = args[0]
		return nil
	})
	held := js.Global().Get("Promise").New(executor)
	executor.Release()

	granted, ended := make(chan struct{}), make(chan error, 1) // ended is buffered, because the caller may have stopped waiting
	abort := js.Global().Get("AbortController").New()
	go func() { // ends when the lock is released, or the request fails
		callback := js.FuncOf(func(js.Value, []js.Value) any {
			close(granted)
			return held
		})
		defer callback.Release()
		options := map[string]any{"signal": abort.Get("signal")}
		_, err := script.Await(context.Background(), js.Global().Get("navigator").Get("locks"), "request", name, options, callback)
		ended <- err
	}()

	select {
	case <-granted:
		return func() {
			resolve.Invoke()
			<-ended
		}, nil
	case err := <-ended:
		return nil, err
	case <-ctx.Done():
		err = ctx.Err()
	case <-time.After(lockWait):
		err = ErrInUse
	}
	abort.Call("abort")
	resolve.Invoke() // in case the lock has just been granted
	return nil, err
}
