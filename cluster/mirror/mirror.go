package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the set of held views, and the methods that readers and the owner of the session call. Follow holds a view and
// waits until it has a copy. Attach takes a session (a connection to a silo), and gives each held view a follower (follower.go): a
// goroutine that creates and updates the copy. Methods acquire Copies.mu through lock and unlock, and the unexported methods in
// this file expect the caller to hold it.

var (
	// ErrClosed is returned when a view is read after Close.
	ErrClosed = errors.New("this node is closed, and follows no views")
	// ErrDropped ends the watches of a view whose copy was released or cleared.
	ErrDropped = errors.New("this node has dropped its copy. Watch again to get a new one")
)

// Config configures [Copies]. Only Kinds is required.
type Config struct {
	Kinds map[string]wire.Kind
	// Save stores a record, or deletes it if value is nil. It may keep value. Records must be written in the order of the calls;
	// a crash may lose the last ones. Save is called under the lock of the copies, so it must wait neither for the disk nor for
	// any caller of their methods. If Save is nil, nothing is stored.
	Save func(key string, value []byte)
	// Changed is called, without a lock, when a copy has arrived, changed, failed or been dropped. It must be quick.
	Changed func(viewName string)
	// Now is the clock for Keep. Default time.Now.
	Now func() time.Time
	// Keep is how long a copy stays visible after a silo has last confirmed that it is current. Zero means forever.
	Keep time.Duration
	// NotHeld is wrapped in the error of reading a view without a copy while there is no session. Default session.ErrOffline.
	NotHeld error
	// Contact tries to get a session for a reader that needs one. After an error the reader gives up. If Contact is nil, readers
	// wait.
	Contact func(ctx context.Context) error
}

func (c Config) withDefaults() Config {
	if c.Changed == nil {
		c.Changed = func(string) {}
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.NotHeld == nil {
		c.NotHeld = session.ErrOffline
	}

	return c
}

// Copies are a node's copies of views. Their methods may be called from any goroutine.
type Copies struct {
	config Config
	work   sync.WaitGroup

	mu               sync.Mutex
	views            map[string]*view    // the views that are held
	loading          map[string]*loading // the records that Load has read, by view; nil after the first use
	attachment       *attachment         // nil while there is no session
	lastSubscription uint64              // the number of the last subscription
	wakeup           chan struct{}       // closed and replaced when waiting readers should check again
	changed          []string            // the views for which Config.Changed has not been called yet
	closed           bool
}

// attachment is the attached session. Its context ends with the session, or when it is detached.
type attachment struct {
	session *session.Session
	ctx     context.Context
	cancel  context.CancelFunc
}

// view is a view that is held. Copies.mu guards it.
type view struct {
	name  string
	kind  *wire.NodeKind
	build wire.Build // zero if this node lacks a part of the graph

	contents    *contents // nil if there is no copy
	confirmedAt time.Time // when a silo has last confirmed that the copy is current
	failure     error     // what readers get instead of the copy: a *wire.OperatorError, or a permanent error (isPermanent)
	lastErr     error     // why the last attempt to follow the view failed
	releaseErr  error     // why the view is no longer held

	follower *follower // nil while there is no session
	stored   storeState
}

// New returns an empty set of copies.
func New(c Config) *Copies {
	return &Copies{config: c.withDefaults(), views: map[string]*view{}, loading: map[string]*loading{}, wakeup: make(chan struct{})}
}

// lock takes mu. The first call ends the loading of stored records.
func (c *Copies) lock() {
	c.mu.Lock()
	if c.loading != nil {
		c.finishLoading()
	}
}

// unlock releases mu, and then calls Config.Changed for the views that have changed under it.
func (c *Copies) unlock() {
	changed := c.changed
	c.changed = nil
	c.mu.Unlock()

	for _, viewName := range changed {
		c.config.Changed(viewName)
	}
}

// wakeReaders wakes the readers that wait.
func (c *Copies) wakeReaders() {
	close(c.wakeup)
	c.wakeup = make(chan struct{})
}

func (c *Copies) newView(viewName string) (*view, error) {
	baseView, _ := wire.SplitGroup(viewName)
	kind, err := follow.KindOf(c.config.Kinds, baseView)
	if err != nil {
		return nil, err
	}

	return &view{name: viewName, kind: kind, build: follow.BuildOf(c.config.Kinds, baseView)}, nil
}

// Attach makes all held views follow a silo over s, replacing any earlier session, until s ends or detach is called. s may have
// been started already.
func (c *Copies) Attach(s *session.Session) (detach func()) {
	l := &attachment{session: s}
	l.ctx, l.cancel = context.WithCancel(s.Context())
	s.HandleNotify(session.ServiceViewChanges, func(b []byte) error { return c.handleNotification(l, b) })

	detach = func() {
		c.lock()
		defer c.unlock()

		l.cancel()
		if c.attachment == l {
			c.replaceSession(nil)
		}
	}

	c.lock()
	defer c.unlock()

	if !c.closed {
		c.replaceSession(l)
	}

	context.AfterFunc(l.ctx, detach)
	return detach
}

// replaceSession replaces the session with l, which may be nil, and restarts the followers.
func (c *Copies) replaceSession(l *attachment) {
	if c.attachment != nil {
		c.attachment.cancel()
	}

	c.attachment = l
	for _, v := range c.views {
		// Without the old session, nothing would report that a failure has ended. The copy is a state that the view has had, so
		// show it.
		c.setFailure(v, nil)
		c.restart(v)
	}

	c.wakeReaders()
}

// Follow returns the copy of a view, and holds the view until Release. A stored copy is returned at once, even without a session.
// Otherwise ctx bounds the wait for the first copy. With a wire.Query in ctx, a silo answers that query, and nothing is held.
//
// Errors wrap Config.NotHeld, wire.ErrDenied, wire.ErrNoSuchKind, a *wire.BuildError, a *wire.OperatorError, ErrDropped,
// ErrClosed or the error of ctx. A view that was denied is not held; the next call asks again.
func (c *Copies) Follow(ctx context.Context, viewName string) (wire.Followed, error) {
	if q := wire.QueryOf(ctx); q != nil {
		return nil, c.queryPage(ctx, viewName, q)
	}

	viewName = wire.Following(ctx, viewName) // ctx may select the rows of one key
	c.lock()
	defer c.unlock()

	earlier := c.views[viewName]
	v, err := c.hold(viewName)
	for err == nil {
		switch {
		case v == earlier && errors.Is(v.releaseErr, wire.ErrDenied): // The permission may have been granted between the earlier request and this call.
			v, err = c.hold(viewName)
		case v.releaseErr != nil:
			err = v.releaseErr
		case v.failure != nil:
			err = v.failure
		case c.isVisible(v):
			return v.contents, nil
		default:
			if v.follower != nil && v.follower.listening { // the silo has been silent for longer than Keep
				c.restart(v)
			}

			err = c.wait(ctx, viewName)
			if err != nil && v.lastErr != nil {
				err = fmt.Errorf("%w; last error: %w", err, v.lastErr)
			}
		}
	}

	return nil, err
}

// isPermanent reports whether an error from a silo is one that retrying does not fix.
func isPermanent(err error) bool {
	return errors.Is(err, wire.ErrIncompatible) || errors.Is(err, wire.ErrNoSuchKind) ||
		errors.Is(err, wire.ErrUnsupported) || errors.Is(err, wire.ErrTooLarge)
}

// refusalError converts a silo's refusal of a view into the error that readers get.
func refusalError(name string, err error) error {
	baseView, _ := wire.SplitGroup(name)
	switch {
	case errors.Is(err, wire.ErrNoSuchKind):
		return fmt.Errorf("%w: %w", &wire.BuildError{View: baseView}, err)
	case errors.Is(err, wire.ErrIncompatible):
		return &wire.BuildError{View: baseView}
	}

	return err
}

func (c *Copies) hold(viewName string) (*view, error) {
	if c.closed {
		return nil, ErrClosed
	}
	if v := c.views[viewName]; v != nil {
		return v, nil
	}

	v, err := c.newView(viewName)
	if err != nil {
		return nil, err
	}

	c.views[viewName] = v
	c.saveHeader(v)
	c.restart(v)

	return v, nil
}

// isVisible reports whether readers may see the copy of v.
func (c *Copies) isVisible(v *view) bool {
	return v.contents != nil && (c.config.Keep <= 0 || c.config.Now().Sub(v.confirmedAt) <= c.config.Keep)
}

// wait blocks until wakeReaders is called, and tries to get a session if there is none. It releases the lock while it waits.
func (c *Copies) wait(ctx context.Context, viewName string) error {
	wakeup := c.wakeup
	offline := c.attachment == nil
	c.unlock()
	defer c.lock()

	if offline && c.config.Contact != nil {
		if err := c.config.Contact(ctx); err != nil {
			return fmt.Errorf("view %s: %w: %w", viewName, c.config.NotHeld, err)
		}
	}

	select {
	case <-wakeup:
		return nil
	case <-ctx.Done():
		if offline {
			return fmt.Errorf("view %s: %w: %w", viewName, c.config.NotHeld, context.Cause(ctx))
		}
		return fmt.Errorf("view %s: waiting for its first copy: %w", viewName, context.Cause(ctx))
	}
}

// Release drops the copy of a view, and stops following it. Its watches end with ErrDropped.
func (c *Copies) Release(viewName string) {
	c.lock()
	defer c.unlock()
	if v := c.views[viewName]; v != nil {
		c.forget(v, ErrDropped)
	}
}

// forget deletes everything that is known about a view.
func (c *Copies) forget(v *view, cause error) {
	v.releaseErr = fmt.Errorf("view %s: %w", v.name, cause)
	delete(c.views, v.name)
	c.drop(v, v.releaseErr)
	c.save(headerKey(v.name), nil)
	c.restart(v)
	c.wakeReaders()
}

// drop deletes the copy of a view, and ends its watches.
func (c *Copies) drop(v *view, cause error) {
	if v.contents != nil {
		v.contents.setError(cause)
		c.changed = append(c.changed, v.name)
	}

	v.contents = nil
	v.failure = nil
	c.deleteRecords(v, v.stored.next)
}

// setFailure sets the error that readers and watchers of a view get. Nil clears it.
func (c *Copies) setFailure(v *view, cause error) {
	if cause != nil && !errors.As(cause, new(*wire.BuildError)) {
		cause = fmt.Errorf("view %s: %w", v.name, cause)
	}

	if cause == nil && v.failure == nil || cause != nil && v.failure != nil && cause.Error() == v.failure.Error() {
		return
	}

	v.failure = cause
	if v.contents != nil {
		v.contents.setError(cause)
	}

	c.changed = append(c.changed, v.name)
	c.wakeReaders()
}

// Held returns the names of the views that are held, sorted. Some may have no copy yet.
func (c *Copies) Held() []string {
	c.lock()
	defer c.unlock()
	return slices.Sorted(maps.Keys(c.views))
}

// Clear drops all copies. The views stay held, and are fetched again. Their watches end with ErrDropped.
func (c *Copies) Clear() {
	c.lock()
	defer c.unlock()

	for _, v := range c.views {
		c.drop(v, fmt.Errorf("view %s: %w", v.name, ErrDropped))
		c.restart(v)
	}
}

// Close ends all following and all watches. The stored records are kept, and Save is not called any more.
func (c *Copies) Close() {
	c.lock()
	c.closed = true
	c.replaceSession(nil)

	for _, v := range c.views {
		v.releaseErr = ErrClosed
		if v.contents != nil {
			v.contents.setError(ErrClosed)
		}
	}

	clear(c.views)
	c.unlock()
	c.work.Wait()
}
