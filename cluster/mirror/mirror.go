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

// This file has the set of held views, and what readers and the owner of the session call. Follow holds a view and waits
// until it has a copy. Attach gives each held view a follower (follower.go), which makes and updates the copy. Methods take
// Copies.mu by lock and unlock, and the unexported ones of this file expect the caller to hold it.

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
	loading      map[string]*loading // what Load has read, by view; nil from the first use
	link         *link               // nil while there is no session
	subscription uint64              // the number of the last subscription
	news         chan struct{}       // closed, and made anew, when readers that wait should look again
	changed      []string            // views that Changed has not been told of yet
	closed       bool
}

// link is the attached session. Its context ends with the session, or when it is detached.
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
	confirmed time.Time // when a silo has last confirmed the copy
	failure   error     // what readers get in place of the copy: a *wire.OperatorError, or an error that isLasting
	lastErr   error     // why the last try to follow it has failed
	gone      error     // why it is not held any more

	follower *follower // nil while there is no session
	stored   stored
}

// New returns copies of no views.
func New(c Config) *Copies {
	return &Copies{config: c.withDefaults(), views: map[string]*view{}, loading: map[string]*loading{}, news: make(chan struct{})}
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

		l.end()
		if c.link == l {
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

// relink replaces the session by l, which may be nil, and restarts the followers.
func (c *Copies) relink(l *link) {
	if c.link != nil {
		c.link.end()
	}

	c.link = l
	for _, v := range c.views {
		// Without the old session, nobody would report the end of a failure. The copy is a state that the view has had, so show it.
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

	earlier := c.views[node]
	v, err := c.hold(node)
	for err == nil {
		switch {
		case v == earlier && errors.Is(v.gone, wire.ErrDenied): // The permission may have come between that request and this call.
			v, err = c.hold(node)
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

			err = c.wait(ctx, node)
			if err != nil && v.lastErr != nil {
				err = fmt.Errorf("%w; at last: %w", err, v.lastErr)
			}
		}
	}

	return nil, err
}

// isLasting says whether waiting does not help against an error of a silo.
func isLasting(err error) bool {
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
	news := c.news
	offline := c.link == nil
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

	v.contents = nil
	v.failure = nil
	c.deleteRecords(v, v.stored.next)
}

// fail sets the error that readers and watchers of a view get. Nil clears it.
func (c *Copies) fail(v *view, why error) {
	if why != nil && !errors.As(why, new(*wire.BuildError)) {
		why = fmt.Errorf("view %s: %w", v.name, why)
	}

	if why == nil && v.failure == nil || why != nil && v.failure != nil && why.Error() == v.failure.Error() {
		return
	}

	v.failure = why
	if v.contents != nil {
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
		v.gone = ErrClosed
		if v.contents != nil {
			v.contents.setError(ErrClosed)
		}
	}

	clear(c.views)
	c.unlock()
	c.work.Wait()
}
