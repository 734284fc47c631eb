package host

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// FollowerConfig is what a node that is no silo follows views with.
type FollowerConfig struct {
	Views     *view.Holder
	Kinds     map[string]wire.Kind
	Transport Transport
	// Addr is where stations tell the node what changes, and names it in the log.
	Addr string
	// Limit is the most bytes of one message, as everywhere in the cluster. Default 1 MiB.
	Limit int
	// Logger gets what cannot be followed. Default slog.Default().
	Logger *slog.Logger
}

// Follower keeps the node's copies of outputs. Its methods may be called from any goroutine.
type Follower struct {
	kinds  map[string]wire.Kind
	graph  *flow.Graph           // nil where the node does not know the whole graph
	builds map[string]wire.Build // of the nodes whose code it has, with all that comes before them
	plan   plan
	hooks  hooks
	copies *Copies
	peers  *peers
	timing timing
	limit  int // most bytes of one message
	log    *slog.Logger
	sender uint64
	leased func() bool // always true for a client

	life   context.Context
	end    context.CancelFunc
	work   sync.WaitGroup
	cancel func() // of the subscription to views

	mu       sync.Mutex
	stopped  bool
	links    map[uint64]*link
	lastLink uint64
	changed  func(node string) // told of each change of a copy
}

// hooks switch safety off, so that tests can show that it is what keeps them green.
type hooks struct {
	neverLocal faults.Switch // no copy falls back to a local station
	unfenced   faults.Switch // processes act whether their silo holds their key or not
}

// NewFollower returns what a client follows views with, until Stop.
func NewFollower(c FollowerConfig) *Follower {
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.Limit <= 0 {
		c.Limit = 1 << 20
	}
	// A client may be given a part of the graph; silos check what it asks for if it has the whole.
	graph, _ := compile(c.Kinds)
	return newFollower(&peers{views: c.Views, transport: c.Transport}, c.Kinds, graph, usual, c.Limit, c.Logger.With("node", c.Addr))
}

func newFollower(p *peers, kinds map[string]wire.Kind, graph *flow.Graph, t timing, limit int, log *slog.Logger) *Follower {
	f := &Follower{
		kinds: kinds, graph: graph, peers: p, timing: t, limit: limit, log: log, sender: rand.Uint64(),
		links: map[uint64]*link{}, plan: planOf(graph, kinds), changed: func(string) {}, leased: func() bool { return true },
	}
	f.builds = buildsOf(graph, kinds)
	f.life, f.end = context.WithCancel(context.Background())
	f.copies = NewCopies(f.life.Done())
	f.adopt()
	f.cancel = p.views.Subscribe(func(*view.Table) {
		p.verdicts.keep(p.views.Current())
		for _, l := range f.linked() {
			l.moved()
		}
	})
	return f
}

// compile makes the graph of all kinds that are nodes of one. A source that generated code has bound again
// is left to the variable.
func compile(kinds map[string]wire.Kind) (*flow.Graph, error) {
	var nodes []flow.Bound
	for _, k := range kinds {
		n := k.Node()
		if n == nil {
			continue
		}
		if spec := n.Bound.Spec(); k.Variable() == nil && spec != nil && spec.Source != "" && kinds[spec.Source].Variable() != nil {
			continue
		}
		nodes = append(nodes, n.Bound)
	}
	return flow.Compile(nodes)
}

// buildsOf returns the builds of the nodes among kinds. graph is nil if kinds are not a whole one.
func buildsOf(graph *flow.Graph, kinds map[string]wire.Kind) map[string]wire.Build {
	all := map[string]wire.Build{}
	if graph == nil {
		for name := range kinds {
			all[name] = follow.BuildOf(kinds, name)
		}
		return all
	}
	for _, n := range graph.Nodes() {
		all[n.Name] = wire.Build{Fingerprint: n.Fingerprint, Code: n.Code}
	}
	return all
}

func (f *Follower) linked() []*link {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := make([]*link, 0, len(f.links))
	for _, l := range f.links {
		all = append(all, l)
	}
	return all
}

// spawn runs work on a goroutine that Stop waits for, unless the node stops.
func (f *Follower) spawn(work func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.stopped {
		f.work.Go(work)
	}
}

// open starts a link to the target for s, until ctx ends; nil when the node stops.
func (f *Follower) open(ctx context.Context, t target, s sink) *link {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stopped {
		return nil
	}
	f.lastLink++
	l := &link{
		node: t.name, build: t.build, id: f.lastLink, sender: f.sender, peers: f.peers, sink: s, timing: f.timing, log: f.log,
		kick: make(chan struct{}, 1),
	}
	l.current.Store(f.peers.now().UnixNano())
	if port, ok := s.(in); ok {
		l.mailbox = port.s.mailbox
	}
	if f.plan.whole[siteOf(t.name).node] && !l.foreign() {
		f.work.Go(func() { l.probe(ctx) })
	}
	f.links[l.id] = l
	f.work.Go(func() {
		l.run(ctx)
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.links, l.id)
	})
	return l
}

// Follow returns the copy of the node's output, which is made at the first call and kept up to date from
// then on. ctx bounds the wait for its first snapshot.
func (f *Follower) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if len(node)+overhead > f.limit {
		return nil, fmt.Errorf("view %.40s: %w: its name does not fit in a message of %d bytes", node, wire.ErrTooLarge, f.limit)
	}
	if build, foreign := wire.BuildOf(ctx); foreign {
		return f.followForeign(ctx, target{node, build})
	}
	kind, err := follow.KindOf(f.kinds, node)
	if err != nil {
		return nil, err
	}
	if q := wire.QueryOf(ctx); q != nil {
		return nil, f.query(ctx, f.target(node), q)
	}
	c, err := f.copies.copyOf(node, kind)
	if err != nil {
		return nil, err
	}
	return f.await(ctx, c)
}

// await returns a copy when it has its first snapshot.
func (f *Follower) await(ctx context.Context, c *follower) (wire.Followed, error) {
	for {
		news, why := c.broken()
		if why != nil {
			return nil, why
		}
		select {
		case <-c.ready:
			return c, nil
		default:
		}
		select {
		case <-c.ready:
			return c, nil
		case <-c.denied:
			return nil, f.turnedAway(c)
		case <-news:
		case <-c.stopped:
			return nil, ErrStopped
		case <-ctx.Done():
			return nil, c.late(ctx)
		}
	}
}

// turnedAway forgets the copy of an operator that this node may not follow, and returns why: who asks again may be let in.
func (f *Follower) turnedAway(c *follower) error {
	c.end()
	f.copies.mu.Lock()
	defer f.copies.mu.Unlock()
	if f.copies.all[c.node] == c {
		delete(f.copies.all, c.node)
	}
	return fmt.Errorf("view %s: %w", c.node, c.refusal())
}

// late is the error of a reader whose context has ended before there was a first snapshot.
func (f *follower) late(ctx context.Context) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.trouble != nil {
		return fmt.Errorf("view %s: waiting for its first snapshot: %w; at last: %w", f.node, context.Cause(ctx), f.trouble)
	}
	return fmt.Errorf("view %s: waiting for its first snapshot: %w", f.node, context.Cause(ctx))
}

// ServeNotify takes a notification of the silo at from. What others send is not for it.
func (f *Follower) ServeNotify(from string, payload []byte) {
	m, err := decodeMessage(payload)
	if err != nil {
		f.log.Warn("a message about a view", "from", from, "error", err)
		return
	}
	f.told(m)
}

func (f *Follower) told(m *message) {
	f.mu.Lock()
	l := f.links[m.Subscription]
	f.mu.Unlock()
	if l != nil && siteOf(l.node).node == siteOf(m.Node).node && (m.Type == tellChange || m.Type == tellUnknown) {
		if m.Type == tellChange {
			l.reach.hear(m, f.peers.now())
		}
		arrived := time.Now()
		l.mailbox.put(m, func() {
			l.take(m)
			l.counts.took(m, arrived)
		})
	}
}

// Stop ends all following.
func (f *Follower) Stop() {
	f.mu.Lock()
	f.stopped = true
	f.mu.Unlock()
	f.cancel()
	f.end()
	f.work.Wait()
}
