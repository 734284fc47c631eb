package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file contains the Host: its configuration, its table of operator instances, and the handlers of requests and
// notifications. A request to subscribe or to query starts the instance that it addresses (Host.answer). An instance opens
// subscriptions to its inputs, whose requests start the instances upstream. One goroutine (Host.tick) sends heartbeats and stops
// idle instances, and a membership change stops the instances that have moved.
//
// An instance is one source or operator of the graph as it runs on one silo. The role of a request specifies why it was sent to
// this silo (placement.go): the silo owns the instance's slot (asOwner), or it runs the instance in place of the owner
// (asSubstitute), because the owner's build lacks the code or the instance is a local fallback (fallback.go). doc.go defines the
// other terms.

// Variables gives access to a silo's replicas of variables. Its methods may be called from any goroutine.
type Variables interface {
	// Watch calls f with every novelty (the new part of a delta) that has become durable here, in order for each variable, until
	// cancel is called. f must return quickly, and must not keep the bytes.
	Watch(match func(wire.ID) bool, f func(id wire.ID, novelty []byte)) (cancel func())
	// Follow keeps all variables of the kind on this silo from now on.
	Follow(kind string) error
	// FollowShare keeps a subset of a family's variables on this silo. It replaces any earlier subset with the same name.
	FollowShare(name string, s view.Share) error
	// ReadCopy calls use with this silo's copy of a variable.
	ReadCopy(id wire.ID, use func(wire.Object)) error
	// Names is like Snapshot, but lists only the IDs.
	Names(kind string, each func(wire.ID))
	// Snapshot calls each with the state of every variable of the kind here. A change that comes after a Watch has begun is in
	// the snapshot, is reported by that Watch, or both.
	Snapshot(kind string, each func(id wire.ID, state []byte)) error
	// Keys returns the keys of a family whose variables are not empty, in sorted order.
	Keys(ctx context.Context, family string) ([]string, error)
	// Gather returns when this silo has everything that the other silos have of the matching variables of a kind. The result is
	// the number of silos that have not answered.
	Gather(ctx context.Context, kind string, match func(wire.ID) bool) (unansweredCount int)
	// Align synchronizes a variable between this silo and the live replicas. It returns the hash of a state that all of them
	// have. absent identifies the set of replicas that are down, and is 0 if none is down.
	Align(ctx context.Context, id wire.ID) (hash, absent uint64, err error)
}

// Config holds the settings and dependencies of a Host.
type Config struct {
	Self view.SiloID
	// Incarnation is the silo's incarnation. It is higher than all its earlier incarnations.
	Incarnation uint64
	Views       *view.Holder
	// Standing returns the slots that this silo may serve, and Now reads the clock on which leases are measured. A process runs
	// only for these slots, and only while the lease lasts. Neither may be nil.
	Standing  func() *view.Standing
	Now       func() time.Duration
	Kinds     map[string]wire.Kind
	Variables Variables
	// Stores returns the store IDs of the cluster's data directories. Only the silos with these IDs can rejoin. If it is nil,
	// any silo can.
	Stores func() []string
	// HasData reports whether a dead member may have writes that no other member has. If it is nil, only members that this silo
	// saw crash are assumed to have such writes.
	HasData func(view.Member) bool
	// AwaitSpread returns when the changes of variables that this silo had before the call are replicated to the other silos. It
	// may be nil.
	AwaitSpread func(ctx context.Context) error
	// CrossingSuffix returns the suffix for the ID that an invariant records now, when its variable crosses its threshold. It may
	// be nil.
	CrossingSuffix func() string
	// IsDeleted reports whether a variable is deleted. It may be nil.
	IsDeleted func(wire.ID) bool
	// CheckID returns an error if an ID is not valid for a variable. It must be set if IsDeleted is set.
	CheckID func(wire.ID) error
	// Indexes feeds the sources that are grain states, and Records stores the progress of invariants.
	Indexes Indexes
	Records state.Provider
	// OnDemand reports whether a paginated node (flow.OrderBy) runs only while it is queried. Its result may change. It may be nil.
	OnDemand func(node string) bool
	// Unready returns an error if a node's pages cannot be served yet. It may be nil.
	Unready func(node string) error
	// AwaitSources returns when the variables from which a node is computed may be exposed to readers. It may be nil.
	AwaitSources func(ctx context.Context, node string) error
	// Stored answers the queries of nodes whose pages are stored. It may be nil.
	Stored StoredPages
	// Mailbox creates the mailbox of an instance, which lives until ctx ends. If it is nil, operators run on the goroutine on
	// which their changes arrive.
	Mailbox func(ctx context.Context) (post func(func()))
	// Copies are the copies from the silo's earlier incarnations, if it keeps them.
	Copies *Copies
	// Engine is the silo's implementation of variables and views, through which processes read and write.
	Engine    wire.Engine
	Transport Transport
	// Limit is the maximum size of one message in bytes. A larger element is sent alone, in a message that exceeds the limit.
	// Default 1 MiB.
	Limit int
	// Logger gets failures of operators and processes. Default slog.Default().
	Logger *slog.Logger
	// Lag is how long sources wait before they ingest a change. It is for tests.
	Lag time.Duration
	// CutOff is closed when runs in sealed slots (slots that are about to move) get no more time, because the silo must stop. It
	// may be nil.
	CutOff <-chan struct{}

	timing timing // defaultTiming, except in tests
}

// Host runs the instances and processes of a silo, and keeps its copies of outputs. Its methods may be
// called from any goroutine.
type Host struct {
	*Follower
	config            Config
	variables         Variables
	scheduler         *scheduler
	startCount        atomic.Uint64 // number of instances started so far; it makes their incarnations unique
	deadSilos         deadSilos
	replicationFailed atomic.Bool // see replicateBeforeLeaving

	instancesMu sync.Mutex // guards instances and broken
	instances   map[string]*operatorInstance
	broken      map[string]brokenNode // nodes whose instances have failed, and have produced no output since
}

// brokenNode describes the failure of an instance. The instance may start again after retryAt.
type brokenNode struct {
	since   time.Time // time of the first of the consecutive failures
	retryAt time.Time
	cause   error
}

// New returns a host that does nothing until Start is called. It returns a *flow.GraphError if the kinds do not form a valid
// graph.
func New(c Config) (*Host, error) {
	if c.Limit <= 0 {
		c.Limit = 1 << 20
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.timing == (timing{}) {
		c.timing = defaultTiming
	}

	graph, err := compile(c.Kinds)
	if err != nil {
		return nil, err
	}

	h := &Host{config: c, variables: c.Variables, instances: map[string]*operatorInstance{}, broken: map[string]brokenNode{}}
	p := &messenger{views: c.Views, transport: c.Transport, self: c.Self, serve: h.ServeRequest, local: make(chan []byte, localQueueSize)}
	h.Follower = newFollower(p, c.Kinds, graph, c.timing, c.Limit, c.Logger)

	// Runs spend most of their time waiting for other silos and for the disk, so it takes several workers to keep a CPU busy.
	h.scheduler = newScheduler(h, 8*runtime.GOMAXPROCS(0))
	h.onChange = h.scheduler.viewChanged
	h.hasLease = func() bool { return c.Standing().Leased(c.Now()) }

	if c.Copies != nil {
		h.copies = c.Copies
		h.copies.feeder.CompareAndSwap(nil, h.Follower)
	}

	return h, nil
}

// Start begins to serve, and to run the processes of the keys that the membership gives to this silo.
func (h *Host) Start(context.Context) error {
	cancel := h.config.Views.Subscribe(func(v *view.Table) {
		h.deadSilos.observe(v)
		h.endMovedInstances()
	})

	h.deadSilos.observe(h.config.Views.Current())
	h.tasks.Go(func() {
		<-h.lifetime.Done()
		cancel()
	})

	h.endMovedInstances()
	h.tasks.Go(h.deliverLocal)
	h.tasks.Go(h.tick)

	if len(h.plan.paginated) > 0 {
		h.tasks.Go(h.probePaginated)
	}

	h.adoptCopies()
	return h.scheduler.start()
}

// Stop ends all instances, copies and processes. Runs of processes are cancelled; ctx bounds the wait for
// them.
func (h *Host) Stop(ctx context.Context) error {
	h.mu.Lock()
	h.stopped = true
	h.mu.Unlock()

	h.unsubscribe()
	h.cancelLifetime()
	h.scheduler.stop()

	h.instancesMu.Lock()
	for name, s := range h.instances {
		h.tasks.Go(s.close) // an operator may stay busy beyond the end of ctx
		delete(h.instances, name)
	}
	h.instancesMu.Unlock()

	h.tasks.Close()
	done := make(chan struct{})
	go func() {
		h.tasks.Wait()
		close(done)
	}()

	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("dataflow: runs of processes have not ended: %w", context.Cause(ctx))
	}
}

// deliverLocal handles the notifications that this silo sends to itself, until the host stops.
func (h *Host) deliverLocal() {
	for {
		select {
		case <-h.lifetime.Done():
			return
		case b := <-h.messenger.local:
			h.ServeNotify(h.messenger.selfAddr(), b)
		}
	}
}

// tick does the periodic work until the host stops. It starts the paginated nodes that are placed here, restarts failed
// instances, lets each instance send its heartbeats, and stops idle instances.
func (h *Host) tick() {
	t := time.NewTicker(h.timing.tick)
	defer t.Stop()

	for {
		h.config.Views.Lull.Await(h.lifetime.Done()) // blocks while a test skips idle time
		select {
		case <-h.lifetime.Done():
			return
		case <-t.C:
			backoff.Align(t, h.timing.tick) // so that the silo's periodic loops wake together
		}

		for _, node := range h.plan.paginated {
			if role := h.placedHere(node); role != 0 && !h.onDemand(node) {
				_, _ = h.ownInstance(node, role) // ownInstance records the error
			}
		}

		broken := h.maintainBroken()
		h.instancesMu.Lock()
		instances := make([]*operatorInstance, 0, len(h.instances))
		for _, s := range h.instances {
			instances = append(instances, s)
		}
		h.instancesMu.Unlock()

		for _, s := range instances {
			// An instance that has failed before is not stopped as idle until it has shown whether it works now.
			if _, failedBefore := broken[s.key]; s.tick(h.messenger.now()) && !failedBefore {
				h.endInstance(s, nil)
			}
		}
	}
}

// endInstance removes and closes s. After a failure, the node cannot restart until a backoff has elapsed.
func (h *Host) endInstance(s *operatorInstance, failure error) {
	h.instancesMu.Lock()
	if h.instances[s.key] == s {
		delete(h.instances, s.key)
		if failure != nil && s.relay == nil {
			h.recordBroken(s.key, failure, h.timing.backoff)
		}
	}
	h.instancesMu.Unlock()

	s.close()
}

// endMovedInstances ends the instances whose slots the membership has given to other silos. Local instances and substitutes stay
// until their readers have left.
func (h *Host) endMovedInstances() {
	h.instancesMu.Lock()
	defer h.instancesMu.Unlock()

	for name, s := range h.instances {
		if owner, err := h.messenger.owner(s.instanceID.name()); err == nil && owner.ID != h.config.Self && !s.instanceID.local && !s.substitute.Load() {
			delete(h.instances, name)
			go s.close() // the goroutine that publishes the membership must not wait for a busy operator
		}
	}
}

// ownInstance returns an instance of this silo's own build, and starts it if it is not running. Unless the role is asSubstitute,
// it first calls checkOwner.
func (h *Host) ownInstance(name string, role role) (*operatorInstance, error) {
	if role != asSubstitute {
		if err := h.checkOwner(name); err != nil {
			return nil, err
		}
	}

	s, err := h.instanceOf(name, func() (*operatorInstance, error) {
		id := parseInstanceID(name)
		info, _ := h.graph.Node(id.node)
		s, err := h.startInstance(&operatorInstance{key: name, node: info, instanceID: id})
		if err != nil && !errors.Is(err, ErrStopped) {
			h.recordBroken(name, err, 0)
		}

		return s, err
	})
	if err == nil && role == asSubstitute {
		s.substitute.Store(true)
	}

	return s, err
}

// instanceOf returns the instance with the given key. If there is none, it calls start while holding instancesMu.
func (h *Host) instanceOf(key string, start func() (*operatorInstance, error)) (*operatorInstance, error) {
	h.instancesMu.Lock()
	defer h.instancesMu.Unlock()

	if h.lifetime.Err() != nil {
		return nil, ErrStopped
	}
	if s := h.instances[key]; s != nil {
		return s, nil
	}
	if b, failed := h.broken[key]; failed && time.Now().Before(b.retryAt) {
		return nil, fmt.Errorf("the operator failed a moment ago: %w", b.cause)
	}

	s, err := start()
	if err == nil {
		h.instances[key] = s
	}

	return s, err
}

// checkOwner returns an error if an instance must not run on this silo.
func (h *Host) checkOwner(name string) error {
	if parseInstanceID(name).local {
		return nil
	}

	owner, err := h.messenger.owner(name)
	if err == nil && owner.ID != h.config.Self {
		err = fmt.Errorf("the operator is at silo %s in version %d of the membership", owner.Addr, h.config.Views.Current().Number)
	}

	return err
}

// findRunning returns the instance that a message is addressed to, or nil if it does not run here. Relays (see other_build.go) are
// distinguished by their incarnation.
func (h *Host) findRunning(m *message) *operatorInstance {
	h.instancesMu.Lock()
	defer h.instancesMu.Unlock()

	own := h.instances[m.Node]
	if own == nil || own.out.incarnation != m.Incarnation {
		for _, s := range h.instances {
			if s.relay != nil && s.out.incarnation == m.Incarnation {
				return s
			}
		}
	}

	return own
}

// startInstance starts an instance whose key, node and instanceID are set. The caller holds instancesMu, under which Follower.mu
// may be taken.
func (h *Host) startInstance(s *operatorInstance) (_ *operatorInstance, err error) {
	id := s.instanceID
	s.host, s.lastUsed = h, h.messenger.now()
	s.ready = make(chan struct{})
	s.failed = make(chan struct{})
	s.failureChanged = make(chan struct{})

	s.out = publisher{
		node: id.name(), limit: h.limit, timing: h.timing, send: h.messenger.notify,
		incarnation: xxh3.HashStringSeed(string(h.config.Self), h.config.Incarnation<<32+h.startCount.Add(1)) | 1, // never 0
		subscribers: map[subscriber]time.Time{}, snapshots: map[uint64]*snapshot{},
	}

	s.startedAt = time.Now()
	s.lifetime, s.cancel = context.WithCancel(h.lifetime)
	ctx := s.lifetime
	if h.config.Mailbox != nil {
		s.mailbox = &mailbox{post: h.config.Mailbox(ctx)}
	}

	// The instance that merges the parts of a split source, and a relay, have no inputs in the graph either. They run as
	// operators that pass their input on.
	if len(s.node.Inputs) == 0 && !h.plan.mergesParts(id) && s.relay == nil {
		err = s.startIngress(ctx)
	} else {
		err = s.startOperator(ctx)
	}

	if err != nil {
		s.close()
		return nil, err
	}

	return s, nil
}

// startOperator subscribes an instance to its inputs.
func (s *operatorInstance) startOperator(ctx context.Context) (err error) {
	h := s.host
	newOperator := s.host.graph.New
	if s.relay != nil || h.plan.mergesParts(s.instanceID) {
		newOperator = newPassThrough
	}

	s.op, err = newOperator(s.node.Name)
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	for input, upstream := range s.inputs {
		sub := h.open(ctx, upstream, portSink{s, len(s.ports)})
		if sub == nil {
			return ErrStopped
		}
		s.ports = append(s.ports, port{input: input, subscription: sub})
	}

	return nil
}

// inputs yields the instances that feed s, each with the index of the operator's input that it feeds.
func (s *operatorInstance) inputs(yield func(int, target) bool) {
	h := s.host
	names := s.node.Inputs
	if s.relay != nil {
		yield(0, *s.relay)
		return
	}

	if h.plan.mergesParts(s.instanceID) {
		names = []string{s.node.Name}
	}

	for i, name := range names {
		for _, upstream := range h.plan.inputInstances(s.instanceID, name) {
			if !yield(i, h.target(upstream.name())) {
				return
			}
		}
	}
}

// ServeRequest answers a request from the silo or client at the address from.
func (h *Host) ServeRequest(ctx context.Context, from string, payload []byte) ([]byte, error) {
	m, err := decodeMessage(payload)
	if err != nil {
		return nil, fmt.Errorf("decoding a request about a view: %w", err)
	}
	return h.answer(ctx, subscriber{from, m.Sender, m.Subscription}, m).append(nil), nil
}

// answer handles a request: a reachability probe, a subscription, a query, a refresh, or a request for the next page of a
// snapshot. If an instance has just started, answer waits for its first output.
func (h *Host) answer(ctx context.Context, sender subscriber, m *message) *message {
	switch m.Type {
	case requestReachable:
		s := h.findRunning(m)
		// The sender is cut off if the instance does not belong here, or if one of the instance's inputs is unreachable
		// (reachability.go).
		return &message{Type: answerCurrent, Cut: m.Role != asSubstitute && h.checkOwner(m.Node) != nil || s != nil && s.cutOff()}
	case requestSubscribe, requestQuery:
		// Time out before the subscriber does, so that it receives an error that explains the wait.
		ctx, cancel := context.WithTimeout(ctx, h.timing.request*4/5)
		defer cancel()

		if t := (target{m.Node, m.Build}); !h.serves(t, h.messenger.isSilo(sender.addr)) {
			// A request without a role is from a release whose readers ask only the owner of the slot (other_build.go). Any other
			// reader asks the next silo if the answer has message.Lacks set (placement.go).
			if id := parseInstanceID(t.name); m.Role == 0 && !id.local && id.name() == t.name {
				return h.answerOlderRelease(ctx, sender, t, m)
			}
			return &message{Type: answerRefused, Lacks: true, Text: "this silo's build does not have the operator"}
		}

		if h.config.AwaitSources != nil {
			if err := h.config.AwaitSources(ctx, parseInstanceID(m.Node).node); err != nil {
				return refusalFor(err)
			}
		}

		if m.Type == requestQuery && h.config.Unready != nil {
			if err := h.config.Unready(parseInstanceID(m.Node).node); err != nil {
				return refusalFor(err)
			}
		}

		if node := parseInstanceID(m.Node).node; m.Type == requestQuery && h.config.Stored != nil && h.config.Stored.Has(node) {
			return h.storedPage(ctx, node, m)
		}

		s, err := h.ownInstance(m.Node, m.Role)
		if err != nil {
			return refusalFor(err)
		}

		return s.subscribe(ctx, sender, m)
	case requestRefresh:
		if !h.messenger.isSilo(sender.addr) {
			return refusal("only silos refresh views")
		}
		return h.answerRefresh(ctx, m)
	case requestPage:
		s := h.findRunning(m)
		if s == nil {
			return refusal("the operator has moved or ended")
		}
		return s.page(m)
	}

	return refusal(fmt.Sprintf("a request of unknown type %d", m.Type))
}

// ServeNotify handles a notification from the silo at the address from.
func (h *Host) ServeNotify(from string, payload []byte) { h.routeNotification(from, payload, true) }

// ServeClientNotify handles a notification from the client at the address from. A client only follows views, so any change that
// it sends is ignored.
func (h *Host) ServeClientNotify(from string, payload []byte) {
	h.routeNotification(from, payload, false)
}

// routeNotification passes a subscriber's notification to its instance, and an instance's notification to its subscription.
// fromSilo is true if the sender is a silo.
func (h *Host) routeNotification(from string, payload []byte, fromSilo bool) {
	m, err := decodeMessage(payload)
	if err != nil {
		h.log.Warn("cannot decode a message about a view", "from", from, "error", err)
		return
	}

	switch m.Type {
	case notifyAlive, notifyUnsubscribed:
		s := h.findRunning(m)
		sender := subscriber{from, m.Sender, m.Subscription}
		m = &message{Type: m.Type, Node: m.Node, Subscription: m.Subscription, Incarnation: m.Incarnation} // so that the mailbox keeps only these fields
		var box *mailbox
		if s != nil {
			box = s.mailbox
		}

		box.put(m, func() {
			switch {
			case m.Type == notifyUnsubscribed && s != nil:
				s.unsubscribe(sender)
			case m.Type == notifyAlive && (s == nil || !s.markAlive(sender, m)):
				unknown := message{Type: notifyUnknown, Node: m.Node, Subscription: m.Subscription, Incarnation: m.Incarnation}
				h.messenger.notify(from, unknown.append(nil))
			}
		})
	default:
		if fromSilo {
			h.routeToSubscription(m)
		}
	}
}
