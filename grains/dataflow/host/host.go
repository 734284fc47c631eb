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

// Variables is what a silo keeps of variables. Its methods may be called from any goroutine.
type Variables interface {
	// Watch calls f with every novelty that has become durable here, in order for each variable, until
	// cancel is called. f is quick and keeps nothing.
	Watch(match func(wire.ID) bool, f func(id wire.ID, novelty []byte)) (cancel func())
	// Follow keeps all variables of the kind on this silo from now on.
	Follow(kind string) error
	// FollowShare keeps a part of a family here, in place of the share that had this name.
	FollowShare(name string, s view.Share) error
	// ReadCopy calls use with what this silo holds of a variable.
	ReadCopy(id wire.ID, use func(wire.Object)) error
	// Names is Snapshot without the states.
	Names(kind string, each func(wire.ID))
	// Snapshot calls each with the state of every variable of the kind here. What changes after a Watch
	// has begun is in the one or the other, or in both.
	Snapshot(kind string, each func(id wire.ID, state []byte)) error
	// Keys returns the keys of a family that hold anything, sorted.
	Keys(ctx context.Context, family string) ([]string, error)
	// Gather returns when this silo has all that the others have of some variables of a kind. Unheard of them have not answered.
	Gather(ctx context.Context, kind string, match func(wire.ID) bool) (unheard int)
	// Align makes this silo and the replicas that are up exchange a variable. It returns the hash of a state that all have.
	// absent stands for the replicas that are down, and is 0 without any.
	Align(ctx context.Context, id wire.ID) (hash, absent uint64, err error)
}

// Config is what a Host works with.
type Config struct {
	Self view.SiloID
	// Incarnation names the run of this process, and is higher than that of the runs before.
	Incarnation uint64
	Views       *view.Holder
	// Standing is what this silo may serve, and Now the reading of the clock that leases are measured on:
	// processes run under it. Never nil.
	Standing  func() *view.Standing
	Now       func() time.Duration
	Kinds     map[string]wire.Kind
	Variables Variables
	// Stores returns the stores that belong to the cluster: only these can come back. Nil stands for all.
	Stores func() []string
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
	// Stored may be nil.
	Stored StoredPages
	// Mailbox makes the mailbox of a station, which lives until ctx ends. Nil: operators work where their changes arrive.
	Mailbox func(ctx context.Context) (post func(func()))
	// Copies are those of the silo's earlier runs, if it keeps them.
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

	timing timing // usual, but in tests
}

// Host runs the stations and processes of a silo, and keeps its copies of outputs. Its methods may be
// called from any goroutine.
type Host struct {
	*Follower
	config    Config
	variables Variables
	scheduler *scheduler
	runs      atomic.Uint64 // of stations
	losses    losses

	smu      sync.Mutex
	stations map[string]*station
	broken   map[string]brokenNode // nodes whose stations have failed, and have had no output since
}

// brokenNode is a node that may begin again at some time.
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
		c.timing = usual
	}
	graph, err := compile(c.Kinds)
	if err != nil {
		return nil, err
	}
	h := &Host{config: c, variables: c.Variables, stations: map[string]*station{}, broken: map[string]brokenNode{}}
	p := &peers{views: c.Views, transport: c.Transport, self: c.Self, serve: h.ServeRequest, local: make(chan []byte, localQueue)}
	h.Follower = newFollower(p, c.Kinds, graph, c.timing, c.Limit, c.Logger)
	// Runs wait for their writes most of the time: a few for each processor keep it busy.
	h.scheduler = newScheduler(h, 4*runtime.GOMAXPROCS(0))
	h.changed = h.scheduler.viewChanged
	h.leased = func() bool { return c.Standing().Leased(c.Now()) }
	if c.Copies != nil {
		h.copies = c.Copies
		h.copies.feeder.CompareAndSwap(nil, h.Follower)
	}
	return h, nil
}

// Start begins to serve, and to run the processes of the keys that the view gives to this silo.
func (h *Host) Start(context.Context) error {
	cancel := h.config.Views.Subscribe(func(v *view.Table) {
		h.losses.see(v)
		h.moveStations()
	})
	h.losses.see(h.config.Views.Current())
	h.work.Go(func() {
		<-h.life.Done()
		cancel()
	})
	h.moveStations()
	h.work.Go(h.deliverLocal)
	h.work.Go(h.tick)
	if len(h.plan.ordered) > 0 {
		h.work.Go(h.findOrdered)
	}
	h.adopt()
	return h.scheduler.start()
}

// Stop ends all stations, copies and processes. Runs of processes are cancelled; ctx bounds the wait for
// them.
func (h *Host) Stop(ctx context.Context) error {
	h.mu.Lock()
	h.stopped = true
	h.mu.Unlock()
	h.cancel()
	h.end()
	h.scheduler.stop()
	h.smu.Lock()
	for name, s := range h.stations {
		h.work.Go(s.close) // an operator may be at work for longer than ctx lasts
		delete(h.stations, name)
	}
	h.smu.Unlock()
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
				_, _ = h.station(node, as) // it notes its error
			}
		}
		broken := h.tendBroken()
		h.smu.Lock()
		all := make([]*station, 0, len(h.stations))
		for _, s := range h.stations {
			all = append(all, s)
		}
		h.smu.Unlock()
		for _, s := range all {
			if _, onTrial := broken[s.key]; s.tick(h.peers.now()) && !onTrial {
				h.endStation(s, nil)
			}
		}
	}
}

// endStation forgets s. After a failure its node waits before it may begin again.
func (h *Host) endStation(s *station, failure error) {
	h.smu.Lock()
	if h.stations[s.key] == s {
		delete(h.stations, s.key)
		if failure != nil && s.relay == nil {
			h.noteBroken(s.key, failure, h.timing.backoff)
		}
	}
	h.smu.Unlock()
	s.close()
}

// moveStations ends the stations that the view has given to others. One that stands in ends when its readers have left.
func (h *Host) moveStations() {
	h.smu.Lock()
	defer h.smu.Unlock()
	for name, s := range h.stations {
		if owner, err := h.peers.owner(s.site.name()); err == nil && owner.ID != h.config.Self && !s.site.local && !s.standIn.Load() {
			delete(h.stations, name)
			go s.close() // whoever sets a view does not wait for an operator at work
		}
	}
}

// station returns a station of this silo's build, and begins it if need be.
func (h *Host) station(name string, as role) (*station, error) {
	if as != asStandIn {
		if err := h.owns(name); err != nil {
			return nil, err
		}
	}
	s, err := h.stationOf(name, func() (*station, error) {
		at := siteOf(name)
		info, _ := h.graph.Node(at.node)
		s, err := h.begin(&station{key: name, node: info, site: at})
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

// stationOf returns the station with a key. If there is none, it calls begin under smu.
func (h *Host) stationOf(node string, begin func() (*station, error)) (*station, error) {
	h.smu.Lock()
	defer h.smu.Unlock()
	if h.life.Err() != nil {
		return nil, ErrStopped
	}
	if s := h.stations[node]; s != nil {
		return s, nil
	}
	if b, failed := h.broken[node]; failed && time.Now().Before(b.until) {
		return nil, fmt.Errorf("the operator failed a moment ago: %w", b.why)
	}
	s, err := begin()
	if err == nil {
		h.stations[node] = s
	}
	return s, err
}

// owns says why a station is not to run on this silo; nil if it is.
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

// running returns the station that a message is for, nil if it does not run here. The incarnation tells relays apart.
func (h *Host) running(m *message) *station {
	h.smu.Lock()
	defer h.smu.Unlock()
	own := h.stations[m.Node]
	if own == nil || own.out.incarnation != m.Incarnation {
		for _, s := range h.stations {
			if s.relay != nil && s.out.incarnation == m.Incarnation {
				return s
			}
		}
	}
	return own
}

// begin starts a station that has its names. It is called with smu held, under which f.mu may be taken.
func (h *Host) begin(s *station) (_ *station, err error) {
	at := s.site
	s.host, s.touched = h, h.peers.now()
	s.ready, s.failed, s.news = make(chan struct{}), make(chan struct{}), make(chan struct{})
	s.out = publisher{
		node: at.name(), limit: h.limit, timing: h.timing, send: h.peers.notify,
		incarnation: xxh3.HashStringSeed(string(h.config.Self), h.config.Incarnation<<32+h.runs.Add(1)) | 1, // never 0
		subscribers: map[subscriber]time.Time{}, snapshots: map[uint64]*snapshot{},
	}
	var ctx context.Context
	ctx, s.end = context.WithCancel(h.life)
	if h.config.Mailbox != nil {
		s.mailbox = &mailbox{post: h.config.Mailbox(ctx)}
	}
	if len(s.node.Inputs) == 0 && !h.plan.gathers(at) && s.relay == nil {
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

// beginOperator links a station to its inputs.
func (s *station) beginOperator(ctx context.Context) (err error) {
	h, build := s.host, s.host.graph.New
	if s.relay != nil || h.plan.gathers(s.site) {
		build = newGatherer
	}
	if s.op, err = build(s.node.Name); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for input, from := range s.inputs {
		l := h.open(ctx, from, in{s, len(s.ports)})
		if l == nil {
			return ErrStopped
		}
		s.ports = append(s.ports, port{input: input, link: l})
	}
	return nil
}

// inputs yields the stations that feed s, each with the number of the operator's input.
func (s *station) inputs(yield func(int, target) bool) {
	h, names := s.host, s.node.Inputs
	if s.relay != nil {
		yield(0, *s.relay)
		return
	}
	if h.plan.gathers(s.site) {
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

func (h *Host) answer(ctx context.Context, from subscriber, m *message) *message {
	switch m.Type {
	case askReach:
		s := h.running(m)
		return &message{Type: answerCurrent, Cut: m.Role != asStandIn && h.owns(m.Node) != nil || s != nil && s.cut()}
	case askSubscribe, askQuery:
		// Shorter than the subscriber waits, so that it is told what it waits for.
		ctx, cancel := context.WithTimeout(ctx, h.timing.request*4/5)
		defer cancel()
		if t := (target{m.Node, m.Build}); !h.serves(t, h.peers.isSilo(from.addr)) {
			if at := siteOf(t.name); m.Role == 0 && !at.local && at.name() == t.name {
				return h.answerOlder(ctx, from, t, m)
			}
			return &message{Type: answerRefused, Lacks: true, Text: "this silo's build does not have the operator"}
		}
		if m.Type == askQuery && h.config.Unready != nil {
			if err := h.config.Unready(siteOf(m.Node).node); err != nil {
				return refused(err)
			}
		}
		if node := siteOf(m.Node).node; m.Type == askQuery && h.config.Stored != nil && h.config.Stored.Has(node) {
			return h.storedPage(ctx, node, m)
		}
		s, err := h.station(m.Node, m.Role)
		if err != nil {
			return refused(err)
		}
		return s.subscribe(ctx, from, m)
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

// ServeClientNotify takes a notification of the client at from. A client follows views and feeds none: what it
// says that one has changed by is not believed.
func (h *Host) ServeClientNotify(from string, payload []byte) { h.notified(from, payload, false) }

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
		m = &message{Type: m.Type, Node: m.Node, Subscription: m.Subscription, Incarnation: m.Incarnation} // no more of it waits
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
