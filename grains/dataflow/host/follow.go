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

// This file implements the reading side of dataflow, which silos and clients share. A reader calls Follower.Follow. The first call
// for a node of the graph creates an outputCopy, and opens a subscription that feeds it. The Follower owns all subscriptions of its
// silo or client, including those of operators' inputs, and routes each notification to its subscription. A Host embeds a Follower.

// FollowerConfig configures the Follower of a client.
type FollowerConfig struct {
	Views     *view.Holder
	Kinds     map[string]wire.Kind
	Transport Transport
	// Addr is the address to which instances send their changes. It also identifies the client in the log.
	Addr string
	// Limit is the maximum size of one message in bytes, as everywhere in the cluster. Default 1 MiB.
	Limit int
	// Logger receives warnings about views that cannot be followed. Default slog.Default().
	Logger *slog.Logger
}

// Follower maintains the copies of outputs on a silo or client. Its methods may be called from any goroutine.
type Follower struct {
	kinds     map[string]wire.Kind
	graph     *flow.Graph           // nil on a client that does not know the whole graph
	builds    map[string]wire.Build // by node, for the nodes whose code, including all code upstream, is in this program
	plan      plan
	hooks     faultSwitches
	copies    *Copies
	messenger *messenger
	timing    timing
	limit     int // maximum size of one message in bytes
	log       *slog.Logger
	sender    uint64      // random; distinguishes this Follower's subscriptions from those of an earlier Follower at the same address
	hasLease  func() bool // always true for a client

	lifetime       context.Context
	cancelLifetime context.CancelFunc
	tasks          backoff.Tasks
	unsubscribe    func() // cancels the subscription to the membership

	mu                 sync.Mutex
	stopped            bool
	subscriptions      map[uint64]*subscription
	lastSubscriptionID uint64
	onChange           func(node string) // called after each change of a copy
}

// faultSwitches turn safety checks off, for the tests that prove that the checks are needed.
type faultSwitches struct {
	neverLocal faults.Switch // no copy falls back to a local instance
	unfenced   faults.Switch // processes cause side effects even if their silo does not hold their key
}

// NewFollower returns the Follower of a client. It runs until Stop is called.
func NewFollower(c FollowerConfig) *Follower {
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.Limit <= 0 {
		c.Limit = 1 << 20
	}

	// A client may be given only a part of the graph. Then graph is nil, and buildsOf looks at each node alone.
	graph, _ := compile(c.Kinds)
	return newFollower(&messenger{views: c.Views, transport: c.Transport}, c.Kinds, graph, defaultTiming, c.Limit, c.Logger.With("node", c.Addr))
}

func newFollower(p *messenger, kinds map[string]wire.Kind, graph *flow.Graph, t timing, limit int, log *slog.Logger) *Follower {
	f := &Follower{
		kinds: kinds, graph: graph, messenger: p, timing: t, limit: limit, log: log, sender: rand.Uint64(),
		subscriptions: map[uint64]*subscription{}, plan: planOf(graph, kinds), onChange: func(string) {}, hasLease: func() bool { return true },
	}

	f.builds = buildsOf(graph, kinds)
	f.lifetime, f.cancelLifetime = context.WithCancel(context.Background())
	f.copies = NewCopies(f.lifetime.Done())
	f.adoptCopies()

	f.unsubscribe = p.views.Subscribe(func(*view.Table) {
		p.buildRefusals.prune(p.views.Current())
		for _, sub := range f.openSubscriptions() {
			sub.resubscribeIfMoved()
		}
	})

	return f
}

// compile builds the graph from all kinds that are graph nodes. If generated code has bound a source both as a variable and as a
// node, only the variable's kind is used.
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
	builds := map[string]wire.Build{}
	if graph == nil {
		for name := range kinds {
			builds[name] = follow.BuildOf(kinds, name)
		}
		return builds
	}

	for _, n := range graph.Nodes() {
		builds[n.Name] = wire.Build{Fingerprint: n.Fingerprint, Code: n.Code}
	}

	return builds
}

// openSubscriptions returns all open subscriptions.
func (f *Follower) openSubscriptions() []*subscription {
	f.mu.Lock()
	defer f.mu.Unlock()

	subscriptions := make([]*subscription, 0, len(f.subscriptions))
	for _, sub := range f.subscriptions {
		subscriptions = append(subscriptions, sub)
	}

	return subscriptions
}

// open starts a subscription from the target to the sink s, which runs until ctx ends. It returns nil if the Follower has stopped.
func (f *Follower) open(ctx context.Context, t target, s sink) *subscription {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.stopped {
		return nil
	}

	f.lastSubscriptionID++
	sub := &subscription{
		node: t.name, build: t.build, id: f.lastSubscriptionID, sender: f.sender, messenger: f.messenger, sink: s, timing: f.timing, log: f.log,
		wakeup: make(chan struct{}, 1),
	}

	sub.upToDateAt.Store(f.messenger.now().UnixNano())
	if port, ok := s.(portSink); ok {
		sub.mailbox = port.instance.mailbox
	}
	if f.plan.fullyReplicated[parseInstanceID(t.name).node] && !sub.followsOtherBuild() {
		f.tasks.Go(func() { sub.probe(ctx) })
	}

	f.subscriptions[sub.id] = sub
	f.tasks.Go(func() {
		sub.run(ctx)
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.subscriptions, sub.id)
	})

	return sub
}

// Follow returns the copy of the node's output, which is created at the first call and kept up to date from then on. ctx limits
// the wait for its first snapshot.
func (f *Follower) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if len(node)+overhead > f.limit {
		return nil, fmt.Errorf("view %.40s: %w: its name does not fit in a message of %d bytes", node, wire.ErrTooLarge, f.limit)
	}
	if build, isOtherBuild := wire.BuildOf(ctx); isOtherBuild {
		return f.followOtherBuild(ctx, target{node, build})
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

// await waits until a copy has its first snapshot, and returns the copy.
func (f *Follower) await(ctx context.Context, c *outputCopy) (wire.Followed, error) {
	for {
		errChanged, err := c.readError()
		if err != nil {
			return nil, err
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
			return nil, f.dropDenied(c)
		case <-errChanged:
		case <-c.stopped:
			return nil, ErrStopped
		case <-ctx.Done():
			return nil, c.snapshotWaitError(ctx)
		}
	}
}

// dropDenied discards the copy of an output that this silo or client has no permission to follow, and returns the reason. The
// next Follow asks again, and may be allowed.
func (f *Follower) dropDenied(c *outputCopy) error {
	c.closeSubscription()
	f.copies.mu.Lock()
	defer f.copies.mu.Unlock()

	if f.copies.all[c.node] == c {
		delete(f.copies.all, c.node)
	}

	return fmt.Errorf("view %s: %w", c.node, c.denialError())
}

// snapshotWaitError returns the error for a reader whose context has ended before the first snapshot arrived.
func (f *outputCopy) snapshotWaitError(ctx context.Context) error {
	f.mu.RLock()
	defer f.mu.RUnlock()

	if f.subscribeErr != nil {
		return fmt.Errorf("view %s: waiting for its first snapshot: %w; last error: %w", f.node, context.Cause(ctx), f.subscribeErr)
	}

	return fmt.Errorf("view %s: waiting for its first snapshot: %w", f.node, context.Cause(ctx))
}

// ServeNotify handles a notification from the silo at the address from. Do not pass it messages from clients.
func (f *Follower) ServeNotify(from string, payload []byte) {
	m, err := decodeMessage(payload)
	if err != nil {
		f.log.Warn("cannot decode a message about a view", "from", from, "error", err)
		return
	}

	f.routeToSubscription(m)
}

// routeToSubscription passes a notification from an instance to the subscription that it is addressed to, through the
// subscription's mailbox.
func (f *Follower) routeToSubscription(m *message) {
	f.mu.Lock()
	sub := f.subscriptions[m.Subscription]
	f.mu.Unlock()

	if sub != nil && parseInstanceID(sub.node).node == parseInstanceID(m.Node).node && (m.Type == notifyChange || m.Type == notifyUnknown) {
		if m.Type == notifyChange {
			sub.reachability.recordMessage(m, f.messenger.now())
		}

		arrived := time.Now()
		sub.mailbox.put(m, func() {
			sub.handleNotification(m)
			sub.counts.countApplied(m, arrived)
		})
	}
}

// Stop closes all subscriptions, and waits for their goroutines to end.
func (f *Follower) Stop() {
	f.mu.Lock()
	f.stopped = true
	f.mu.Unlock()

	f.unsubscribe()
	f.cancelLifetime()
	f.tasks.Close()
	f.tasks.Wait()
}
