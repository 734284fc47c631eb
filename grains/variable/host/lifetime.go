package host

import (
	"context"
	"sync"
)

// lifetime stops the goroutines of a host when the host closes. The goroutine that commits is not among them: it ends before.
type lifetime struct {
	ended   chan struct{}   // closed when no more goroutines may begin
	ctx     context.Context // ends right after that
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func newLifetime() *lifetime {
	l := &lifetime{ended: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// over says whether no more goroutines may begin.
func (l *lifetime) over() bool {
	select {
	case <-l.ended:
		return true
	default:
		return false
	}
}

// end stops the goroutines and waits for them. starting is the lock under which others call over and then start one.
func (l *lifetime) end(starting sync.Locker) {
	starting.Lock()
	close(l.ended)
	starting.Unlock()
	l.cancel()
	l.running.Wait()
}

// signal wakes a goroutine that has work to do. Its capacity is 1: signals that it has not received yet count as one.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

// raise never waits.
func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}
