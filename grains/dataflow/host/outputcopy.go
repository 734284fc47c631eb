package host

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// An outputCopy is shared by the readers of a view on one silo or client. A subscription writes to it, through the methods of sink.
// Readers use it from any goroutine under the read lock, or watch it: each change is queued for the watchers while mu is held, so
// they see the changes in order. session.go implements reads with a session token, and partial.go the reads of processes.

// ErrStopped means that the silo or client on which the view is followed has stopped.
var ErrStopped = errors.New("the node has stopped, and follows no views")

// outputCopy is the copy of an operator's output on this silo or client. It is a wire.Followed, and the sink of its subscription.
type outputCopy struct {
	node              string
	code              uint64        // the Code hash of the view's wire.Build
	ready             chan struct{} // closed at the first snapshot
	stopped           <-chan struct{}
	denied            chan struct{} // closed if this silo or client is not allowed to follow the operator
	closeSubscription func()        // closes the copy's subscription
	onChange          func()        // called after each change, without the lock

	switching     sync.Mutex // locked before mu; see fallback.go
	local         bool       // a local instance (fallback.go) feeds the copy
	subscriptions *fallback  // the subscriptions that currently feed the copy

	refresher refresher

	mu               sync.RWMutex
	copy             wire.Materialized
	frontier         frontiers
	earlierPositions []wire.Frontier     // positions in other histories (frontier.go) that the copy is known to contain; see advance
	subscribeErr     error               // the result of the last attempt to subscribe; explains why there is no first snapshot yet
	failure          *wire.OperatorError // an operator that the output depends on has failed
	buildErr         *wire.BuildError    // set while no silo has the build of the copy
	errChanged       chan struct{}       // closed and replaced when failure or buildErr changes
	watchers         follow.Watchers
	fresh            freshness
}

func newCopy(node string, kind *wire.NodeKind, stopped <-chan struct{}, closeSubscription, onChange func()) *outputCopy {
	return &outputCopy{
		node: node, ready: make(chan struct{}), stopped: stopped, denied: make(chan struct{}), closeSubscription: closeSubscription, onChange: onChange,
		errChanged: make(chan struct{}), copy: kind.Materialize(), watchers: follow.Watchers{Of: kind},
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
func (f *outputCopy) replace(batches [][]byte, next frontiers, restarted bool) error {
	f.mu.Lock()
	added, removed, err := f.copy.Replace(batches)
	first := false
	if err == nil {
		// If the field Ingress differs, a source has started again, even if the instance that feeds the copy has
		// not.
		restarted = restarted || f.frontier.combined().Ingress != next.combined().Ingress
		f.advance(next)
		f.watchers.Tell(added, removed, restarted)

		select {
		case <-f.ready:
		default:
			first = true
			close(f.ready)
		}
	}
	f.mu.Unlock()

	if !first && follow.Len(added)+follow.Len(removed) > 0 { // nothing can have been read before the first snapshot
		f.onChange()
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
	added, removed, err := f.copy.Apply(c.batch)
	if err == nil {
		f.advance(c.frontier)
		f.watchers.Tell(added, removed, c.reset)
	}
	f.mu.Unlock()

	if follow.Len(added)+follow.Len(removed) > 0 {
		f.onChange()
	}

	return err
}

// wantsSnapshot implements sink.
func (f *outputCopy) wantsSnapshot() bool { return false }

// failed implements sink.
func (f *outputCopy) failed(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.subscribeErr = err

	// A BuildError is stored in buildErr, and only a success clears it. Other errors do not affect it.
	if buildErr, isBuildErr := errors.AsType[*wire.BuildError](err); (isBuildErr || err == nil) && isBuildErr != (f.buildErr != nil) {
		f.buildErr = buildErr
		f.notifyErrorChanged()
	}

	// A denial ends the wait for the first snapshot. A copy that already has a snapshot stays readable.
	if errors.Is(err, wire.ErrDenied) {
		select {
		case <-f.ready:
		case <-f.denied:
		default:
			close(f.denied)
		}
	}
}

// denialError returns the reason why this silo or client is not allowed to follow the operator.
func (f *outputCopy) denialError() error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.subscribeErr
}

// setUpstreamFailure implements sink.
func (f *outputCopy) setUpstreamFailure(failure *wire.OperatorError) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failure = failure
	f.notifyErrorChanged()
}

// notifyErrorChanged makes readers check the copy's error again. The caller holds mu.
func (f *outputCopy) notifyErrorChanged() {
	close(f.errChanged)
	f.errChanged = make(chan struct{})
	f.watchers.Wake()
}

// readError returns the error that a reader of the copy gets, or nil. errChanged is closed when that error changes.
func (f *outputCopy) readError() (errChanged <-chan struct{}, err error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.errChanged, f.upstreamError()
}

// upstreamError returns the reason why the copy does not follow its sources, or nil. The caller holds mu.
func (f *outputCopy) upstreamError() error {
	switch {
	case f.buildErr != nil:
		return f.buildErr
	case f.failure != nil:
		return fmt.Errorf("view %s: %w", f.node, f.failure)
	}

	return nil
}

// Watch implements wire.Followed.
func (f *outputCopy) Watch(ctx context.Context, changed func(added, removed any, reset bool) bool) error {
	all, w := f.Tap()
	return w.Run(ctx, all, f.stopped, func() error {
		f.mu.RLock()
		defer f.mu.RUnlock()
		return f.watchError()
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
	return w.Take(), f.frontier.combined(), f.watchError()
}

// watchError returns the error that ends a watch, or nil. The caller holds mu.
func (f *outputCopy) watchError() error {
	if err := f.upstreamError(); err != nil {
		return err
	}

	select {
	case <-f.stopped:
		return ErrStopped
	default:
		return nil
	}
}
