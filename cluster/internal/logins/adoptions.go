package logins

import (
	"context"
	"maps"
	"slices"
	"sync"
)

// A person's first login in a region adopts the principal that the Directory offers for that person, and may store that principal
// and its claims long after it received the offer. If the principal is erased meanwhile, they must not be written to disk after
// the erasure has purged the silos' files. So an erasure waits for those logins.

// adoptions has a channel for each first login on this silo that has received its offer. The channel is closed when the login
// ends.
type adoptions struct {
	mu      sync.Mutex
	running map[chan struct{}]bool
}

// BeginAdoption registers a first login, so that AwaitAdoptions waits until end is called. The caller must check afterwards that
// the offered principal is not erased.
func (d *Directory) BeginAdoption() (end func()) {
	a := &d.adoptions
	ended := make(chan struct{})

	a.mu.Lock()
	defer a.mu.Unlock()

	if a.running == nil {
		a.running = map[chan struct{}]bool{}
	}
	a.running[ended] = true

	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()

		delete(a.running, ended)
		close(ended)
	}
}

// AwaitAdoptions waits for the first logins that have begun. Each has a timeout of a few seconds. d may be nil.
func (d *Directory) AwaitAdoptions(ctx context.Context) error {
	if d == nil {
		return nil
	}

	d.adoptions.mu.Lock()
	running := slices.Collect(maps.Keys(d.adoptions.running))
	d.adoptions.mu.Unlock()

	for _, ended := range running {
		select {
		case <-ended:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}

	return nil
}
