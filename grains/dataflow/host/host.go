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

// This file has the Host: its configuration, its table of operator instances, and the handlers of requests and
// notifications. A request to subscribe or to query starts the instance that it is for (answer). An instance opens links to
// its inputs, whose requests start the instances upstream. One goroutine (tick) sends heartbeats and ends idle instances,
// and a change of the membership ends those that have moved.

// Variables is what a silo keeps of variables. Its methods may be called from any goroutine.
type Variables interface {
	// Watch calls f with every novelty that has become durable here, in order for each variable, until cancel is called. f
	// must return quickly, and must not keep the bytes.
	Watch(match func(wire.ID) bool, f func(id wire.ID, novelty []byte)) (cancel func())
	// Follow keeps all variables of the kind on this silo from now on.
	Follow(kind string) error
	// FollowShare keeps a part of a family here, in place of the share that had this name.
	FollowShare(name string, s view.Share) error
	// ReadCopy calls use with what this silo holds of a variable.
	ReadCopy(id wire.ID, use func(wire.Object)) error
	// Names is Snapshot without the states.
	Names(kind string, each func(wire.ID))
	// Snapshot calls each with the state of every variable of the kind here. A change that comes after a Watch has begun is
	// in the snapshot, is told by that Watch, or both.
	Snapshot(kind string, each func(id wire.ID, state []byte)) error
	// Keys returns the keys of a family that hold anything, sorted.
	Keys(ctx context.Context, family string) ([]string, error)
	// Gather returns when this silo has all that the other silos have of the matching variables of a kind. unheard is how
	// many silos have not answered.
	Gather(ctx context.Context, kind string, match func(wire.ID) bool) (unheard int)
	// Align makes this silo and the replicas that are up exchange a variable. It returns the hash of a state that all have.
	// absent stands for the replicas that are down, and is 0 without any.
	Align(ctx context.Context, id wire.ID) (hash, absent uint64, err error)
}

// Config is what a Host works with.
type Config struct {
	Self view.SiloID
	// Incarnation is that of the silo. It is higher than all its earlier ones.
	Incarnation uint64
	Views       *view.Holder
	// Standing is what this silo may serve, and Now the reading of the clock that leases are measured on:
	// processes run under it. Never nil.
	Standing  func() *view.Standing
	Now       func() time.Duration
	Kinds     map[string]wire.Kind
	Variables Variables
	// Stores returns the store ids of the cluster's data directories. Only these silos can come back. Nil stands for all.
	Stores func() []string
	// HasData says whether a dead member may have writes that no other has. If it is nil, only those count that were seen to die.
	HasData func(view.Member) bool
	// AwaitSpread returns when the other silos have the changes of variables that this one had before the call. It may be nil.
	AwaitSpread func(ctx context.Context) error
	// CrossingSuffix returns what ends the ID of a crossing that is recorded now. It may be nil.
	CrossingSuffix func() string
	// IsDeleted says whether a variable is deleted. It may be nil.
	IsDeleted func(wire.ID) bool
	// CheckID says why no variable can have a name. IsDeleted requires it.
	CheckID func(wire.ID) error
	// Indexes feeds the sources that are states of grains, and Records keeps what invariants have done.
	Indexes Indexes
	Records state.Provider
	// OnDemand says which nodes with pages run only while they are queried. Its answer may change. It may be nil.
	OnDemand func(node string) bool
	// Unready says why the pages of a node must wait. It may be nil.
	Unready func(node string) error
	// AwaitSources returns when the variables from which a node is computed may be shown. It may be nil.
	AwaitSources func(ctx context.Context, node string) error
	// Stored answers the queries of nodes whose pages are stored. It may be nil.
	Stored StoredPages
	// Mailbox makes the mailbox of an instance, which lives until ctx ends. Nil: operators work where their changes arrive.
	Mailbox func(ctx context.Context) (post func(func()))
	// Copies are those of the silo's earlier incarnations, if it keeps them.
	Copies *Copies
	// Engine is the silo's: processes read and write through it.
	Engine    wire.Engine
	Transport Transport
	// Limit is the most bytes of one message. An element that is longer travels alone in a longer one.
	// Default 1 MiB.
	Limit int
	// Logger gets failures of operators and processes. Default slog.Default().
	Logger *slog.Logger
	// Lag is how long sources wait before they take in a change. It is for tests.
	Lag time.Duration
	// CutOff is closed when runs in sealed slots get no more time, because the silo must stop. It may be nil.
	CutOff <-chan struct{}

	timing timing // defaultTiming, except in tests
}

// Host runs the instances and processes of a silo, and keeps its copies of outputs. Its methods may be
// called from any goroutine.
type Host struct {
	*Follower
	config       Config
	variables    Variables
	scheduler    *scheduler
	started      atomic.Uint64 // how many instances have started; it makes their incarnations differ
	deadSilos    deadSilos
	spreadFailed atomic.Bool // see spreadBeforeLeaving

	instancesMu sync.Mutex // guards instances and broken
	instances   map[string]*operatorInstance
	broken      map[string]brokenNode // nodes whose instances have failed, and have had no output since
}

// brokenNode is the failure of an instance. The instance may start again after until.
type brokenNode struct {
	since time.Time // of its first failure in a row
	until time.Time
	why   error
}

// New returns a host that does nothing until Start. Its error is a *flow.GraphError when the kinds are no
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
	p := &peers{views: c.Views, transport: c.Transport, self: c.Self, serve: h.ServeRequest, local: make(chan []byte, localQueue)}
	h.Follower = newFollower(p, c.Kinds, graph, c.timing, c.Limit, c.Logger)

	// Runs wait for other silos and for the disk most of the time, so it takes several per processor to keep it busy.
	h.scheduler = newScheduler(h, 8*runtime.GOMAXPROCS(0))
	h.changed = h.scheduler.viewChanged
	h.leased = func() bool { return c.Standing().Leased(c.Now()) }

	if c.Copies != nil {
		h.copies = c.Copies
		h.copies.feeder.CompareAndSwap(nil, h.Follower)
	}

	return h, nil
}

// Start begins to serve, and to run the processes of the keys that the membership gives to this silo.
func (h *Host) Start(context.Context) error {
	cancel := h.config.Views.Subscribe(func(v *view.Table) {
		h.deadSilos.see(v)
		h.endMovedInstances()
	})

	h.deadSilos.see(h.config.Views.Current())
	h.work.Go(func() {
		<-h.life.Done()
		cancel()
	})

	h.endMovedInstances()
	h.work.Go(h.deliverLocal)
	h.work.Go(h.tick)

	if len(h.plan.ordered) > 0 {
		h.work.Go(h.findOrdered)
	}

	h.adopt()
	return h.scheduler.start()
}

// Stop ends all instances, copies and processes. Runs of processes are cancelled; ctx bounds the wait for
// them.
func (h *Host) Stop(ctx context.Context) error {
	h.mu.Lock()
	h.stopped = true
	h.mu.Unlock()

	h.cancel()
	h.end()
	h.scheduler.stop()

	h.instancesMu.Lock()
	for name, s := range h.instances {
		h.work.Go(s.close) // an operator may be at work for longer than ctx lasts
		delete(h.instances, name)
	}
	h.instancesMu.Unlock()

	h.work.Close()
	done := make(chan struct{})
	go func() {
		h.work.Wait()
		close(done)
	}()

	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("dataflow: runs of processes have not ended: %w", context.Cause(ctx))
	}
}

// deliverLocal takes the notifications that this silo sends to itself, until the host stops.
func (h *Host) deliverLocal() {
	for {
		select {
		case <-h.life.Done():
			return
		case b := <-h.peers.local:
			h.ServeNotify(h.peers.selfAddr(), b)
		}
	}
}

// tick does the periodic work until the host stops. It starts the nodes with pages that are placed here, restarts failed
// instances, lets each instance send its heartbeats, and ends those that nobody needs.
func (h *Host) tick() {
	t := time.NewTicker(h.timing.tick)
	defer t.Stop()

	for {
		h.config.Views.Lull.Await(h.life.Done())
		select {
		case <-h.life.Done():
			return
		case <-t.C:
			backoff.Align(t, h.timing.tick)
		}

		for _, node := range h.plan.ordered {
			if as := h.placedHere(node); as != 0 && !h.onDemand(node) {
				_, _ = h.ownInstance(node, as) // it notes its error
			}
		}

		broken := h.tendBroken()
		h.instancesMu.Lock()
		all := make([]*operatorInstance, 0, len(h.instances))
		for _, s := range h.instances {
			all = append(all, s)
		}
		h.instancesMu.Unlock()

		for _, s := range all {
			// An instance that has failed before is not ended as idle until it has shown whether it works now.
			if _, onTrial := broken[s.key]; s.tick(h.peers.now()) && !onTrial {
				h.endInstance(s, nil)
			}
		}
	}
}

// endInstance forgets s. After a failure its node waits before it may begin again.
func (h *Host) endInstance(s *operatorInstance, failure error) {
	h.instancesMu.Lock()
	if h.instances[s.key] == s {
		delete(h.instances, s.key)
		if failure != nil && s.relay == nil {
			h.noteBroken(s.key, failure, h.timing.backoff)
		}
	}
	h.instancesMu.Unlock()

	s.close()
}

// endMovedInstances ends the instances whose slots the membership has given to other silos. Local instances and stand-ins stay
// until their readers have left.
func (h *Host) endMovedInstances() {
	h.instancesMu.Lock()
	defer h.instancesMu.Unlock()

	for name, s := range h.instances {
		if owner, err := h.peers.owner(s.site.name()); err == nil && owner.ID != h.config.Self && !s.site.local && !s.standIn.Load() {
			delete(h.instances, name)
			go s.close() // the goroutine that publishes the membership must not wait for a busy operator
		}
	}
}

// ownInstance returns an instance of this silo's own build, and starts it if it does not run.
func (h *Host) ownInstance(name string, as role) (*operatorInstance, error) {
	if as != asStandIn {
		if err := h.owns(name); err != nil {
			return nil, err
		}
	}

	s, err := h.instanceOf(name, func() (*operatorInstance, error) {
		at := siteOf(name)
		info, _ := h.graph.Node(at.node)
		s, err := h.begin(&operatorInstance{key: name, node: info, site: at})
		if err != nil && !errors.Is(err, ErrStopped) {
			h.noteBroken(name, err, 0)
		}

		return s, err
	})
	if err == nil && as == asStandIn {
		s.standIn.Store(true)
	}

	return s, err
}

// instanceOf returns the instance with a key. If there is none, it calls begin under instancesMu.
func (h *Host) instanceOf(node string, begin func() (*operatorInstance, error)) (*operatorInstance, error) {
	h.instancesMu.Lock()
	defer h.instancesMu.Unlock()

	if h.life.Err() != nil {
		return nil, ErrStopped
	}
	if s := h.instances[node]; s != nil {
		return s, nil
	}
	if b, failed := h.broken[node]; failed && time.Now().Before(b.until) {
		return nil, fmt.Errorf("the operator failed a moment ago: %w", b.why)
	}

	s, err := begin()
	if err == nil {
		h.instances[node] = s
	}

	return s, err
}

// owns says why an instance is not to run on this silo; nil if it is.
func (h *Host) owns(name string) error {
	if siteOf(name).local {
		return nil
	}

	owner, err := h.peers.owner(name)
	if err == nil && owner.ID != h.config.Self {
		err = fmt.Errorf("the operator is at silo %s in version %d of the membership", owner.Addr, h.config.Views.Current().Number)
	}

	return err
}

// running returns the instance that a message is for, nil if it does not run here. The incarnation tells relays apart.
func (h *Host) running(m *message) *operatorInstance {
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

// begin starts an instance whose key, node and site are set. The caller holds instancesMu, under which Follower.mu may be
// taken.
func (h *Host) begin(s *operatorInstance) (_ *operatorInstance, err error) {
	at := s.site
	s.host, s.touched = h, h.peers.now()
	s.ready = make(chan struct{})
	s.failed = make(chan struct{})
	s.news = make(chan struct{})

	s.out = publisher{
		node: at.name(), limit: h.limit, timing: h.timing, send: h.peers.notify,
		incarnation: xxh3.HashStringSeed(string(h.config.Self), h.config.Incarnation<<32+h.started.Add(1)) | 1, // never 0
		subscribers: map[subscriber]time.Time{}, snapshots: map[uint64]*snapshot{},
	}

	s.began = time.Now()
	s.life, s.end = context.WithCancel(h.life)
	ctx := s.life
	if h.config.Mailbox != nil {
		s.mailbox = &mailbox{post: h.config.Mailbox(ctx)}
	}

	// The instance that merges the parts of a split source, and a relay, have no inputs in the graph either. They run as
	// operators that pass their input on.
	if len(s.node.Inputs) == 0 && !h.plan.mergesParts(at) && s.relay == nil {
		err = s.beginIngress(ctx)
	} else {
		err = s.beginOperator(ctx)
	}

	if err != nil {
		s.close()
		return nil, err
	}

	return s, nil
}

// beginOperator links an instance to its inputs.
func (s *operatorInstance) beginOperator(ctx context.Context) (err error) {
	h := s.host
	build := s.host.graph.New
	if s.relay != nil || h.plan.mergesParts(s.site) {
		build = newPassThrough
	}

	s.op, err = build(s.node.Name)
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	for input, from := range s.inputs {
		l := h.open(ctx, from, portSink{s, len(s.ports)})
		if l == nil {
			return ErrStopped
		}
		s.ports = append(s.ports, port{input: input, link: l})
	}

	return nil
}

// inputs yields the instances that feed s, each with the number of the operator's input.
func (s *operatorInstance) inputs(yield func(int, target) bool) {
	h := s.host
	names := s.node.Inputs
	if s.relay != nil {
		yield(0, *s.relay)
		return
	}

	if h.plan.mergesParts(s.site) {
		names = []string{s.node.Name}
	}

	for i, name := range names {
		for _, from := range h.plan.feeding(s.site, name) {
			if !yield(i, h.target(from.name())) {
				return
			}
		}
	}
}

// ServeRequest answers a request of the node at from.
func (h *Host) ServeRequest(ctx context.Context, from string, payload []byte) ([]byte, error) {
	m, err := decodeMessage(payload)
	if err != nil {
		return nil, fmt.Errorf("a request about a view: %w", err)
	}
	return h.answer(ctx, subscriber{from, m.Sender, m.Subscription}, m).append(nil), nil
}

// answer answers a request: a probe of reach, a subscription, a query, or one for the next page of a snapshot. It waits for
// the first output of an instance that has just started.
func (h *Host) answer(ctx context.Context, from subscriber, m *message) *message {
	switch m.Type {
	case askReach:
		s := h.running(m)
		// The asker is cut off if the instance does not belong here, or if one of its inputs is out of reach (reach.go).
		return &message{Type: answerCurrent, Cut: m.Role != asStandIn && h.owns(m.Node) != nil || s != nil && s.cutOff()}
	case askSubscribe, askQuery:
		// Shorter than the subscriber waits, so that it is told what it waits for.
		ctx, cancel := context.WithTimeout(ctx, h.timing.request*4/5)
		defer cancel()

		if t := (target{m.Node, m.Build}); !h.serves(t, h.peers.isSilo(from.addr)) {
			// A request without a role is from an older release, which cannot look for another silo (foreign.go). Any other
			// reader takes Lacks as the sign to ask the next one (placement.go).
			if at := siteOf(t.name); m.Role == 0 && !at.local && at.name() == t.name {
				return h.answerOlder(ctx, from, t, m)
			}
			return &message{Type: answerRefused, Lacks: true, Text: "this silo's build does not have the operator"}
		}

		if h.config.AwaitSources != nil {
			if err := h.config.AwaitSources(ctx, siteOf(m.Node).node); err != nil {
				return refused(err)
			}
		}

		if m.Type == askQuery && h.config.Unready != nil {
			if err := h.config.Unready(siteOf(m.Node).node); err != nil {
				return refused(err)
			}
		}

		if node := siteOf(m.Node).node; m.Type == askQuery && h.config.Stored != nil && h.config.Stored.Has(node) {
			return h.storedPage(ctx, node, m)
		}

		s, err := h.ownInstance(m.Node, m.Role)
		if err != nil {
			return refused(err)
		}

		return s.subscribe(ctx, from, m)
	case askRefresh:
		if !h.peers.isSilo(from.addr) {
			return refusal("only silos refresh views")
		}
		return h.answerRefresh(ctx, m)
	case askPage:
		s := h.running(m)
		if s == nil {
			return refusal("the operator has moved or ended")
		}
		return s.page(m)
	}

	return refusal(fmt.Sprintf("a request of unknown type %d", m.Type))
}

// ServeNotify takes a notification of the silo at from.
func (h *Host) ServeNotify(from string, payload []byte) { h.notified(from, payload, true) }

// ServeClientNotify takes a notification of the client at from. A client only follows views, so a change that it sends is
// ignored.
func (h *Host) ServeClientNotify(from string, payload []byte) { h.notified(from, payload, false) }

// notified passes a subscriber's notification to its instance, and an instance's notification to its link. silo says that
// the sender is a silo.
func (h *Host) notified(from string, payload []byte, silo bool) {
	m, err := decodeMessage(payload)
	if err != nil {
		h.log.Warn("a message about a view", "from", from, "error", err)
		return
	}

	switch m.Type {
	case tellAlive, tellGone:
		s := h.running(m)
		who := subscriber{from, m.Sender, m.Subscription}
		m = &message{Type: m.Type, Node: m.Node, Subscription: m.Subscription, Incarnation: m.Incarnation} // so that the mailbox keeps only these fields
		var box *mailbox
		if s != nil {
			box = s.mailbox
		}

		box.put(m, func() {
			switch {
			case m.Type == tellGone && s != nil:
				s.gone(who)
			case m.Type == tellAlive && (s == nil || !s.alive(who, m)):
				unknown := message{Type: tellUnknown, Node: m.Node, Subscription: m.Subscription, Incarnation: m.Incarnation}
				h.peers.notify(from, unknown.append(nil))
			}
		})
	default:
		if silo {
			h.told(m)
		}
	}
}
