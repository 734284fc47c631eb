package host

import (
	"context"
	"sync"
)

// lifetime stops the goroutines of a host when the host closes. The committer is not among them, because it ends earlier.
type lifetime struct {
	ended   chan struct{}   // closed when no more goroutines may start
	ctx     context.Context // cancelled right after ended is closed
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func newLifetime() *lifetime {
	l := &lifetime{ended: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// hasEnded reports whether no more goroutines may start.
func (l *lifetime) hasEnded() bool {
	select {
	case <-l.ended:
		return true
	default:
		return false
	}
}

// end stops the goroutines and waits for them. starting is the lock that callers hold while they check hasEnded and start a
// goroutine.
func (l *lifetime) end(starting sync.Locker) {
	starting.Lock()
	close(l.ended)
	starting.Unlock()
	l.cancel()
	l.running.Wait()
}

// signal wakes a goroutine that has work to do. Its capacity is 1, so pending signals are coalesced.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

// raise sends the signal without blocking.
func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}
