package host

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// ErrStopped: the node on which the view is followed has stopped.
var ErrStopped = errors.New("the node has stopped, and follows no views")

// follower is this node's copy of an operator's output. It is a wire.Followed, and the sink of its link.
type follower struct {
	node    string
	code    uint64        // see wire.Build
	ready   chan struct{} // closed at the first snapshot
	stopped <-chan struct{}
	denied  chan struct{} // closed when this node may not follow the operator
	end     func()        // of its link
	changed func()        // told of each change, without the lock

	switching sync.Mutex // comes before mu; see fallback.go
	local     bool       // a local station feeds it

	mu       sync.RWMutex
	copy     wire.Materialized
	frontier frontiers
	earlier  []wire.Frontier     // in other histories; it contains them
	trouble  error               // why there is no first snapshot yet
	failure  *wire.OperatorError // why the copy is not what it should be
	orphaned *wire.BuildError    // no silo has the build of the copy
	news     chan struct{}       // closed, and made anew, when one of those two has changed
	watchers follow.Watchers
}

func newCopy(node string, kind *wire.NodeKind, stopped <-chan struct{}, end, changed func()) *follower {
	return &follower{
		node: node, ready: make(chan struct{}), stopped: stopped, denied: make(chan struct{}), end: end, changed: changed,
		news: make(chan struct{}), copy: kind.Materialize(), watchers: follow.Watchers{Of: kind},
	}
}

// Use implements wire.Followed.
func (f *follower) Use(use func(materialized any)) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	use(f.copy.Typed())
}

// Frontier implements wire.Followed.
func (f *follower) Frontier() wire.Frontier {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.frontier.whole()
}

// replace implements sink.
func (f *follower) replace(batches [][]byte, at frontiers, began bool) error {
	f.mu.Lock()
	born, died, err := f.copy.Replace(batches)
	first := false
	if err == nil {
		began = began || f.frontier.whole().Ingress != at.whole().Ingress
		f.advance(at)
		f.watchers.Tell(born, died, began)
		select {
		case <-f.ready:
		default:
			first = true
			close(f.ready)
		}
	}
	f.mu.Unlock()
	if !first && follow.Len(born)+follow.Len(died) > 0 { // nobody has read what was before the first
		f.changed()
	}
	return err
}

// change implements sink.
func (f *follower) change(c *change) error {
	f.mu.Lock()
	if len(c.batch) == 0 {
		f.advance(c.frontier)
		f.mu.Unlock()
		return nil
	}
	born, died, err := f.copy.Apply(c.batch)
	if err == nil {
		f.advance(c.frontier)
		f.watchers.Tell(born, died, c.reset)
	}
	f.mu.Unlock()
	if follow.Len(born)+follow.Len(died) > 0 {
		f.changed()
	}
	return err
}

// wanted implements sink.
func (f *follower) wanted() bool { return false }

// failed implements sink.
func (f *follower) failed(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.trouble = err
	if gone, is := errors.AsType[*wire.BuildError](err); (is || err == nil) && is != (f.orphaned != nil) {
		f.orphaned = gone
		f.announce()
	}
	if errors.Is(err, wire.ErrDenied) {
		select {
		case <-f.ready:
		case <-f.denied:
		default:
			close(f.denied)
		}
	}
}

// refusal is why this node may not follow the operator.
func (f *follower) refusal() error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.trouble
}

// stalled implements sink.
func (f *follower) stalled(why *wire.OperatorError) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failure = why
	f.announce()
}

// announce has readers look at the error of the copy again. The caller holds mu.
func (f *follower) announce() {
	close(f.news)
	f.news = make(chan struct{})
	f.watchers.Wake()
}

// broken is the error of reading the copy, nil if it is what it should be; news is closed when that has changed.
func (f *follower) broken() (news <-chan struct{}, why error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.news, f.fault()
}

// fault is why the copy is not what it should be. The caller holds mu.
func (f *follower) fault() error {
	switch {
	case f.orphaned != nil:
		return f.orphaned
	case f.failure != nil:
		return fmt.Errorf("view %s: %w", f.node, f.failure)
	}
	return nil
}

// Watch implements wire.Followed.
func (f *follower) Watch(ctx context.Context, changed func(born, died any, reset bool) bool) error {
	all, w := f.Tap()
	return w.Run(ctx, all, f.stopped, func() error {
		f.mu.RLock()
		defer f.mu.RUnlock()
		return f.unreadable()
	}, changed)
}

// Tap implements follow.Tapped.
func (f *follower) Tap() (all any, w *follow.Watcher) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.copy.All(), f.watchers.Add()
}

// Drain implements follow.Tapped.
func (f *follower) Drain(w *follow.Watcher) ([]follow.Change, wire.Frontier, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return w.Take(), f.frontier.whole(), f.unreadable()
}

// unreadable is the error that ends a watch, nil if there is none. The caller holds mu.
func (f *follower) unreadable() error {
	if err := f.fault(); err != nil {
		return err
	}
	select {
	case <-f.stopped:
		return ErrStopped
	default:
		return nil
	}
}
