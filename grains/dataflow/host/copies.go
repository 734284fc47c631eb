package host

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Copies are the copies of operator outputs that the readers on one silo or client use. A silo keeps them when it rejoins the
// cluster and creates a new Host, so that its readers are not interrupted.
type Copies struct {
	stopped <-chan struct{}
	feeder  atomic.Pointer[Follower] // the Follower (follow.go) whose subscriptions keep the copies up to date

	mu  sync.Mutex
	all map[string]*outputCopy // by the name of the graph's node
}

// NewCopies returns an empty set of copies. Their readers end when stopped is closed.
func NewCopies(stopped <-chan struct{}) *Copies {
	return &Copies{stopped: stopped, all: map[string]*outputCopy{}}
}

// adoptCopies makes f the Follower that keeps all copies up to date, and opens a subscription for each existing copy.
func (f *Follower) adoptCopies() {
	f.copies.mu.Lock()
	defer f.copies.mu.Unlock()

	if f.copies.feeder.Swap(f) == f {
		return
	}

	for _, c := range f.copies.all {
		c.setUpstreamFailure(nil)
		f.feed(f.lifetime, c)
	}
}

// copyOf returns the copy of a node's output, and creates it if necessary.
func (cs *Copies) copyOf(node string, kind *wire.NodeKind) (*outputCopy, error) {
	select {
	case <-cs.stopped:
		return nil, ErrStopped
	default:
	}

	cs.mu.Lock()
	defer cs.mu.Unlock()

	c := cs.all[node]
	if c == nil {
		f := cs.feeder.Load()
		lifetime, cancel := context.WithCancel(f.lifetime)
		c = newCopy(node, kind, cs.stopped, cancel, func() { cs.feeder.Load().onChange(node) })
		c.code = f.builds[node].Code
		cs.all[node] = c
		f.feed(lifetime, c)
	}

	return c, nil
}
