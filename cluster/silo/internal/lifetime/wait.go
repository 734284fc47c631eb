package lifetime

import (
	"errors"
	"sync"
)

// AtOnce does something with each of some things, all at the same time, and waits for that.
func AtOnce[T any](all []T, do func(T) error) error {
	errs := make([]error, len(all))
	var doing sync.WaitGroup
	for i, one := range all {
		doing.Go(func() { errs[i] = do(one) })
	}

	doing.Wait()
	return errors.Join(errs...)
}

// Signal wakes who waits on a channel with room for one.
func Signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// IsClosed says whether a channel is closed on which nothing is sent.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
