package host

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the reading side of dataflow, which silos and clients share. A reader calls Follower.Follow. The first call
// for a node makes an outputCopy, and opens a link that feeds it. The Follower owns all links of its silo or client,
// including those of operators' inputs, and routes each notification to its link. A Host embeds a Follower.

// FollowerConfig configures the Follower of a client.
type FollowerConfig struct {
	Views     *view.Holder
	Kinds     map[string]wire.Kind
	Transport Transport
	// Addr is the address to which instances send their changes. It also names the client in the log.
	Addr string
	// Limit is the most bytes of one message, as everywhere in the cluster. Default 1 MiB.
	Limit int
	// Logger is told of views that cannot be followed. Default slog.Default().
	Logger *slog.Logger
}

// Follower keeps the node's copies of outputs. Its methods may be called from any goroutine.
type Follower struct {
	kinds  map[string]wire.Kind
	graph  *flow.Graph           // nil where the node does not know the whole graph
	builds map[string]wire.Build // of the graph's nodes whose code it has, including all that is upstream
	plan   plan
	hooks  faultSwitches
	copies *Copies
	peers  *peers
	timing timing
	limit  int // most bytes of one message
	log    *slog.Logger
	sender uint64      // random; tells this Follower's subscriptions from those of an earlier one at its address
	leased func() bool // always true for a client

	life   context.Context
	end    context.CancelFunc
	work   backoff.Tasks
	cancel func() // ends the subscription to the membership

	mu       sync.Mutex
	stopped  bool
	links    map[uint64]*link
	lastLink uint64
	changed  func(node string) // told of each change of a copy
}

// faultSwitches turn safety checks off, for the tests that prove that the checks are needed.
type faultSwitches struct {
	neverLocal faults.Switch // no copy falls back to a local instance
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

	// A client may be given only a part of the graph. Then graph is nil, and buildsOf looks at each node alone.
	graph, _ := compile(c.Kinds)
	return newFollower(&peers{views: c.Views, transport: c.Transport}, c.Kinds, graph, defaultTiming, c.Limit, c.Logger.With("node", c.Addr))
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
		p.buildRefusals.keep(p.views.Current())
		for _, l := range f.linked() {
			l.moved()
		}
	})

	return f
}

// compile makes the graph from all kinds that are nodes of it. If generated code has bound a source both as a variable and
// as a node, only the variable's kind is used.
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

// buildsOf returns the build of each node among kinds. graph is nil if the kinds are not a complete graph.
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

// linked returns all open links.
func (f *Follower) linked() []*link {
	f.mu.Lock()
	defer f.mu.Unlock()

	all := make([]*link, 0, len(f.links))
	for _, l := range f.links {
		all = append(all, l)
	}

	return all
}

// open starts a link from the target to the sink s, which runs until ctx ends. It returns nil if the Follower has stopped.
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
	if port, ok := s.(portSink); ok {
		l.mailbox = port.s.mailbox
	}
	if f.plan.everywhere[siteOf(t.name).node] && !l.foreign() {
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
func (f *Follower) await(ctx context.Context, c *outputCopy) (wire.Followed, error) {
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

// turnedAway forgets the copy of an output that this node may not follow, and returns the reason. The next Follow asks
// again, and may be allowed.
func (f *Follower) turnedAway(c *outputCopy) error {
	c.end()
	f.copies.mu.Lock()
	defer f.copies.mu.Unlock()

	if f.copies.all[c.node] == c {
		delete(f.copies.all, c.node)
	}

	return fmt.Errorf("view %s: %w", c.node, c.refusal())
}

// late is the error of a reader whose context has ended before there was a first snapshot.
func (f *outputCopy) late(ctx context.Context) error {
	f.mu.RLock()
	defer f.mu.RUnlock()

	if f.trouble != nil {
		return fmt.Errorf("view %s: waiting for its first snapshot: %w; at last: %w", f.node, context.Cause(ctx), f.trouble)
	}

	return fmt.Errorf("view %s: waiting for its first snapshot: %w", f.node, context.Cause(ctx))
}

// ServeNotify takes a notification of the silo at from. Do not give it what clients send.
func (f *Follower) ServeNotify(from string, payload []byte) {
	m, err := decodeMessage(payload)
	if err != nil {
		f.log.Warn("a message about a view", "from", from, "error", err)
		return
	}

	f.told(m)
}

// told passes a notification from an instance to the link that it is for, through the link's mailbox.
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
	f.work.Close()
	f.work.Wait()
}
