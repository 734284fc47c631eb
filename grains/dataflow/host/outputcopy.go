package host

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// An outputCopy is what the readers of a view on one silo or client share. A link writes it, through the methods of sink.
// Readers use it from any goroutine under the read lock, or watch it: each change is queued for the watchers while mu is
// held, so they see the changes in order. session.go has reads with a session token, and whole.go the reads of processes.

// ErrStopped: the node on which the view is followed has stopped.
var ErrStopped = errors.New("the node has stopped, and follows no views")

// outputCopy is this node's copy of an operator's output. It is a wire.Followed, and the sink of its link.
type outputCopy struct {
	node    string
	code    uint64        // see wire.Build
	ready   chan struct{} // closed at the first snapshot
	stopped <-chan struct{}
	denied  chan struct{} // closed when this node may not follow the operator
	end     func()        // ends its link
	changed func()        // told of each change, without the lock

	switching sync.Mutex // comes before mu; see fallback.go
	local     bool       // a local instance feeds it
	links     *fallback  // the links that feed it now

	refresher refresher

	mu       sync.RWMutex
	copy     wire.Materialized
	frontier frontiers
	earlier  []wire.Frontier     // positions in other histories that the copy is known to contain; see advance
	trouble  error               // why there is no first snapshot yet
	failure  *wire.OperatorError // an operator that the output depends on has failed
	orphaned *wire.BuildError    // no silo has the build of the copy
	news     chan struct{}       // closed, and made anew, when failure or orphaned has changed
	watchers follow.Watchers
	fresh    freshness
}

func newCopy(node string, kind *wire.NodeKind, stopped <-chan struct{}, end, changed func()) *outputCopy {
	return &outputCopy{
		node: node, ready: make(chan struct{}), stopped: stopped, denied: make(chan struct{}), end: end, changed: changed,
		news: make(chan struct{}), copy: kind.Materialize(), watchers: follow.Watchers{Of: kind},
	}
}

// Use implements wire.Followed.
func (f *outputCopy) Use(use func(materialized any)) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	use(f.copy.Typed())
}

// Frontier implements wire.Followed.
func (f *outputCopy) Frontier() wire.Frontier {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.frontier.combined()
}

// replace implements sink.
func (f *outputCopy) replace(batches [][]byte, at frontiers, began bool) error {
	f.mu.Lock()
	born, died, err := f.copy.Replace(batches)
	first := false
	if err == nil {
		// If an ingress has another incarnation, a source has started again, even if the instance that feeds the copy has
		// not.
		began = began || f.frontier.combined().Ingress != at.combined().Ingress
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
func (f *outputCopy) change(c *change) error {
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
func (f *outputCopy) wanted() bool { return false }

// failed implements sink.
func (f *outputCopy) failed(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.trouble = err

	// A BuildError makes the copy an orphan, and only a success ends that. Other errors change nothing.
	if gone, is := errors.AsType[*wire.BuildError](err); (is || err == nil) && is != (f.orphaned != nil) {
		f.orphaned = gone
		f.announce()
	}

	// A denial ends the wait for the first snapshot. A copy that has had one stays readable.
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
func (f *outputCopy) refusal() error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.trouble
}

// stalled implements sink.
func (f *outputCopy) stalled(why *wire.OperatorError) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failure = why
	f.announce()
}

// announce has readers look at the error of the copy again. The caller holds mu.
func (f *outputCopy) announce() {
	close(f.news)
	f.news = make(chan struct{})
	f.watchers.Wake()
}

// broken returns the error that a reader of the copy gets, or nil. news is closed when that error changes.
func (f *outputCopy) broken() (news <-chan struct{}, why error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.news, f.fault()
}

// fault returns why the copy does not follow its sources, or nil. The caller holds mu.
func (f *outputCopy) fault() error {
	switch {
	case f.orphaned != nil:
		return f.orphaned
	case f.failure != nil:
		return fmt.Errorf("view %s: %w", f.node, f.failure)
	}

	return nil
}

// Watch implements wire.Followed.
func (f *outputCopy) Watch(ctx context.Context, changed func(born, died any, reset bool) bool) error {
	all, w := f.Tap()
	return w.Run(ctx, all, f.stopped, func() error {
		f.mu.RLock()
		defer f.mu.RUnlock()
		return f.unreadable()
	}, changed)
}

// Tap implements follow.Tapped.
func (f *outputCopy) Tap() (all any, w *follow.Watcher) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.copy.All(), f.watchers.Add()
}

// Drain implements follow.Tapped.
func (f *outputCopy) Drain(w *follow.Watcher) ([]follow.Change, wire.Frontier, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return w.Take(), f.frontier.combined(), f.unreadable()
}

// unreadable is the error that ends a watch, nil if there is none. The caller holds mu.
func (f *outputCopy) unreadable() error {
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
