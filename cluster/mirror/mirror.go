// Package mirror keeps copies of views over a session, for clients without a listening port and for devices. It builds for the
// browser.
// It is an engine, and not for applications: see docs/stability.md.
//
// A copy that meets a silo first compares a hash of the whole. If that differs, set reconciliation finds the elements that
// differ, at a cost in bytes that does not depend on the size of the view; see package exchange. If much differs, the copy
// fetches a snapshot. Then the silo sends each change. Every step is checked against the hash of the whole before readers see it,
// and readers never see a part of one. The reconciliation uses an invertible Bloom table, which grows until it decodes.
//
// Locks, in the order in which they may be taken: Copies.mu, contents.mu.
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

var (
	// ErrClosed is the error of reading a view after Close.
	ErrClosed = errors.New("this node is closed, and follows no views")
	// ErrDropped ends the watches of a view whose copy was released or cleared.
	ErrDropped = errors.New("this node has dropped its copy. Watch again to get a new one")
)

// Config is what copies are kept with. Only Kinds is required.
type Config struct {
	Kinds map[string]wire.Kind
	// Save stores a record, or deletes it if value is nil. It may keep value. Records must be written in the order of the calls; a
	// crash may lose the last ones. Save is called under the lock of the copies, so it must neither wait for the disk nor for
	// anybody who calls them. Nil: nothing is stored.
	Save func(key string, value []byte)
	// Changed is called, without a lock, when a copy has come, changed, failed or gone. It must be quick.
	Changed func(node string)
	// Now is the clock for Keep. Default time.Now.
	Now func() time.Time
	// Keep is for how long a copy is shown after a silo has last confirmed it. 0: for ever.
	Keep time.Duration
	// NotHeld is wrapped in the error of reading a view without a copy while there is no session. Default session.ErrOffline.
	NotHeld error
	// Contact tries to get a session for a reader that needs one. After an error the reader gives up. Nil: readers wait.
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

	mu           sync.Mutex
	views        map[string]*view    // those that are held
	loading      map[string]*loading // nil from the first use
	link         *link               // nil while there is no session
	subscription uint64              // the last one
	news         chan struct{}       // closed, and made anew, when readers that wait should look again
	changed      []string            // views that Changed has not been told of yet
	closed       bool
}

// link is one session.
type link struct {
	session *session.Session
	ctx     context.Context
	end     context.CancelFunc
}

// view is a view that is held. Copies.mu guards it.
type view struct {
	name  string
	kind  *wire.NodeKind
	build wire.Build // zero: this node lacks a part of the graph

	contents  *contents // nil: there is no copy
	confirmed time.Time
	failure   error // why it does not follow though there is a session: a *wire.OperatorError, or one that is lasting
	trouble   error // why the last try to follow it has failed
	gone      error // why it is not held any more

	follower *follower // nil while there is no session
	stored   stored
}

// New returns copies of no views.
func New(c Config) *Copies {
	return &Copies{config: c.withDefaults(), views: map[string]*view{}, loading: map[string]*loading{}, news: make(chan struct{})}
}

func (c *Copies) lock() {
	c.mu.Lock()
	if c.loading != nil {
		c.finishLoading()
	}
}

// unlock tells Changed what has happened under the lock.
func (c *Copies) unlock() {
	changed := c.changed
	c.changed = nil
	c.mu.Unlock()
	for _, node := range changed {
		c.config.Changed(node)
	}
}

// announce wakes the readers that wait.
func (c *Copies) announce() {
	close(c.news)
	c.news = make(chan struct{})
}

func (c *Copies) newView(node string) (*view, error) {
	whole, _ := wire.SplitGroup(node)
	kind, err := follow.KindOf(c.config.Kinds, whole)
	if err != nil {
		return nil, err
	}
	return &view{name: node, kind: kind, build: follow.BuildOf(c.config.Kinds, whole)}, nil
}

// Attach has all views that are held follow a silo over s, in place of any earlier session. That lasts until s ends or detach is
// called. s may have started.
func (c *Copies) Attach(s *session.Session) (detach func()) {
	l := &link{session: s}
	l.ctx, l.end = context.WithCancel(s.Context())
	s.HandleNotify(session.ServiceViewChanges, func(b []byte) error { return c.notified(l, b) })
	detach = func() {
		c.lock()
		defer c.unlock()
		if l.end(); c.link == l {
			c.relink(nil)
		}
	}
	c.lock()
	defer c.unlock()
	if !c.closed {
		c.relink(l)
	}
	context.AfterFunc(l.ctx, detach)
	return detach
}

func (c *Copies) relink(l *link) {
	if c.link != nil {
		c.link.end()
	}
	c.link = l
	for _, v := range c.views {
		// Nobody could tell us that the view can follow again. The copy is a state that the view has had.
		c.fail(v, nil)
		c.restart(v)
	}
	c.announce()
}

// Follow returns the copy of a view, and holds the view until Release. A stored copy is returned at once, also without a
// session. Otherwise ctx bounds the wait for the first one. With a wire.Query in ctx, a silo answers that and nothing is held.
//
// Errors wrap Config.NotHeld, wire.ErrDenied, wire.ErrNoSuchKind, a *wire.BuildError, a *wire.OperatorError, ErrDropped,
// ErrClosed or the error of ctx. A view that was denied is not held; the next call asks again.
func (c *Copies) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if q := wire.QueryOf(ctx); q != nil {
		return nil, c.page(ctx, node, q)
	}
	node = wire.Following(ctx, node)
	c.lock()
	defer c.unlock()
	v, err := c.hold(node)
	for err == nil {
		switch {
		case v.gone != nil:
			err = v.gone
		case v.failure != nil:
			err = v.failure
		case c.shows(v):
			return v.contents, nil
		default:
			if v.follower != nil && v.follower.listening { // the silo has been silent for longer than Keep
				c.restart(v)
			}
			if err = c.wait(ctx, node); err != nil && v.trouble != nil {
				err = fmt.Errorf("%w; at last: %w", err, v.trouble)
			}
		}
	}
	return nil, err
}

// lasting says whether waiting does not help against an error of a silo.
func lasting(err error) bool {
	return errors.Is(err, wire.ErrIncompatible) || errors.Is(err, wire.ErrNoSuchKind) ||
		errors.Is(err, wire.ErrUnsupported) || errors.Is(err, wire.ErrTooLarge)
}

// refused returns a silo's refusal of a view as readers get it.
func refused(name string, err error) error {
	node, _ := wire.SplitGroup(name)
	switch {
	case errors.Is(err, wire.ErrNoSuchKind):
		return fmt.Errorf("%w: %w", &wire.BuildError{View: node}, err)
	case errors.Is(err, wire.ErrIncompatible):
		return &wire.BuildError{View: node}
	}
	return err
}

func (c *Copies) hold(node string) (*view, error) {
	if c.closed {
		return nil, ErrClosed
	}
	if v := c.views[node]; v != nil {
		return v, nil
	}
	v, err := c.newView(node)
	if err != nil {
		return nil, err
	}
	c.views[node] = v
	c.saveHead(v)
	c.restart(v)
	return v, nil
}

// shows says whether readers may see the copy of v.
func (c *Copies) shows(v *view) bool {
	return v.contents != nil && (c.config.Keep <= 0 || c.config.Now().Sub(v.confirmed) <= c.config.Keep)
}

// wait waits for news, and tries to get a session if there is none. It gives up the lock meanwhile.
func (c *Copies) wait(ctx context.Context, node string) error {
	news, offline := c.news, c.link == nil
	c.unlock()
	defer c.lock()
	if offline && c.config.Contact != nil {
		if err := c.config.Contact(ctx); err != nil {
			return fmt.Errorf("view %s: %w: %w", node, c.config.NotHeld, err)
		}
	}
	select {
	case <-news:
		return nil
	case <-ctx.Done():
		if offline {
			return fmt.Errorf("view %s: %w: %w", node, c.config.NotHeld, context.Cause(ctx))
		}
		return fmt.Errorf("view %s: waiting for its first copy: %w", node, context.Cause(ctx))
	}
}

// Release drops the copy of a view, and stops following it. Its watches end with ErrDropped.
func (c *Copies) Release(node string) {
	c.lock()
	defer c.unlock()
	if v := c.views[node]; v != nil {
		c.forget(v, ErrDropped)
	}
}

// forget deletes all that is known of a view.
func (c *Copies) forget(v *view, why error) {
	v.gone = fmt.Errorf("view %s: %w", v.name, why)
	delete(c.views, v.name)
	c.drop(v, v.gone)
	c.save(headKey(v.name), nil)
	c.restart(v)
	c.announce()
}

// drop deletes the copy of a view, and ends its watches.
func (c *Copies) drop(v *view, why error) {
	if v.contents != nil {
		v.contents.setError(why)
		c.changed = append(c.changed, v.name)
	}
	v.contents, v.failure = nil, nil
	c.deleteRecords(v, v.stored.next)
}

// fail notes why a view does not follow, or with nil that it does.
func (c *Copies) fail(v *view, why error) {
	if why != nil && !errors.As(why, new(*wire.BuildError)) {
		why = fmt.Errorf("view %s: %w", v.name, why)
	}
	if why == nil && v.failure == nil || why != nil && v.failure != nil && why.Error() == v.failure.Error() {
		return
	}
	if v.failure = why; v.contents != nil {
		v.contents.setError(why)
	}
	c.changed = append(c.changed, v.name)
	c.announce()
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

// Close ends all following and all watches. What is stored stays, and Save is not called any more.
func (c *Copies) Close() {
	c.lock()
	c.closed = true
	c.relink(nil)
	for _, v := range c.views {
		if v.gone = ErrClosed; v.contents != nil {
			v.contents.setError(ErrClosed)
		}
	}
	clear(c.views)
	c.unlock()
	c.work.Wait()
}
