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
	flowhost "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/wire"
)

type caller = wire.AtCaller

// Silo is a running silo. It is a grains.Caller. Its methods may be called from any goroutine.
//
// If the others have removed a silo, because it was cut off or paused for longer than its lease, it drops what it had in memory,
// and rejoins automatically as a new incarnation. Its calls that were in flight may have run (ErrUnknown). Calls that it makes
// before it has rejoined do not run.
type Silo struct {
	caller
	impl any // see serverOf
}

// serverOf returns the server behind a Silo. No field or method of Silo names that type, and no method that uses it is inlined:
// otherwise each package that uses a Silo would compile the generic code of all engines again.
func serverOf(s *Silo) *server {
	if srv, ok := s.impl.(*server); ok {
		return srv
	}
	return &server{Silo: s} // for the zero Silo
}

// server is the state that a silo keeps across all its incarnations.
type server struct {
	*Silo
	config            Config
	source            discovery.Source // of Join
	log               *slog.Logger
	kinds             map[string]wire.Kind
	rules             *rules.Book // nil without Config.Rules
	accounts          deletions.Plan
	build             builds.Build
	schemaWarningOnce sync.Once // logs the warning about how the build's schemas differ from those of earlier builds only once
	prefixes          sync.Map  // the EdgeConfig.Prefix of each handler, as keys
	api               api.Metrics
	activity          *activity.Log // nil without a dashboard
	entryPoint        engine.Door   // passes the calls of Silo to the current incarnation
	copies            *flowhost.Copies

	life               context.Context // cancelled by Stop
	end                context.CancelFunc
	stopDeadlineCtx    context.Context // cancelled when the context of Stop ends; it limits work that continues after life has ended
	cancelStopDeadline context.CancelFunc
	supervisorDone     chan struct{}       // closed when supervise has returned
	run                *run                // used by supervise, then by Stop; nil while there is none
	serving            atomic.Pointer[run] // the same, for other goroutines
	hasServed          bool                // an earlier incarnation has served; only supervise's goroutine sets it
	stopping           atomic.Bool
	stopErr            error         // what Stop returns once stopDone is closed
	stopDone           chan struct{} // closed when the first Stop has done its work
	failure            chan error    // holds the first error that ends the silo
	drainOnce          sync.Once
	drainRequested     chan struct{} // closed when an administrator wants the silo to leave
	lifeStatus         lifeStatus
	readmissions       health.Readmissions

	services services
}

// Start starts a silo and returns when it serves: when it has bootstrapped or joined its cluster, and a majority of the silos has
// admitted it. ctx limits the startup, not the silo's lifetime: [Silo.Stop] ends that.
//
// Errors: *ConfigError; *WrongBuild, if this build would misread what the cluster has stored; *actor.PortInUse;
// *NotResolved, if Join did not yield all silos; *consensus.NotFounded and
// *consensus.NotJoined, which name the silos that did not answer; *consensus.ForeignStore, *consensus.WrongList and
// *consensus.StoreRemoved, for a directory or a list of silos that does not belong to the cluster, or no longer does;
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
			c.Monitor.recordStartError(err)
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
		c.Advertise, other = address.Spelled(address.Canonical(c.Advertise), list) // adopt the form in which the list writes this address
		if other != "" {
			c.Logger.Warn("Config.Join may name this silo in another way than its own address: "+
				"write both in the same way if it is to be one of the bootstrap silos",
				"join", other, "own", c.Advertise)
		}
	}

	kinds, err := kindsByName(c.Grains)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(c.checkStreams(kinds), c.checkIndexes(kinds), c.checkFiles(kinds, source)); err != nil {
		return nil, err
	}

	compiledRules, err := c.compileRules(kinds)
	if err != nil {
		return nil, err
	}

	accounts, err := c.Accounts.resolve(kinds)
	if err != nil {
		return nil, err
	}

	if c.DataDir == "" && c.Network == nil {
		c.Logger.Warn("this silo has no DataDir: nothing that it keeps survives it", "silo", c.Advertise)
	}

	s := &server{
		config: c.withInMemoryDefaults(), source: source, kinds: kinds, rules: compiledRules, build: builds.New(c.Grains),
		log:            c.Logger.With("silo", c.Advertise),
		supervisorDone: make(chan struct{}), failure: make(chan error, 1), drainRequested: make(chan struct{}), stopDone: make(chan struct{}),
		accounts: accounts, activity: c.Live.newActivity(),
	}

	s.Silo = &Silo{caller: wire.NewCaller(&s.entryPoint), impl: s}
	s.services.failing = make([]wire.Failing, len(c.Services))
	s.services.findings = make([]findings.Source, len(c.Services))
	s.copies = flowhost.NewCopies(s.stopDone)
	s.entryPoint.Node = "silo " + c.Advertise
	s.life, s.end = context.WithCancel(context.Background())
	s.stopDeadlineCtx, s.cancelStopDeadline = context.WithCancel(context.Background())
	c.Monitor.attach(s.Silo)
	s.run, err = s.beginOrRejoin(ctx)
	if err != nil {
		s.end()
		return nil, err
	}

	s.serving.Store(s.run)
	s.entryPoint.Open(&s.run.hosts.Engine)
	go s.supervise()
	s.startServices()

	return s, nil
}

// supervise runs from Start until Stop. It replaces an incarnation that the others have removed. It ends early if the silo is
// drained, if its store can never be a member again, or if it cannot rejoin.
func (s *server) supervise() {
	defer close(s.supervisorDone)

	for {
		select {
		case <-s.life.Done():
			return
		case <-s.drainRequested:
			s.drain()
			return
		case <-s.run.self.Dismissed(): // the store was removed permanently, or is an old copy
			s.fail(fmt.Errorf("silo: %w", s.run.self.Dismissal()))
			return
		case <-s.run.membership.Removed():
		}

		s.log.Warn("the other silos have removed this one, because it was unreachable for longer than its lease: it joins again")
		removedAt := time.Now()
		if err := s.replaceRun(); err != nil {
			if s.life.Err() == nil {
				s.fail(fmt.Errorf("silo: joining again: %w", err))
			}
			return
		}

		s.readmissions.Note(removedAt)
	}
}

// replaceRun closes an incarnation that was removed, and begins a new one. Other silos serve its grains by now, so it drops them
// without OnDeactivate. Its writes to variables are still valid, and may be on no other silo, so it hands those writes over.
func (s *server) replaceRun() error {
	old := s.run
	old.edges.Suspend() // The handover exchanges changes with the other silos.

	// disks.Try calls a function, and stops waiting for it if the disk stalls.
	old.disks.Try(func() {
		old.hosts.Grains.Drop()
		old.handOverWrites(s.stopDeadlineCtx, removedHandoverTimeout) // Stop may come before the next incarnation serves
	})

	cancelledCtx, cancel := context.WithCancel(s.life)
	cancel() // the old incarnation's turns no longer have any effect, so nothing is gained by waiting for them
	if err := old.close(cancelledCtx); err != nil && !errors.Is(err, context.Canceled) {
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
			s.entryPoint.Open(&r.hosts.Engine)
			return nil
		}

		// A port or directory that was just closed may still be held for a moment, and a silo that is paused while it joins is
		// removed again.
		isTransient := errors.As(err, new(*actor.PortInUse)) || errors.As(err, new(*consensus.InUse)) || errors.Is(err, errRemoved)
		if !isTransient {
			return err
		}

		backoff.Sleep(s.life, rejoinDelay)
	}
}

// rejoinDelay is the time between two attempts to begin an incarnation.
const rejoinDelay = 100 * time.Millisecond

// kindsByName checks Config.Grains, and returns the kinds by name, with the built-in kinds of dataflow outputs and of linked regions.
func kindsByName(list []wire.Kind) (map[string]wire.Kind, error) {
	kinds := make(map[string]wire.Kind, len(list)+1)
	builtIn := []wire.Kind{flowhost.OutputsKind()}
	if slices.ContainsFunc(list, func(k wire.Kind) bool { return k.Variable() != nil && k.Variable().Global }) {
		builtIn = append(builtIn, builtin.Kinds()...)
	}

	for _, k := range append(builtIn, list...) {
		if k.Name() == "" {
			return nil, &ConfigError{"Grains", "a kind without a name: it was not made by generated code"}
		}
		if other, exists := kinds[k.Name()]; exists {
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
			if family, ok := kinds[p.Of]; !ok || family.Variable() == nil {
				return nil, &ConfigError{"Grains", fmt.Sprintf("process %q runs for each key of %q, which is not a variable here", k.Name(), p.Of)}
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

	if withLedger > view.MaxGathered { // the limit for kinds that are placed with their ledgers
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

// fail records an error after which the silo cannot continue.
func (s *server) fail(err error) {
	s.lifeStatus.recordEnd(err)
	select {
	case s.failure <- err:
	default:
	}

	s.log.Error("the silo stops", "error", err) // this comes last, because the log may be on a disk that has stalled
}

// Stop shuts the silo down gracefully. Calls made through the silo are refused from now on. Everything that it holds first moves
// to the other silos: each grain moves when its turn has ended, while calls from other nodes continue. If ctx ends before that,
// or no other silo can take anything, turns that are still running are aborted. Acknowledged writes are kept nevertheless. A silo
// that has left the cluster waits for its components for at most one more second after the deadline of ctx; closing files is
// never interrupted.
//
// The silo also copies its variables to the silos that stay. If that does not finish in time, Stop returns [ErrNotHandedOver].
// Without a deadline, it continues while it makes progress.
//
// Stop may be called more than once: a call while the silo stops waits for the shutdown to finish, or until its ctx ends. A turn
// on this silo cannot wait for the shutdown: in such a turn, and in a [Service], Stop returns [grains.ErrCycle] and does nothing.
func (s *Silo) Stop(ctx context.Context) error {
	srv := serverOf(s)
	if r := srv.serving.Load(); r != nil {
		if grain, within := r.hosts.Grains.Within(ctx); within {
			return fmt.Errorf("silo %s: Stop would wait for the turn of %s that calls it: call it on another goroutine, "+
				"with a context that is not the turn's: %w", s.Addr(), grain, wire.ErrCycle)
		}
	}

	if err := srv.checkNotInService(ctx); err != nil {
		return err
	}

	if srv.stopping.Swap(true) {
		select {
		case <-srv.stopDone:
			return srv.stopErr
		default:
		}

		select {
		case <-srv.stopDone:
			return srv.stopErr
		case <-ctx.Done():
			return fmt.Errorf("silo %s is still stopping: %w", s.Addr(), ctx.Err())
		}
	}
	defer close(srv.stopDone)
	defer context.AfterFunc(ctx, srv.cancelStopDeadline)()

	// Services end first, while the silo still accepts their calls. Then supervise ends, so that only Stop uses srv.run.
	srv.stopServices(ctx)
	srv.entryPoint.Close()
	srv.end()
	<-srv.supervisorDone

	if srv.run != nil {
		handoverErr := srv.run.leave(ctx)
		late := ctx.Err() != nil && !srv.run.hasLeft()
		srv.stopErr = srv.run.close(ctx)
		if srv.stopErr != nil && late {
			srv.stopErr = fmt.Errorf("silo %s ran out of time before it had left the cluster: %w", s.Addr(), srv.stopErr)
		}
		if handoverErr != nil {
			srv.stopErr = errors.Join(handoverErr, srv.stopErr)
		}
	}

	return srv.stopErr
}

// Addr returns the address at which other nodes reach the silo.
//
//go:noinline
func (s *Silo) Addr() string { return serverOf(s).config.Advertise }

// Failed yields an error if the silo cannot continue, for example because its disk has failed. Stop it then. It yields ErrLeft if
// an administrator has drained the silo.
//
//go:noinline
func (s *Silo) Failed() <-chan error { return serverOf(s).failure }

// Run starts a silo. When ctx ends, or an administrator has drained the silo, Run stops it and returns. It also returns when the
// silo cannot continue. [Serve] does the same, and also handles signals and serves HTTP.
func Run(ctx context.Context, c Config) error {
	s, err := startServer(ctx, c)
	if err != nil {
		return err
	}
	return s.waitAndStop(ctx, func() {})
}

// waitAndStop waits until ctx ends or the silo cannot continue. Then it calls beforeStop, and stops the silo.
func (s *server) waitAndStop(ctx context.Context, beforeStop func()) (err error) {
	select {
	case <-ctx.Done():
	case err = <-s.Failed():
		if errors.Is(err, ErrLeft) {
			err = nil
		}
	}

	beforeStop()
	stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.config.StopTimeout)
	defer cancel()

	return errors.Join(err, s.Stop(stopCtx))
}

// stopTimeout is the default of Config.StopTimeout: how long Run lets the silo hand its grains and variables over, and lets turns
// finish.
const stopTimeout = 15 * time.Second
