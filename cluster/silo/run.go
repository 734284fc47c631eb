package silo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/discovery"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/engine"
	"github.com/martinelli-go/martinelli/cluster/internal/backfill"
	"github.com/martinelli-go/martinelli/cluster/internal/deadletter"
	"github.com/martinelli-go/martinelli/cluster/internal/lull"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/reminder"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	dataflow "github.com/martinelli-go/martinelli/grains/dataflow/host"
	grains "github.com/martinelli-go/martinelli/grains/host"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// run is one run of a silo, under one incarnation: from when it asks to be a member until it has left, was
// removed, or stops.
type run struct {
	config      Config
	source      discovery.Source // of Join
	log         *slog.Logger
	id          view.SiloID
	addr        string
	incarnation uint64
	before      consensus.Run // the last of this directory; zero if there was none
	kinds       map[string]wire.Kind

	store      *consensus.Store
	node       *actor.Node
	peers      link.Peers
	views      *view.Holder
	membership *membership
	clock      func() time.Duration                      // of leases
	admits     map[byte]*atomic.Pointer[consensus.Group] // the groups, by number, once they are open
	council    *consensus.Group                          // of the views
	group      *consensus.Group                          // of the ledger
	ledger     *commit.Ledger
	shelf      shelf // of the other ledgers, if there are several
	fsm        *fsm
	builds     builds
	schemas    schemas
	offers     offers
	census     census
	variables  *variables.Host
	grains     *grains.Host
	blocks     *blocks.Coordinator
	cuts       blocks.Cuts
	tickets    tickets
	decisions  decisionOrder
	flows      *dataflow.Host
	copies     *dataflow.Copies // of the silo
	reminders  *reminder.Service
	letters    *deadletter.Store
	backfill   *backfill.Service
	observers  link.Observers
	backups    backups
	past       past
	estates    estates
	restoring  atomic.Bool // a cluster is being founded from a backup: nobody joins it yet
	engine     engine.Engine
	events     wire.EventLog // of streams; nil where there are none
	owners     owners
	edges      edges
	health     health
	disks      disks
	// changedVariables says that the ledger has applied an operation on a variable in this run.
	changedVariables atomic.Bool
	seen             *view.Table // the view before; of moved
	compared         sync.Map    // incarnations of others whose settings have been compared

	life    context.Context
	end     context.CancelFunc
	done    chan struct{}
	loops   sync.WaitGroup
	closers []func(context.Context) error // in the order of opening
	failed  func(error)
	abort   context.CancelCauseFunc // ends the start
	begun   atomic.Bool
	halting sync.Once
	course  *course // of the silo

	order      func()        // has the silo leave
	waits      atomic.Bool   // for a cluster to join or to found
	invited    chan []string // one: the newest list that an operator gave to found with
	announced  bool
	dismissed  chan struct{} // closed when the store is no member of the log any more, for good, or an old copy
	dismissing sync.Once
	silent     silent // while the cluster is founded
}

// begin starts a run, and returns when it serves.
func (s *Silo) begin(ctx context.Context) (_ *run, err error) {
	r := &run{
		config: s.config, source: s.source, kinds: s.kinds, addr: s.config.Advertise, log: s.log, copies: s.copies,
		views: &view.Holder{Lull: s.config.Network.lulls()}, done: make(chan struct{}), failed: s.fail, course: &s.course, clock: leaseClock(s.config.Network),
		admits: map[byte]*atomic.Pointer[consensus.Group]{viewGroup: {}, dataGroup: {}},
		order:  s.order, invited: make(chan []string, 1), dismissed: make(chan struct{}),
	}
	r.life, r.end = context.WithCancel(context.Background())
	r.guard(s.rules, &s.door)
	r.health.Watch(s.examineServices)
	r.past.beginning, r.estates.settled, r.estates.missed = make(chan struct{}, 1), map[string]bool{}, map[crdt.Actor]struct{}{}
	r.health.Watch(r.examineEstates)
	r.schemas.build, r.schemas.warned, r.schemas.changed = s.build, &s.warned, make(chan struct{}, 1)
	ctx, r.abort = context.WithCancelCause(ctx)
	defer r.abort(nil)
	defer func() {
		if err != nil {
			// The directory is let go whatever happened; ctx may be over.
			err = errors.Join(err, r.close(context.WithoutCancel(ctx)))
		}
	}()
	s.watchDisks(r)
	err = r.disks.unlessStalled(func() error {
		for _, step := range []func(context.Context) error{r.reachDisk, r.judgeByDirectory, r.open, r.found, r.host, r.serve, r.finishRestore} {
			if err := cmp.Or(step(ctx), r.disks.stall()); err != nil {
				return err
			}
		}
		return nil
	})
	r.begun.Store(err == nil)
	err = cmp.Or(r.disks.stall(), err)
	if h, is := context.Cause(ctx).(halted); is { // the step only knows that its context has ended
		err = h.error
	}
	if err != nil {
		return nil, err
	}
	r.restoring.Store(false)
	return r, nil
}

// halted is the cause with which halt ends a start.
type halted struct{ error }

// halt ends the silo, or its start, because it cannot go on with this build.
func (s *run) halt(err error) {
	s.halting.Do(func() {
		if s.abort(halted{err}); s.begun.Load() {
			s.fail(err)
		}
	})
}

// opened notes what has to be closed.
func (s *run) opened(close func(context.Context) error) { s.closers = append(s.closers, close) }

// open takes the directory and the ports.
func (s *run) open(context.Context) (err error) {
	c := s.config
	if c.DataDir == "" {
		if c.Memory.store == nil {
			if c.Memory.store, err = consensus.OpenStore(""); err != nil {
				return err
			}
		}
		s.store = c.Memory.store
	} else {
		if s.store, err = consensus.OpenStoreOn(c.on(), c.DataDir); err != nil {
			return fmt.Errorf("silo: Config.DataDir: %w", err)
		}
		s.opened(func(context.Context) error { return s.store.Close() })
		if err := s.checkWhole(); err != nil {
			return fmt.Errorf("silo: Config.DataDir: %w", err)
		}
		if c.Disk == nil {
			if err := disk.Protect(c.DataDir); err != nil {
				s.log.Warn("other accounts of this machine may be able to read the data directory", "directory", c.DataDir, "error", err)
			}
		}
	}
	s.id = view.SiloID(s.store.ID())
	s.shelf.Ledgers, s.shelf.places = c.ledgers(), make([]place, 1+c.ledgers().Count)
	if err = s.store.Settle(s.shelf.Setting()); err != nil {
		return cmp.Or(otherLedgers(err), fmt.Errorf("silo: Config.DataDir: %w", err))
	}
	if err = s.beginRun(); err != nil {
		return err
	}
	s.loops.Go(s.watchCopy)
	config := actor.Config{Identity: identity{s.store}, Advertise: s.addr, Incarnation: s.incarnation, Limit: c.MaxMessage + overhead, Logger: s.log,
		Silo: true, TLS: c.TLS, Secret: c.Secret, Connections: c.Connections, PeerServing: c.PeerCalls, BulkRate: c.BulkRate, HeapFloor: c.heapFloor()}
	if c.Network != nil {
		config.Network, config.Addr = c.Network.Messages, s.addr
	} else {
		config.Addr = c.Listen
	}
	if s.node, err = actor.Start(config); err != nil {
		return fmt.Errorf("silo: Config.Listen: %w", err)
	}
	s.opened(s.stopNode)
	s.peers = link.Peers{Node: s.node, Views: s.views}
	s.handleForSilos(link.ServiceFounding, s.serveFounding)
	s.handleForSilos(link.ServiceSchemas, s.serveCopy)
	return nil
}

var errSilosOnly = actor.Refuse("only silos may ask this, and who asks has not shown to be one")

// handleForSilos serves requests that clients must not make.
func (s *run) handleForSilos(service actor.Service, serve func(context.Context, []byte) ([]byte, error)) {
	s.node.Handle(service, func(ctx context.Context, from actor.Peer, b []byte) ([]byte, error) {
		if !from.Silo {
			return nil, errSilosOnly
		}
		return serve(ctx, b)
	})
}

// overhead is what a message measures besides the arguments or the change that it carries.
const overhead = link.Overhead

// repairLimit is the largest message between replicas; what is larger travels in pieces.
const repairLimit = 128 << 20

// found founds or joins the cluster, and opens what is replicated in it.
func (s *run) found(ctx context.Context) error {
	if err := s.lookBehind(ctx); err != nil {
		return err
	}
	s.node.Handle(link.ServiceAdmit, s.serveAdmit)
	s.node.Handle(link.ServiceAdmin, s.serveAdmin)
	if s.config.Expect > 0 {
		s.announce() // the others wait for it
	}
	if err := s.restoreAlone(ctx); err != nil {
		return err
	}
	said := s.sayWaiting("for the cluster to be founded or joined: by " + s.source.String())
	founders, id, err := s.belong(ctx)
	said()
	if wrong, is := errors.AsType[*WrongBuild](err); is {
		return wrong
	}
	if err != nil {
		return cmp.Or(otherLedgers(err), fmt.Errorf("silo: Config.Join: %w", err))
	}
	at, err := logAddr(s.addr)
	if err != nil {
		return &ConfigError{"Advertise", err.Error()}
	}
	self := consensus.Server{ID: s.store.ID(), Addr: at}
	var servers []consensus.Server
	for _, f := range founders {
		at, err := logAddr(f.Addr)
		if err != nil {
			return &ConfigError{"Join", err.Error()}
		}
		servers = append(servers, consensus.Server{ID: f.ID, Addr: at})
	}
	times, detector := s.config.times()
	if s.membership, err = newMembership(s.asMember(), times, detector, s.clock, s.views, s.node, s.log); err != nil {
		return &ConfigError{"Grains", err.Error()}
	}
	s.ledger = commit.NewLedger(s.ledgerConfig(founders))
	s.builds.kinds, s.builds.changed = s.kinds, s.ledger.Changed
	s.membership.forget, s.membership.waited = s.config.Forget, s.departed
	s.membership.founders, s.membership.needed = len(founders), s.needs
	s.membership.farewell = func(store string) []byte {
		return commit.EncodeEntry(commit.Left{Silo: store})
	}

	if s.variables, err = variables.Open(ctx, variables.Config{
		Self: s.id, Incarnation: s.incarnation, Actor: actorOf(s.id), ActorOf: actorOf, Views: s.views, Kinds: s.kinds,
		Requests: link.Transport{Peers: s.peers.With(link.ServiceVariables)}, Replicas: link.Transport{Peers: s.peers.With(link.ServiceReplicas)},
		Repairs: link.Transport{Peers: s.peers.With(link.ServiceRepairs)}, RepairLimit: repairLimit,
		Dir: s.dir("variables"), FS: s.files(), Limit: s.config.MaxMessage + overhead/2, Now: time.Now, Logger: s.log, Fatal: s.fail,
		Zoned: s.markZoned, Heir: s.heirOf, Stores: s.ledger.Silos, FirstView: func() uint64 { return s.history().Founding().View },
		MayChange: s.mayChange, MayApply: s.mayApply, LedgerKeeps: s.ledger.Keeps, BlindWriters: s.config.AuthorizeRead != nil,
		IdleAfter: s.config.IdleAfter, Short: func() bool { return grains.MemoryShort(s.config.MemoryLimit) },
	}); err != nil {
		return fmt.Errorf("silo: %w", err)
	}
	s.opened(func(context.Context) error { return s.variables.Close() })

	s.fsm = &fsm{ledger: s.ledger, apply: s.variables.ApplyAt, applied: s.variables.Applied, failed: s.fail,
		fits: s.judgeByLedger, halt: s.halt, restored: s.keepOwed}
	s.ledger.WatchWrites(s.noteWrites)
	config := consensus.Config{Self: self, Founders: servers, FS: s.config.on(), Lull: s.views.Lull, Fatal: s.fail, Halt: s.disks.stalled, Logger: s.log}
	if err := s.openGroups(ctx, config, id, founders); err != nil {
		return err
	}
	return s.restoreVariables(ctx)
}

// The groups, by the number that names them on the connections of the log: that of the views and leases, and that
// of the ledger. What one has to do does not keep the other waiting. Several ledgers have the numbers after them.
const (
	viewGroup byte = 1
	dataGroup byte = 2
)

// ledgerPart names the ledger's group in what the store remembers, and its directory.
const ledgerPart = "log"

// openGroups opens both groups, over one port. Config is what is the same for them, cluster the id of the first.
func (s *run) openGroups(ctx context.Context, config consensus.Config, cluster string, founders []consensus.Server) error {
	part, id, err := s.belongToLedger(ctx, cluster, founders)
	if err != nil {
		return fmt.Errorf("silo: the ledger: %w", err)
	}
	var port *consensus.Port
	config.Guard = s.node.Guard()
	config.Locate = func(store string) string {
		at, err := logAddr(s.store.Where(store))
		if err != nil {
			return "" // it was not heard of
		}
		return at
	}
	if s.config.Network != nil {
		config.Network = s.config.Network.log
	} else {
		listen, err := logAddr(s.config.Listen)
		if err != nil {
			return &ConfigError{"Listen", err.Error()}
		}
		l, err := net.Listen("tcp", listen)
		if err != nil {
			return fmt.Errorf("silo: the cluster's logs use the port after Config.Listen: %w", &actor.PortInUse{Addr: listen, Cause: err})
		}
		port = consensus.NewPort(l)
		s.opened(func(context.Context) error { return port.Close() })
	}
	open := func(group **consensus.Group, number byte, config consensus.Config) (err error) {
		config.Group = number
		if port != nil {
			config.Listener = port.Group(number)
		}
		if *group, err = consensus.Open(ctx, config); err != nil {
			return fmt.Errorf("silo: %w", err)
		}
		s.opened(func(context.Context) error { return (*group).Close() })
		s.admits[number].Store(*group)
		return nil
	}
	views := config
	views.ClusterID, views.Identity, views.Dir, views.Store, views.FSM = cluster, s.store, s.dir("views"), s.config.Memory.views, viewFSM{s.membership}
	views.Segment = 2 << 20 // its entries are small, and few
	views.Routine = true    // nearly all are renewals
	views.Seed = s.seedViews()
	if err := open(&s.council, viewGroup, views); err != nil {
		return err
	}
	data := config
	data.ClusterID, data.Identity, data.Dir, data.Store, data.FSM, data.Form = id, part, s.dir(ledgerPart), s.config.Memory.log, s.fsm, commit.Form
	seeds, err := s.seeds()
	if err != nil {
		return err
	}
	data.Seed = seeds[0]
	if err := open(&s.group, dataGroup, data); err != nil {
		return err
	}
	s.opened(s.closeLedger)
	s.membership.group, s.membership.data = s.council, s.group
	s.membership.countFormat()
	s.shelf.cluster, s.shelf.config, s.shelf.port = cluster, config, port
	return s.openLedgers(ctx, founders, seeds)
}

func (s *run) dir(name string) string {
	if s.config.DataDir == "" {
		return ""
	}
	return filepath.Join(s.config.DataDir, name)
}

// ledgerActor mints the dots of what atomic blocks do to variables.
const ledgerActor = commit.Actor

// actorOf is the actor of a store, apart from the ledger's.
func actorOf(id view.SiloID) crdt.Actor { return crdt.Actor(xxh3.HashString(string(id))) | storeActors }

// storeActors is the bit that the actors of stores have.
const storeActors crdt.Actor = 1 << 63

// lattice is how a variable is kept. One that this build lacks others may have: the ledger cannot go on without it.
func (s *run) lattice(variable wire.ID) (wire.Lattice, error) {
	k := s.kinds[variable.Kind()].Variable()
	if k == nil || k.Lattice == nil {
		return nil, &commit.Unknown{Variable: variable.Kind()}
	}
	if !s.changedVariables.Load() {
		s.changedVariables.Store(true)
	}
	return k.Lattice, nil
}

// ledgerConfig is the same on every silo that is given the same kinds, but for the founders, which those that
// joined need not know: who is waited for is in the snapshot that they begin with.
func (s *run) ledgerConfig(founders []consensus.Server) commit.Config {
	config := commit.Config{
		Effect: func(variable wire.ID, own, op []byte) (delta, newOwn []byte, err error) {
			l, err := s.latticeFor(variable, op)
			if err != nil {
				return nil, nil, err
			}
			return l.Effect(ledgerActor, own, op)
		},
		EffectAfter: func(variable wire.ID, own, op []byte, past wire.Past) (delta, newOwn []byte, err error) {
			l, err := s.latticeFor(variable, op)
			if err != nil {
				return nil, nil, err
			}
			if l, ok := l.(wire.LateLattice); ok {
				return l.EffectAfter(ledgerActor, own, op, past)
			}
			return l.Effect(ledgerActor, own, op)
		},
		EffectAs: func(variable wire.ID, own, op []byte, n *crdt.Naming) (delta, newOwn []byte, err error) {
			l, err := s.latticeFor(variable, op)
			if err != nil {
				return nil, nil, err
			}
			if l, ok := l.(wire.NamingLattice); ok {
				return l.EffectAs(ledgerActor, own, op, n)
			}
			return nil, nil, errors.New("its type takes no changes of devices")
		},
		Object: func(variable wire.ID) wire.Object { return s.kinds[variable.Kind()].Variable().Lattice.New() },
	}
	for _, f := range founders {
		config.Silos = append(config.Silos, f.ID)
	}
	return config
}

// host starts what serves calls, variables, views and blocks.
func (s *run) host(context.Context) (err error) {
	router := &link.Router{
		Peers: s.peers.With(link.ServiceCalls), Refresh: s.awaitView, PeerCalls: s.config.PeerCalls,
		Leased: func() bool { return s.membership.Standing().Leased(s.membership.now()) },
	}
	s.observers = link.Observers{Node: s.node, Limit: s.config.MaxMessage, Logger: s.log, Known: s.isKnown}
	s.opened(s.observers.Close)
	s.grains = grains.New(grains.Config{
		Observers: &s.observers,
		Self:      s.id, Addr: s.addr, Views: s.views, Standing: s.membership.Standing, Now: s.membership.now, Kinds: s.kinds, Engine: &s.engine, Router: router,
		Prepare: s.engine.Prepare, Limit: s.config.MaxMessage + overhead/2, IdleAfter: s.config.IdleAfter, ReaderPause: s.config.ReaderPause, Logger: s.log,
		MaxKey: s.config.MaxKey, MemoryLimit: s.config.MemoryLimit, Queue: s.config.Queue, Calls: s.config.Calls, CallBytes: s.config.CallBytes,
		Incoming: s.config.Incoming, Outgoing: s.config.Outgoing,
		HandOver: s.peers.With(link.ServiceHandover).Request, Authorize: s.authorize(), MayUse: s.mayUse,
	})
	s.blocks = blocks.New(blocks.Config{
		Addr: s.addr, Silo: true, Tell: s.tell, Ask: s.ask, Views: s.views, Logger: s.log,
		Format: s.membership.Format, Committed: s.variables.Committed, Check: s.checkDecision,
		Replica: s.ledger,
		Leader: &link.Leader{
			Peers: s.peers.With(link.ServicePropose), Self: s.id, Local: s.lead, Hint: s.ledgerLeader, Ledgers: s.shelf.Ledgers, HintOf: s.leaderOf,
		},
	})
	s.grains.Blocks, s.grains.Schedulable = s.blocks, func(when wire.Schedule) error { return reminder.CheckIn(s.views.Current(), when) }
	directory := blocks.Directory{Blocks: s.blocks, Ledger: s.ledger, Applied: s.group.WaitApplied, Self: s.membership.self, Host: s.grains}
	s.grains.Directory, router.Slot = directory, s.grains.Slot
	s.grains.States = blocks.NewProviders(directory, s.config.States)
	settler := newSettler()
	s.membership.seal = func(rows []view.Row, drained func([]view.Row)) {
		both := drainedByBoth(func(rows []view.Row) {
			settler.settle(s.views.Current(), rows)
			drained(rows)
		})
		s.grains.Seal(rows, both)
		s.flows.Seal(rows, both)
	}
	s.opened(func(context.Context) error { s.blocks.Stop(); return nil })
	if s.flows, err = dataflow.New(dataflow.Config{
		Self: s.id, Incarnation: s.incarnation, Views: s.views, Standing: s.membership.Standing, Now: s.membership.now,
		Kinds: s.kinds, Variables: s.variables, Engine: &s.engine, Copies: s.copies, Mailbox: s.node.Mailbox, Lag: s.config.Network.lagOf(s.addr, s.addr),
		CrossingSuffix: s.crossingSuffix,
		Stores:         s.ledger.Silos, Indexes: s.indexes(), Records: &blocks.States{Blocks: s.blocks, Ledger: s.ledger, Applied: s.group.WaitApplied},
		Transport: link.Transport{Peers: s.peers.With(link.ServiceSnapshots), Notified: link.ServiceDataflow}, Limit: s.config.MaxMessage, Logger: s.log,
	}); err != nil {
		return fmt.Errorf("silo: %w", err)
	}
	s.opened(func(ctx context.Context) error { return s.flows.Stop(ctx) })
	if err := s.openEvents(); err != nil { // which grains publish to until they have stopped
		return err
	}
	s.opened(s.grains.Stop)
	if err := s.checkArchive(); err != nil {
		return err
	}
	s.engine = engine.Engine{Route: s.grains.Call, Variables: s.variables, Flows: s.flows, Blocks: s.blocks, Kinds: s.kinds, Outgoing: s.config.Outgoing, Observers: &s.observers, Log: s.serveEvents()}

	s.openLetters()
	s.deliverEvents()
	s.startReminders()
	settler.reminders = s.reminders
	s.opened(s.reminders.Stop)
	s.openBackfill()
	s.opened(func(context.Context) error { return s.backups.close() })
	s.node.Handle(link.ServiceBackup, s.serveBackup)
	s.node.Handle(link.ServicePropose, s.serveLeader)
	s.node.Handle(link.ServiceView, s.serveView)
	s.node.Handle(link.ServicePast, s.servePast)
	s.node.Handle(link.ServiceReport, s.serveReport)
	s.node.HandleNotify(link.ServiceProbe, s.membership.probed)
	s.node.HandleNotify(link.ServiceAsk, s.membership.asked)
	s.node.HandleNotify(link.ServiceVote, s.membership.voted)
	s.node.HandleNotify(link.ServiceRun, s.advanced)
	s.node.HandleNotify(link.ServiceStalled, s.heardOfStall)
	s.node.Handle(link.ServiceCalls, s.serveCall)
	s.handleForSilos(link.ServiceUptime, s.serveUptime)
	s.handleForSilos(link.ServiceHandover, s.grains.ServeHandover)
	s.handleForSilos(link.ServiceUndeclared, s.serveUndeclared)
	s.handleForSilos(link.ServiceTries, s.grains.ServeTry)
	s.handleForSilos(link.ServiceLoad, s.grains.ServeLoad)
	s.handleForSilos(link.ServiceObservers, s.observers.Serve)
	s.handleForSilos(link.ServiceKnown, s.serveKnown)
	s.handleForSilos(link.ServiceRevoke, s.serveRevoke)
	s.node.HandleNotifyAtOnce(link.ServiceBlocks, s.notice)
	s.node.Handle(link.ServiceStatus, s.serveStatus)
	s.node.Handle(link.ServicePlans, s.servePlan)
	s.node.Handle(link.ServiceVariables, s.serveVariables)
	s.node.Handle(link.ServiceRepairs, func(ctx context.Context, from actor.Peer, b []byte) ([]byte, error) {
		if !from.Silo {
			return nil, errSilosOnly
		}
		return s.variables.ServeRequest(ctx, s.siloAt(from), b)
	})
	for _, service := range []actor.Service{link.ServiceReplicas, link.ServiceRepairs} {
		s.node.HandleNotify(service, func(from actor.Peer, b []byte) {
			if id := s.siloAt(from); id != "" {
				s.variables.ServeNotify(id, from.Incarnation, b)
			}
		})
	}
	s.node.Handle(link.ServiceSnapshots, s.serveSnapshots)
	s.node.HandleNotify(link.ServiceDataflow, func(from actor.Peer, b []byte) {
		if from.Silo {
			s.flows.ServeNotify(from.Addr, b)
		} else {
			s.flows.ServeClientNotify(from.Addr, b)
		}
	})
	return nil
}

// serve waits until the silo is active.
func (s *run) serve(ctx context.Context) error {
	s.membership.countFormat()
	s.seen = s.views.Current()
	s.views.Subscribe(s.moved)
	s.loops.Go(func() { s.membership.run(s.life) })
	s.loops.Go(func() { s.readmit(s.life) })
	s.loops.Go(s.watchDismissal)
	s.loops.Go(func() { s.advance(s.life) })
	s.loops.Go(func() { s.forgetClients(s.life) })
	s.hostLedgers()
	said := s.sayWaiting("for a majority of the silos of " + s.source.String())
	defer said()
	for _, group := range []*consensus.Group{s.council, s.group} {
		select {
		case <-group.Ready():
		case <-s.dismissed:
			return fmt.Errorf("silo: %w", s.dismissal())
		case <-ctx.Done():
			return fmt.Errorf("silo: replaying the cluster's logs: %w", context.Cause(ctx))
		}
	}
	if err := s.confirmFirst(ctx); err != nil {
		return err
	}
	if err := s.checkStates(ctx); err != nil {
		return err
	}
	if err := s.enter(ctx); err != nil {
		return err
	}
	s.past.first, s.past.since = s.mark().Era, time.Now()
	s.loops.Go(s.tendSchemas)
	s.loops.Go(s.confirmLogged)
	s.membership.step(view.Started{})
	select {
	case <-s.membership.serving:
	case <-s.dismissed:
		return fmt.Errorf("silo: %w", s.dismissal())
	case <-s.membership.removed:
		return errRemoved
	case <-ctx.Done():
		return fmt.Errorf("silo: waiting for a majority of the silos to admit this one (%s): %w", s.views.Current(), context.Cause(ctx))
	}
	// The holder of views is given each a moment after what this silo may serve is known from it.
	s.awaitView(ctx, s.membership.Standing().Table().Number)
	if err := s.flows.Start(ctx); err != nil {
		return err
	}
	s.loops.Go(s.askUptime)
	s.loops.Go(s.spreadUndeclared)
	s.startBackfill()
	s.watchHealth()
	s.pollStores()
	s.announce()
	return nil
}

// errRemoved ends a run before it has served. Another one may fare better.
var errRemoved = errors.New("silo: the others have removed this run while it joined: it was not heard of for longer than a lease")

// moved takes a new view, on one goroutine.
func (s *run) moved(t *view.Table) {
	s.views.Lull.Stir(lull.AfterChange)
	link.FailRemoved(s.node, s.views, s.seen, t, s.id)
	s.tellOfMembers(s.seen, t)
	s.seen = t
	s.membership.countFormat()
	if s.membership.Format() >= formatOfNames {
		s.node.Guard().AllNewer()
	}
	s.compareSettings(t)
}

// awaitView waits for a view with at least that number, or for ctx.
func (s *run) awaitView(ctx context.Context, number uint64) {
	arrived := make(chan struct{}, 1) // one: that there was any is enough
	cancel := s.views.Subscribe(func(*view.Table) {
		select {
		case arrived <- struct{}{}:
		default:
		}
	})
	defer cancel()
	for s.views.Current().Number < number {
		select {
		case <-arrived:
		case <-ctx.Done():
			return
		}
	}
}

// fail ends the silo because it cannot go on without lying.
func (s *run) fail(err error) { s.failed(err) }
