package gateway

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/cluster/mirror/exchange"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A node (a client or a device) keeps a copy of a view through the requests of package exchange: it opens the view, compares its
// copy or fetches a snapshot, and then listens for changes. This file authorizes and dispatches those requests, each on its own
// goroutine, and counts the users of the shared copies. A shared copy is the encoded state of a view that the silo keeps once for
// all its nodes (views_shared.go). views_subscription.go sends the changes. A group here is the rows of one key of a view.
//
// The requests are named by their Type. Open creates a subscription. The node chooses its number, and increases the number with
// each Open. Compare (set reconciliation), Piece (a chunk of a snapshot) and Since (the changes after a version) bring the node's
// copy to a version of the shared copy, and Listen asks for all changes after that version. The answer Behind means that the node
// cannot continue from its position: it fetches a snapshot, or opens the view again. Page is a query, and needs no subscription.

// viewLinger is how long a silo keeps the encoded copy of a view after its last node has left. So a node that comes and goes
// cannot make the silo encode the view all the time.
const viewLinger = 5 * time.Second

// maxFollowed bounds the views and groups that one node follows.
const maxFollowed = 1024

// Views is the Part that serves the copies of package mirror. It keeps one encoded copy of each view that nodes follow. For a
// node it keeps a position in that copy's changes, and at most 1 MiB while the two compare their elements.
//
// Locks, in the order in which they may be taken: viewSession.mu, Views.mu; viewSubscription.mu, sharedView.mu.
type Views struct {
	engine wire.Engine
	kinds  map[string]wire.Kind
	builds map[string]wire.Build
	seed   exchange.Seed

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu       sync.Mutex
	shared   map[viewKey]*sharedView
	rechecks atomic.Uint64 // calls of Recheck
}

// viewKey identifies a view as one build defines it, or a group of such a view.
type viewKey struct {
	name       string
	otherBuild bool       // this silo's build lacks the view or defines it differently, so other silos compute it
	build      wire.Build // the node's build of the view; set only if otherBuild is
}

// followContext returns the context in which the silo's engine follows the view.
func (k viewKey) followContext(ctx context.Context) context.Context {
	if k.otherBuild {
		return wire.WithBuild(ctx, k.build)
	}
	return ctx
}

// NewViews returns the part for a silo's engine and kinds.
func NewViews(engine wire.Engine, kinds map[string]wire.Kind) *Views {
	p := &Views{
		engine: engine, kinds: kinds, builds: map[string]wire.Build{}, seed: exchange.Seed(rand.Uint64()),
		shared: map[viewKey]*sharedView{},
	}

	for name, k := range kinds {
		if k.Node() != nil {
			p.builds[name] = follow.BuildOf(kinds, name)
		}
	}

	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// Close drops all copies.
func (p *Views) Close() {
	p.mu.Lock()
	p.cancel()
	p.mu.Unlock()
	p.wg.Wait()
}

// Copies returns the number of views that have an encoded copy.
func (p *Views) Copies() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.shared)
}

// acquire returns the shared copy of a view, and starts one if there is none. The caller counts as a user until ctx ends.
func (p *Views) acquire(ctx context.Context, key viewKey) (*sharedView, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.ctx.Err() != nil {
		return nil, fmt.Errorf("the silo stops: %w", wire.ErrNotExecuted)
	}

	v := p.shared[key]
	if v == nil {
		runCtx, drop := context.WithCancel(p.ctx)
		kind := p.kinds[key.name].Node()
		if key.otherBuild {
			kind = follow.OpaqueKind(key.name)
		}

		v = newSharedView(key, kind, p.seed, drop)
		p.shared[key] = v

		p.wg.Go(func() {
			err := p.run(runCtx, v)
			p.mu.Lock()
			p.remove(v)
			p.mu.Unlock()
			v.end(err)
		})
	}

	v.users++
	if v.linger != nil {
		v.linger.Stop()
	}

	context.AfterFunc(ctx, func() { p.release(v) })
	return v, nil
}

// run keeps a copy up to date. It returns why it has stopped.
func (p *Views) run(ctx context.Context, v *sharedView) error {
	view, group := wire.SplitGroup(v.name)
	if group == nil {
		return v.run(ctx, p.engine)
	}

	parent, err := p.acquire(ctx, viewKey{view, v.otherBuild, v.build})
	if err != nil {
		return err
	}

	return v.runGroup(ctx, parent, string(group))
}

// Recheck ends the subscriptions to a view, or to a group. The nodes open it again, and that asks the authorization hook. So a slow
// hook cannot prolong a permission.
func (p *Views) Recheck(id wire.ID) {
	p.rechecks.Add(1)
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, v := range p.shared {
		if view, _ := wire.SplitGroup(v.name); view == id.Kind() || v.name == id.Kind() {
			close(v.recheck)
			v.recheck = make(chan struct{})
		}
	}
}

// recheckChan returns a channel that the next Recheck of the copy closes.
func (p *Views) recheckChan(v *sharedView) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return v.recheck
}

func (p *Views) release(v *sharedView) {
	p.mu.Lock()
	defer p.mu.Unlock()

	v.users--
	if v.users > 0 || p.shared[v.viewKey] != v {
		return
	}

	v.linger = time.AfterFunc(viewLinger, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if v.users == 0 {
			p.remove(v)
		}
	})
}

// remove drops a copy. The caller holds mu.
func (p *Views) remove(v *sharedView) {
	v.drop()
	if v.linger != nil {
		v.linger.Stop()
	}
	if p.shared[v.viewKey] == v {
		delete(p.shared, v.viewKey)
	}
}

// viewSession holds the view subscriptions of one node.
type viewSession struct {
	*Guest
	part *Views
	ctx  context.Context

	mu            sync.Mutex
	subscriptions map[string]*viewSubscription // the latest subscription to each view
}

// Attach implements Part.
func (p *Views) Attach(g *Guest) (detach func()) {
	nodeCtx, cancel := context.WithCancel(g.Session.Context())
	subscriber := &viewSession{Guest: g, part: p, ctx: nodeCtx, subscriptions: map[string]*viewSubscription{}}
	g.Session.Handle(session.ServiceViews, func(ctx context.Context, b []byte) ([]byte, error) {
		m, err := exchange.Decode(b)
		// The answer may have many elements. So wait for the largest reservation that the session allows.
		if err == nil && m.Type.Carries() {
			err = session.Reserve(ctx, math.MaxInt)
		}
		if err == nil {
			m, err = subscriber.serve(ctx, m)
		}

		if err != nil {
			return nil, err
		}

		return subscriber.encodeRedacted(m), nil
	})

	return cancel
}

func (g *viewSession) serve(ctx context.Context, m *exchange.Message) (*exchange.Message, error) {
	switch m.Type {
	case exchange.Open:
		return g.open(ctx, m)
	case exchange.Page:
		return g.page(ctx, m)
	}

	g.mu.Lock()
	s := g.subscriptions[m.View]
	g.mu.Unlock()

	if s == nil || s.id != m.Subscription || s.ctx.Err() != nil {
		return &exchange.Message{Behind: true}, nil
	}

	switch m.Type {
	case exchange.Compare:
		return s.compare(m.Cells)
	case exchange.Piece:
		return s.view.chunk(m.Version, m.Part), nil
	case exchange.Since:
		answer, _ := s.view.since(m.Version)
		return answer, nil
	case exchange.Listen:
		s.listen(m.Version)
	case exchange.Leave:
		g.leave(s)
	default:
		return nil, fmt.Errorf("request %d about a view: %w: upgrade the silos", m.Type, wire.ErrUnsupported)
	}

	return &exchange.Message{}, nil
}

// mayFollow asks whether the node may read a view, or the group of an encoded key. The error is a wire.ErrDenied, or a
// wire.ErrNotExecuted if the hook could not decide.
func (g *viewSession) mayFollow(ctx context.Context, view string, group []byte) error {
	err := undecidedIfTimedOut(ctx, g.MayRead(wire.Asking(ctx, &wire.Asked{Group: group}), wire.Reading{View: view}))
	if errors.Is(err, wire.ErrNotExecuted) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("the silo could not find out who may read the view. Try again later (%s): %w", err.Error(), wire.ErrNotExecuted)
	}
	return err
}

// admit checks a request that names a view for the first time. A node that may not read a view does not learn whether it exists.
func (g *viewSession) admit(ctx context.Context, m *exchange.Message) (viewKey, error) {
	view, group := wire.SplitGroup(m.View)
	if view == "" || group != nil && (m.Type == exchange.Page || m.View != wire.GroupName(view, group)) {
		return viewKey{}, fmt.Errorf("the request names no view: %w", wire.ErrDecode)
	}

	if m.Type == exchange.Page {
		group = wire.KeyOfEntry(m.Batch)
	}

	if err := g.mayFollow(ctx, view, group); err != nil {
		return viewKey{}, err
	}

	// The node states which code it expects to compute the view. If this silo's code differs, silos of the node's build serve
	// the view.
	theirs := wire.Build{Fingerprint: m.Fingerprint, Code: m.Code}
	if ours, known := g.part.builds[view]; known && ours.Serves(theirs) {
		return viewKey{name: m.View}, nil
	}

	return viewKey{m.View, true, theirs}, nil
}

// followError returns the error for a node whose view cannot be followed.
func (p *Views) followError(name string, err error) error {
	view, _ := wire.SplitGroup(name)
	if _, known := p.builds[view]; !known && errors.As(err, new(*wire.BuildError)) {
		return fmt.Errorf("%w: if the view is new, add the Shared() of its package to the silos' Config.Grains", wire.ErrNoSuchKind)
	}
	return err
}

func (g *viewSession) open(ctx context.Context, m *exchange.Message) (*exchange.Message, error) {
	rechecks := g.part.rechecks.Load()
	key, err := g.admit(ctx, m)
	if err != nil {
		return nil, err
	}

	s, err := g.subscribe(key, m.Subscription)
	if s == nil {
		return &exchange.Message{Behind: true}, err
	}

	if g.part.rechecks.Load() != rechecks { // the hook may have answered before that recheck
		g.leave(s)
		return &exchange.Message{Behind: true}, nil
	}

	answer, err := s.view.awaitOpen(ctx)
	if err != nil {
		g.leave(s)
	} else if s.ctx.Err() != nil {
		answer = &exchange.Message{Behind: true}
	}

	// No silo has the node's build of the view. A node that does not set m.Builds runs a release that ignores this error.
	if buildErr, ok := errors.AsType[*wire.BuildError](err); ok && !m.Builds && m.Fingerprint != 0 {
		return &exchange.Message{Failure: buildErr.Operator()}, nil // after an error, an older release would go on showing its copy
	}

	return answer, g.part.followError(m.View, err)
}

// subscribe replaces the node's subscription to a view. It returns nil if a later request has overtaken this one.
func (g *viewSession) subscribe(view viewKey, id uint64) (_ *viewSubscription, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if old := g.subscriptions[view.name]; old != nil && old.id >= id {
		return nil, nil
	} else if old != nil {
		old.cancel()
	} else if len(g.subscriptions) >= maxFollowed {
		return nil, fmt.Errorf("a session follows %d views and groups at most. Release some: %w", maxFollowed, wire.ErrTooLarge)
	}

	if err := g.sessionQuota.acquire(quota.Readers); err != nil {
		return nil, err
	}

	s := &viewSubscription{subscriber: g, id: id, allowed: make(chan struct{}, 1)}
	s.ctx, s.cancel = context.WithCancel(g.ctx)
	context.AfterFunc(s.ctx, func() { g.sessionQuota.release(quota.Readers) })
	s.view, err = g.part.acquire(s.ctx, view)
	if err != nil {
		s.cancel()
		return nil, err
	}

	g.subscriptions[view.name] = s
	go s.reauthorize()
	go s.endAtRecheck(g.part.recheckChan(s.view))

	return s, nil
}

func (g *viewSession) leave(s *viewSubscription) {
	s.cancel()
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.subscriptions[s.view.name] == s {
		delete(g.subscriptions, s.view.name)
	}
}

func (g *viewSession) page(ctx context.Context, m *exchange.Message) (*exchange.Message, error) {
	key, err := g.admit(ctx, m)
	if err != nil {
		return nil, err
	}

	q := &wire.Query{From: m.Batch, After: m.More, Size: int(min(m.Want, dataflow.MaxPage))}
	_, err = g.part.engine.Follow(wire.WithQuery(key.followContext(ctx), q), m.View)
	if failure, ok := errors.AsType[*wire.OperatorError](err); ok {
		return &exchange.Message{Failure: failure}, nil
	}

	return &exchange.Message{Entries: q.Entries, Want: uint64(q.Total), More: q.More}, g.part.followError(m.View, err)
}
