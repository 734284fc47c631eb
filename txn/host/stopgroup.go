package host

import "sync"

// stopGroup counts the goroutines that a coordinator waits for when it stops. A block may still be submitted then, and a
// WaitGroup may panic if it grows during a Wait. So a goroutine that starts after close is not counted. It ends soon by
// itself, because the coordinator's life is over.
type stopGroup struct {
	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup
}

// start runs f on a goroutine.
func (t *stopGroup) start(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		go f()
		return
	}
	t.running.Go(f)
}

func (t *stopGroup) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
}

// wait returns when the counted goroutines have ended.
func (t *stopGroup) wait() { t.running.Wait() }
