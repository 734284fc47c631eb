package lifetime

import (
	"errors"
	"sync"
)

// AtOnce calls do concurrently for each item, waits for all calls, and returns their joined errors.
func AtOnce[T any](items []T, do func(T) error) error {
	errs := make([]error, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		wg.Go(func() { errs[i] = do(item) })
	}

	wg.Wait()
	return errors.Join(errs...)
}

// Signal wakes the goroutine that waits on c, without blocking. c must have capacity 1.
func Signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// IsClosed reports whether c is closed. Nothing may ever be sent on c.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
