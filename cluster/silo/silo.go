package silo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/discovery"
	"github.com/martinelli-go/martinelli/cluster/engine"
	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/cluster/internal/api"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/findings"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/deletions"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/view"
	dataflow "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/wire"
)

type caller = wire.AtCaller

// Silo is a running silo. It is a grains.Caller. Its methods may be called from any goroutine.
//
// If the others have removed a silo, because it was cut off or paused for longer than its lease, it drops what it had
// in memory, and joins again by itself as a new incarnation. Its calls that were on their way may have run (ErrUnknown).
// Calls that it makes before it has joined again do not run.
type Silo struct {
	caller
	held any // see serverOf
}

// serverOf returns what a silo consists of. No field or method of Silo names that type, and no method that uses it is
// inlined: each package that uses a Silo would compile the generic code of all engines again.
func serverOf(s *Silo) *server {
	if held, ok := s.held.(*server); ok {
		return held
	}
	return &server{Silo: s} // of the zero Silo
}

// server is what a silo keeps through all its incarnations.
type server struct {
	*Silo
	config   Config
	source   discovery.Source // of Join
	log      *slog.Logger
	kinds    map[string]wire.Kind
	rules    *rules.Book // nil without Config.Rules
	accounts deletions.Plan
	build    builds.Build
	warned   sync.Once // of how the build differs from earlier ones
	prefixes sync.Map  // the EdgeConfig.Prefix of each handler, as keys
	api      api.Metrics
	activity *activity.Log // nil without a live page
	door     engine.Door   // passes the calls of Silo to the present incarnation
	copies   *dataflow.Copies

	life              context.Context // until Stop
	end               context.CancelFunc
	untilStopDeadline context.Context // until the context of Stop ends; it bounds work that goes on after life has ended
	reachStopDeadline context.CancelFunc
	supervisorDone    chan struct{}       // closed when supervise has returned
	run               *run                // used by supervise, then by Stop; nil while there is none
	serving           atomic.Pointer[run] // the same, for other goroutines
	hasServed         bool                // an earlier incarnation has served; only supervise's goroutine sets it
	stop              atomic.Bool
	stopped           error         // what Stop returns once gone is closed
	gone              chan struct{} // closed when the first Stop has done its work
	failure           chan error    // one: the first that ends the silo
	once              sync.Once
	drainRequested    chan struct{} // closed when an administrator wants the silo to leave
	lifeStatus        lifeStatus
	readmissions      health.Readmissions

	services services
}

// Start starts a silo and returns when it serves: when it has founded or joined its cluster, and a majority
// of the silos has admitted it. ctx limits the start, not the silo's life: [Silo.Stop] ends that.
//
// Errors: *ConfigError; *WrongBuild, if this build would misread what the cluster has stored; *actor.PortInUse;
// *NotResolved, if Join did not yield all silos; *consensus.NotFounded and
// *consensus.NotJoined, which name the silos that did not answer; *consensus.ForeignStore, *consensus.WrongList and
// *consensus.StoreRemoved, for a directory or a list that does not belong to the cluster, or no longer does;
// *actor.Foreign, if another silo has another Secret or TLS; *consensus.InUse for a directory that another process
// uses; *consensus.OldCopy for a copy of a directory that has been used since; *consensus.Damaged for a directory
// with damaged files; and *consensus.DiskFailed, if the disk is full or does not answer.
//
//go:noinline
func Start(ctx context.Context, c Config) (*Silo, error) {
	s, err := startServer(ctx, c)
	if err != nil {
		return nil, err
	}
	return s.Silo, nil
}

func startServer(ctx context.Context, c Config) (_ *server, err error) {
	defer func() {
		if err != nil {
			c.Monitor.fails(err)
		}
	}()

	if err := c.check(); err != nil {
		return nil, err
	}

	c = c.withDefaults()
	source, err := c.source()
	if err != nil {
		return nil, err
	}

	if list, ok := source.(discovery.Static); ok && c.Network == nil {
		var other string
		c.Advertise, other = address.Spelled(address.Canonical(c.Advertise), list)
		if other != "" {
			c.Logger.Warn("Config.Join may name this silo in another way than its own address: write both in the same way if it is to be one of the founders",
				"join", other, "own", c.Advertise)
		}
	}

	kinds, err := kindsOf(c.Grains)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(c.checkStreams(kinds), c.checkIndexes(kinds), c.checkFiles(kinds, source)); err != nil {
		return nil, err
	}

	book, err := c.rulesOf(kinds)
	if err != nil {
		return nil, err
	}

	accounts, err := c.Accounts.plan(kinds)
	if err != nil {
		return nil, err
	}

	if c.DataDir == "" && c.Network == nil {
		c.Logger.Warn("this silo has no DataDir: nothing that it keeps survives it", "silo", c.Advertise)
	}

	s := &server{
		config: c.inMemory(), source: source, kinds: kinds, rules: book, build: builds.New(c.Grains), log: c.Logger.With("silo", c.Advertise),
		supervisorDone: make(chan struct{}), failure: make(chan error, 1), drainRequested: make(chan struct{}), gone: make(chan struct{}),
		accounts: accounts, activity: c.Live.newActivity(),
	}

	s.Silo = &Silo{caller: wire.NewCaller(&s.door), held: s}
	s.services.failing = make([]wire.Failing, len(c.Services))
	s.services.findings = make([]findings.Source, len(c.Services))
	s.copies = dataflow.NewCopies(s.gone)
	s.door.Node = "silo " + c.Advertise
	s.life, s.end = context.WithCancel(context.Background())
	s.untilStopDeadline, s.reachStopDeadline = context.WithCancel(context.Background())
	c.Monitor.begins(s.Silo)
	s.run, err = s.beginOrRejoin(ctx)
	if err != nil {
		s.end()
		return nil, err
	}

	s.serving.Store(s.run)
	s.door.Open(&s.run.hosts.Engine)
	go s.supervise()
	s.startServices()

	return s, nil
}

// supervise runs from Start until Stop. It replaces an incarnation that the others have removed. It ends early if the silo
// is drained, if its store is dismissed, or if it cannot join again.
func (s *server) supervise() {
	defer close(s.supervisorDone)

	for {
		select {
		case <-s.life.Done():
			return
		case <-s.drainRequested:
			s.drain()
			return
		case <-s.run.self.Dismissed():
			s.fail(fmt.Errorf("silo: %w", s.run.self.Dismissal()))
			return
		case <-s.run.membership.Removed():
		}

		s.log.Warn("the other silos have removed this one, which they did not hear for longer than its lease: it joins again")
		removed := time.Now()
		if err := s.replaceRun(); err != nil {
			if s.life.Err() == nil {
				s.fail(fmt.Errorf("silo: joining again: %w", err))
			}
			return
		}

		s.readmissions.Note(removed)
	}
}

// replaceRun closes an incarnation that was removed, and begins a new one. Other silos serve its grains by now, so it drops
// them without OnDeactivate. Its writes to variables are still valid, and may be on no other silo, so it hands those over.
func (s *server) replaceRun() error {
	old := s.run
	old.disks.Try(func() {
		old.hosts.Grains.Drop()
		old.handOverWrites(s.untilStopDeadline, removedPartingTime) // Stop may come before the next incarnation serves
	})

	over, cancel := context.WithCancel(s.life)
	cancel() // its turns have no effect any more: nothing is gained by waiting for them
	if err := old.close(over); err != nil && !errors.Is(err, context.Canceled) {
		s.log.Warn("ending an incarnation that was removed", "error", err)
	}

	s.run = nil
	s.hasServed = true
	s.serving.Store(nil)

	for {
		if err := cmp.Or(old.disks.Stall(), s.life.Err()); err != nil {
			return err
		}

		r, err := s.begin(s.life)
		if err == nil {
			s.run = r
			s.serving.Store(r)
			s.door.Open(&r.hosts.Engine)
			return nil
		}

		// What was closed may be held for a moment, and a silo that stands still as it joins is removed again.
		passing := errors.As(err, new(*actor.PortInUse)) || errors.As(err, new(*consensus.InUse)) || errors.Is(err, errRemoved)
		if !passing {
			return err
		}

		backoff.Sleep(s.life, againPause)
	}
}

// againPause is the time between two tries to begin an incarnation.
const againPause = 100 * time.Millisecond

// kindsOf checks Config.Grains, and returns the kinds by name, with the built-in kinds of dataflow outputs and of linked regions.
func kindsOf(list []wire.Kind) (map[string]wire.Kind, error) {
	kinds := make(map[string]wire.Kind, len(list)+1)
	own := []wire.Kind{dataflow.OutputsKind()}
	if slices.ContainsFunc(list, func(k wire.Kind) bool { return k.Variable() != nil && k.Variable().Global }) {
		own = append(own, builtin.Kinds()...)
	}

	for _, k := range append(own, list...) {
		if k.Name() == "" {
			return nil, &ConfigError{"Grains", "a kind without a name: it was not made by generated code"}
		}
		if other, twice := kinds[k.Name()]; twice {
			return nil, &ConfigError{"Grains", other.Clash(k)}
		}
		if v := k.Variable(); v != nil && v.Problem != nil {
			return nil, &ConfigError{"Grains", fmt.Sprintf("variable %q: %v", k.Name(), v.Problem)}
		}
		if e := k.Events(); e != nil && e.Problem != nil {
			return nil, &ConfigError{"Grains", fmt.Sprintf("stream %q: %v", k.Name(), e.Problem)}
		}

		kinds[k.Name()] = k
	}

	grouped, withLedger := 0, 0
	for _, k := range kinds {
		if k.Grouping() != wire.Ungrouped {
			grouped++
		}
		if g := k.Grain(); g != nil && g.WithLedger {
			withLedger++
		}

		if p := k.Process(); p != nil && p.Of != "" {
			if of, ok := kinds[p.Of]; !ok || of.Variable() == nil {
				return nil, &ConfigError{"Grains", fmt.Sprintf("process %q runs for each key of %q, which is no variable here", k.Name(), p.Of)}
			}
		}

		if p := k.Process(); p != nil && p.HasAction() {
			watched := cmp.Or(p.Of, p.Watches)
			if v := kinds[watched].Variable(); v != nil && v.Global {
				return nil, &ConfigError{
					"Grains",
					fmt.Sprintf("%q watches the global variable %q, so each region would run its action. Act where the variable is written", k.Name(), watched),
				}
			}
		}
	}

	if grouped > view.MaxGrouped {
		return nil, &ConfigError{
			"Grains",
			fmt.Sprintf("%d kinds have //grain:group, and a silo can have %d: host some on other silos", grouped, view.MaxGrouped),
		}
	}

	if withLedger > view.MaxGathered {
		return nil, &ConfigError{
			"Grains",
			fmt.Sprintf("%d kinds have //grain:place ledger, and a silo can have %d: remove it from some", withLedger, view.MaxGathered),
		}
	}

	return kinds, nil
}

// checkIndexes refuses an index that could not find the states of idle grains.
func (c Config) checkIndexes(kinds map[string]wire.Kind) error {
	for name, k := range kinds {
		if n := k.Node(); n != nil && n.Index != nil && n.Index.Durable && !c.canList(n.Index.Grain) {
			return &ConfigError{
				"States",
				fmt.Sprintf("keeps the grains.State of the index %s at a provider that cannot list its states. Make that a state.Lister, "+
					"or the state a txn.State", name),
			}
		}
	}

	return nil
}

// fail notes an error with which the silo cannot go on.
func (s *server) fail(err error) {
	s.lifeStatus.ended(err)
	select {
	case s.failure <- err:
	default:
	}

	s.log.Error("the silo stops", "error", err) // last: the log may be on a disk that has stalled
}

// Stop stops the silo. Calls by it are refused from now on. What it holds moves to the other silos first: each grain
// when its turn has ended, while calls from elsewhere go on. If ctx ends before that, or no other silo can take
// anything, turns that still run are cut off. What was acknowledged is kept all the same. A silo that has left the
// cluster waits for its parts for at most one more second after the deadline of ctx; closing files is never cut off.
//
// The silo also copies its variables to the silos that stay. If that does not finish in time, Stop returns [ErrNotHandedOver].
// Without a deadline, it continues while it makes progress.
//
// Stop may be called more than once: a call while the silo stops waits for that until its ctx ends. A turn of the silo
// cannot wait for it: there, and in a [Service], Stop returns [grains.ErrCycle] and does nothing.
func (s *Silo) Stop(ctx context.Context) error {
	srv := serverOf(s)
	if r := srv.serving.Load(); r != nil {
		if grain, within := r.hosts.Grains.Within(ctx); within {
			return fmt.Errorf("silo %s: Stop would wait for the turn of %s that calls it: call it on another goroutine, "+
				"with a context that is not the turn's: %w", s.Addr(), grain, wire.ErrCycle)
		}
	}

	if err := srv.inService(ctx); err != nil {
		return err
	}

	if srv.stop.Swap(true) {
		select {
		case <-srv.gone:
			return srv.stopped
		default:
		}

		select {
		case <-srv.gone:
			return srv.stopped
		case <-ctx.Done():
			return fmt.Errorf("silo %s is still stopping: %w", s.Addr(), ctx.Err())
		}
	}
	defer close(srv.gone)
	defer context.AfterFunc(ctx, srv.reachStopDeadline)()

	// Services end first, while the silo still takes their calls. Then supervise ends, so that only Stop uses srv.run.
	srv.stopServices(ctx)
	srv.door.Close()
	srv.end()
	<-srv.supervisorDone

	if srv.run != nil {
		notHandedOver := srv.run.leave(ctx)
		late := ctx.Err() != nil && !srv.run.hasLeft()
		srv.stopped = srv.run.close(ctx)
		if srv.stopped != nil && late {
			srv.stopped = fmt.Errorf("silo %s ran out of time before it had left the cluster: %w", s.Addr(), srv.stopped)
		}
		if notHandedOver != nil {
			srv.stopped = errors.Join(notHandedOver, srv.stopped)
		}
	}

	return srv.stopped
}

// Addr is where others reach the silo.
//
//go:noinline
func (s *Silo) Addr() string { return serverOf(s).config.Advertise }

// Failed yields an error if the silo cannot go on: its disk failed, say. Stop it then. It yields ErrLeft if an
// administrator has drained the silo.
//
//go:noinline
func (s *Silo) Failed() <-chan error { return serverOf(s).failure }

// Run starts a silo. When ctx ends, or an administrator has drained the silo, Run stops it and returns. It also returns
// when the silo cannot go on. [Serve] does the same, and also handles signals and serves HTTP.
func Run(ctx context.Context, c Config) error {
	s, err := startServer(ctx, c)
	if err != nil {
		return err
	}
	return s.finish(ctx, func() {})
}

// finish waits until ctx ends or the silo cannot go on. Then it calls before, and stops the silo.
func (s *server) finish(ctx context.Context, before func()) (err error) {
	select {
	case <-ctx.Done():
	case err = <-s.Failed():
		if errors.Is(err, ErrLeft) {
			err = nil
		}
	}

	before()
	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.config.StopTimeout)
	defer cancel()

	return errors.Join(err, s.Stop(bounded))
}

// stopTimeout is how long Run lets the silo move its grains and variables away, and turns end.
const stopTimeout = 15 * time.Second
