package backoff

import "sync"

// Tasks counts the goroutines that their owner waits for when it stops. Use it instead of a sync.WaitGroup if a goroutine may be
// started during shutdown: a WaitGroup may panic if it grows from zero during a Wait. The zero value is ready to use, and any
// goroutine may call the methods.
type Tasks struct {
	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup
}

// TryGo runs f on a goroutine that Wait waits for. After Close it does nothing, and returns false.
func (t *Tasks) TryGo(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	if !t.closed {
		t.running.Go(f)
	}

	return !t.closed
}

// Go is TryGo for a function that must run. After Close nobody waits for it, so it has to end soon by itself.
func (t *Tasks) Go(f func()) {
	if !t.TryGo(f) {
		go f()
	}
}

// Close stops counting new goroutines. Call it before Wait.
func (t *Tasks) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
}

// Wait returns when the counted goroutines have ended.
func (t *Tasks) Wait() { t.running.Wait() }
