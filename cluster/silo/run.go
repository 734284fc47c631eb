package silo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/bootstrap"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/disks"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/edges"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/epochs"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/hosts"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgerdb"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/operations"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/recovery"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/reports"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/restore"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/rights"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/schemas"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/undeclared"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/cluster/view"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// run is one incarnation of a silo: from when it asks to be a member until it has left, was removed, or stops. It creates its
// components, each from the earlier ones, and decides the order in which they start and stop. The components are the packages
// under internal, and do not know this type.
//
// run.go, run_open.go and run_serve.go define the startup order, and stop.go the shutdown order. Each component imports only the
// components that are listed before it in integration/house_test.go. In the messages of the components, and in most of their
// comments, Config is silo.Config. New work goes into a component: a test keeps this type at 25 fields and 60 methods or fewer.
type run struct {
	silo   *server
	config Config // the silo's Config, with a watched disk and with hooks that check the rules

	// Set by newRun.
	life     *lifetime.Life
	health   *health.Health
	disks    *disks.Disks
	checker  *schemas.Judge     // checks the build against the schemas of the cluster
	lattices *versions.Lattices // applies operations on variables for ledger 0
	stores   *ledgerdb.Stores   // the databases of the ledgers
	restore  *restore.Restore

	// Set by open.
	self   *identity.Self
	joiner *bootstrap.Joiner

	// Set by bootstrapOrJoin.
	membership *membership.Membership
	builds     *versions.Builds
	variables  *variablehost.Host
	undeclared *undeclared.Offers                  // passes on stored variables that the build does not declare
	admission  atomic.Pointer[bootstrap.Admission] // atomic, because requests from other silos may arrive before it is set
	ledgers    *ledgers.Set

	// Set by startEngines.
	hosts      *hosts.Hosts
	maintainer *ledgers.Keeper                  // does the background work of the ledgers
	record     *schemas.Record                  // adds the build to the schemas of the cluster
	history    *epochs.Past                     // tells clients whether the cluster has lost data that they have seen
	rights     *rights.Rights                   // passes on the bounded-counter rights of departed stores
	edges      *edges.Edges                     // serves the sessions of devices and WebSocket clients
	admin      atomic.Pointer[operations.Admin] // atomic, because requests from administrators may arrive before it is set
	reporter   *reports.Reporter
}

// newRun creates the components that open no resources. abort cancels the startup.
func newRun(silo *server, views *view.Holder, abort context.CancelCauseFunc) *run {
	s := &run{silo: silo, config: silo.config, life: lifetime.New(views.Lull, abort, func(err error) { silo.fail(publicError(err)) })}
	if s.config.DataDir != "" {
		s.config.watchedDisk = disk.Watch(s.config.fileSystem())
	}

	s.installGuard()
	s.health = health.New(s.life)
	s.health.Watch(silo.examineServices)
	s.health.Watch(silo.readmissions.Examine)
	s.disks = silo.watchDisks(s)
	s.config.Memory.extra = cmp.Or(s.config.Memory.extra, &memoryExtra{})
	s.checker = schemas.New(schemas.Config{
		Log: s.silo.log, Dir: s.config.dataDir(), Build: s.silo.build, Memory: &s.config.Memory.extra.schemas,
		AcceptSchemas: s.config.AcceptSchemas,
	})

	// Ran returns the schemas that a kind has had in the builds that have run.
	s.lattices = versions.NewLattices(versions.LatticesConfig{Views: views, Kinds: s.silo.kinds, Ran: s.checker.Ran})
	s.stores = ledgerdb.New(ledgerdb.Config{
		FS: s.config.fileSystem(), Dir: s.config.dataDir().Below("states"), Cache: cmp.Or(s.config.StateCache, tuning.Get().StateCache),
		Fail: s.life.Halt, Lister: ledgers.Lister,
	})

	s.restore = restore.New(restore.Config{
		Log: s.silo.log, Views: views, Dir: s.config.dataDir(), Layout: s.config.ledgerLayout(),
		Lattices: s.lattices, Stores: s.stores, Invalid: newConfigError,
		// Amend changes the backup's ledger before the new cluster starts from it. After a recovery, it withholds the lost silos'
		// rights to bounded counters, because nobody knows how much of them those silos have used.
		Amend: func(ledger *commit.Ledger, cluster string) error {
			return recovery.WithholdRights(s.config.DataDir, ledger, cluster)
		},
	})

	return s
}

// begin starts an incarnation, and returns when it serves. After a failed step it closes what the earlier steps have opened.
//
// Besides the error of a step, two things end a startup. A component may cancel ctx with a reason, through life.Halt, life.Fail
// or life.Refuse; lifetime.Halted returns that reason. Or the disk stalls: the steps run on a goroutine of their own, so that
// begin need not wait for them then.
func (s *server) begin(ctx context.Context) (_ *run, err error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)

	views := &view.Holder{Lull: s.config.Network.clock()}
	r := newRun(s, views, abort)
	defer func() {
		if err != nil {
			// Release the directory whatever has happened; ctx may already be cancelled.
			closeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
			defer cancel()
			err = errors.Join(err, r.close(closeCtx))
		}
	}()

	open := func(context.Context) error { return r.open(views) }
	err = r.disks.UnlessStalled(func() error {
		for _, step := range []func(context.Context) error{
			r.probeDisk, r.recoverSurvivors, r.checkBuildAgainstDir, open, r.bootstrapOrJoin, r.startEngines, r.serve, r.finishRestore,
		} {
			if err := cmp.Or(step(ctx), r.disks.Stall()); err != nil {
				return err
			}
		}

		return nil
	})
	if err == nil {
		r.life.Started()
	}

	// A step that was halted only knows that its context has ended.
	err = cmp.Or(lifetime.Halted(ctx), r.disks.Stall(), err)
	if err != nil {
		return nil, publicError(err)
	}

	r.restore.End()
	return r, nil
}

// recoverSurvivors turns what siloctl recover has put into the directory into a backup, which the later steps restore.
func (s *run) recoverSurvivors(ctx context.Context) error {
	if s.config.Disk != nil {
		return nil
	}

	err := recovery.Run(ctx, recovery.Config{
		Log: s.silo.log, Views: s.restore.Views, Kinds: s.silo.kinds, Build: s.silo.build, DataDir: s.config.DataDir,
		StateCache: s.stores.Cache, AcceptSchemas: s.config.AcceptSchemas, Files: s.config.Files,
	})
	if err != nil {
		return fmt.Errorf("silo: recovering a cluster from its survivors: %w", err)
	}

	return nil
}

// checkBuildAgainstDir refuses a build that is incompatible with the directory, or with the backup in it. It only reads.
func (s *run) checkBuildAgainstDir(context.Context) error {
	if !s.restore.Pending() {
		return s.checker.ByDirectory()
	}

	ledger, err := s.restore.Ledger()
	if err != nil {
		return fmt.Errorf("silo: bootstrapping a cluster from a backup: %w", err)
	}

	return s.checker.ByBackup(ledger)
}
