package silo

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/access"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/attract"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/backups"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/balance"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/edges"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/epochs"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/feeds"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/hosts"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/operations"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/regions"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/reports"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/requests"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/rights"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/schemas"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/streams"
	"github.com/martinelli-go/martinelli/cluster/view"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
)

// This file has the last startup steps, which server.begin calls after those of run_open.go. startEngines creates the engines and
// the remaining components, and registers their handlers. finishRestore completes a restore. serve works in this order:
//
//  1. It starts the loops that a silo needs before it is a member, and waits until both logs are replayed.
//  2. It checks the directory and the build against the cluster: the variables (epochs.Trial), the releases of the other silos,
//     the providers of states and files, the schemas (record.Enter) and the region.
//  3. It joins the membership, and waits until the others have admitted the incarnation.
//  4. It starts the background work that requires a member.
//
// The cluster's format depends on the view, and on which stores have a replica of ledger 0. Both change during these steps, so
// serve calls CountFormat, which recomputes the format, several times.

// startEngines starts the engines that serve calls, variables, views and transactions, and creates the components that depend on
// them.
func (s *run) startEngines(context.Context) (err error) {
	leaders := ledgers.NewLeaders(ledgers.LeadersConfig{
		Self: s.self, Health: s.health, Ledgers: s.ledgers, Format: s.membership.Format, MaxMessage: s.config.MaxMessage,
		AcceptMixedCopies: s.config.AcceptMixedCopies,
	})

	policy := access.New(access.Config{
		Self: s.self, Kinds: s.silo.kinds, Ledger: s.ledgers.Ledger, Builds: s.builds, Authorize: s.config.Authorize,
		AuthorizeRead: s.config.AuthorizeRead,
	})

	events := streams.Config{
		Self: s.self, Life: s.life, Health: s.health, Kinds: s.silo.kinds, Dir: s.config.dataDir(), Restore: s.restore,
		Membership: s.membership, LedgerLog: s.ledgers.LedgerLog, Invalid: newConfigError, Provider: s.eventProvider(),
		MaxMessage: s.config.MaxMessage, Lease: s.config.Lease, Zone: s.config.Zone, Listen: s.config.Listen,
		Secret: s.config.Secret, TLS: s.config.TLS,
	}

	placement := attract.New(attract.Config{
		Self: s.self, Life: s.life, Membership: s.membership, MembershipLog: s.ledgers.MembershipLog, LedgerLog: s.ledgers.LedgerLog,
		Ledgers: s.ledgers.Layout, Kinds: s.silo.kinds, MaxMessage: s.config.MaxMessage, Simulated: s.config.Network != nil,
		Intercepts: len(s.config.Incoming) > 0,
	})

	limits := grainhost.Config{
		Limit: s.config.MaxMessage + link.Overhead/2, IdleAfter: s.config.IdleAfter, ReaderPause: s.config.ReaderPause,
		MaxKey: s.config.MaxKey, MemoryLimit: s.config.MemoryLimit, Queue: s.config.Queue, Calls: s.config.Calls, CallBytes: s.config.CallBytes,
		Incoming: s.config.Incoming, Outgoing: s.config.Outgoing, CountSlots: s.config.BalanceEvery > 0, ActivationTimeout: s.config.ActivationTimeout,
		Meter: placement.Meter,
	}

	s.hosts, err = hosts.Open(hosts.Config{
		Self: s.self, Life: s.life, Health: s.health, Kinds: s.silo.kinds, Restore: s.restore, Membership: s.membership,
		Ledgers: s.ledgers, Leaders: leaders, Variables: s.variables, Policy: policy, Invalid: newConfigError, Streams: events, Limits: limits,
		Copies: s.silo.copies, Lag: s.config.Network.lagOf(s.self.Addr, s.self.Addr), MaxMessage: s.config.MaxMessage,
		PeerCalls: s.config.PeerCalls, States: s.config.States, Revoker: s.silo, Region: (*regions.Settings)(s.config.Region),
		Accounts: accountDeleter{s.silo}, Placement: placement,
	})
	if err != nil {
		return err
	}

	s.hostFiles()
	placement.Start(s.hosts.Grains)

	// The maintainer does the background work of the ledgers. Blocks is the transaction coordinator.
	s.maintainer = ledgers.NewKeeper(ledgers.KeeperConfig{
		Self: s.self, Life: s.life, Health: s.health, Membership: s.membership, Ledgers: s.ledgers, Variables: s.variables,
		Blocks: s.hosts.Blocks, HandedOver: func(m view.Member) bool { return s.rights.HasHandedOver(m) },
	})

	// The record holds the schemas of the cluster's builds. Judge checks a build against them, and Linked against those of linked
	// regions.
	s.record = schemas.NewRecord(schemas.RecordConfig{
		Self: s.self, Life: s.life, Health: s.health, Judge: s.checker, Ledger: s.ledgers.Ledger, Leaders: leaders,
		Variables: s.variables, Blocks: s.hosts.Blocks, Warned: &s.silo.schemaWarningOnce, Lease: s.config.Lease, Silence: s.config.Silence,
		Linked: s.builds.NewConflicts,
	})

	// The history tells clients and devices whether the cluster has lost data that they have seen. Eras are the restore epochs:
	// the periods in the history of ledger 0, by which a rollback is detected.
	s.history = epochs.NewPast(epochs.PastConfig{
		Self: s.self, Life: s.life, Membership: s.membership, Ledger: s.ledgers.Ledger, Eras: s.ledgers.Eras, Variables: s.variables,
		CatchUp: leaders.CatchUp,
	})

	// This component passes on the bounded-counter rights of departed stores, and records whether their handovers have succeeded.
	s.rights = rights.New(rights.Config{
		Self: s.self, Life: s.life, Kinds: s.silo.kinds, Membership: s.membership, LedgerLog: s.ledgers.LedgerLog, Ledger: s.ledgers.Ledger,
		Eras: s.ledgers.Eras, Leaders: leaders, Blocks: s.hosts.Blocks,
	})

	s.health.Watch(s.rights.Examine)
	s.edges = edges.New(edges.Config{
		Self: s.self, Kinds: s.silo.kinds, Dir: s.config.dataDir(), Membership: s.membership, LedgerLog: s.ledgers.LedgerLog,
		Ledger: s.ledgers.Ledger, Eras: s.ledgers.Eras, Builds: s.builds, Variables: s.variables, Policy: policy, Hosts: s.hosts,
		Past: s.history, Simulated: s.config.Network != nil, MaxMessage: s.config.MaxMessage, MaxKey: s.config.MaxKey,
		Authorize: s.config.Authorize, AuthorizeRead: s.config.AuthorizeRead, Quota: s.config.Quota, QuotaOf: s.config.QuotaOf,
		Friends: s.config.Friends, Logins: &s.silo.entryPoint.Logins, Activity: s.silo.activity, HasStaff: s.config.Live.Staff != nil,
	})

	s.health.Watch(s.edges.Examine)
	s.health.Watch(s.silo.api.Examine)
	directory := s.hosts.Directory()
	s.silo.entryPoint.Logins.Directory.Store(directory)

	s.admin.Store(operations.New(operations.Config{
		Feeds: feeds.New(feeds.Config{Self: s.self, Life: s.life, Ledgers: s.ledgers, Blocks: s.hosts.Blocks}),
		Self:  s.self, Membership: s.membership, Ledgers: s.ledgers, Administrators: s.config.administrators(), Letters: s.hosts.Letters,
		Backfill: s.hosts.Backfill, Events: s.hosts.Events, Rights: s.rights, HasStreams: s.config.Streams != nil,
		Hosts: s.hosts, Files: s.hosts.Files, Drain: s.silo.requestDrain, SetAside: s.config.setAsideDirs, Lease: s.config.Lease, Directory: directory,
		Accounts: s.silo.accounts, Activity: s.silo.activity, Logins: &s.silo.entryPoint.Logins,
	}))

	s.health.Watch(s.admin.Load().Deleter.Examine)

	// Rest pauses the slots that the load balancer wants to move.
	balancer := balance.Start(balance.Config{
		Self: s.self, Life: s.life, Membership: s.membership, MembershipLog: s.ledgers.MembershipLog, Grains: s.hosts.Grains, Every: s.config.BalanceEvery,
		Rest: s.hosts.Rest,
	})

	s.health.Watch(balancer.Examine)

	// Ahead is the clock skew of a simulated silo. Stranded reports whether a store's handover has failed.
	s.reporter = reports.New(reports.Config{
		Self: s.self, Life: s.life, Health: s.health, Kinds: s.silo.kinds, Dir: s.config.dataDir(), Judge: s.checker,
		Membership: s.membership, Ledgers: s.ledgers, Variables: s.variables, Administrators: s.config.administrators(), Hosts: s.hosts,
		Record: s.record, Edges: s.edges, Simulated: s.config.Network != nil, Ahead: s.config.Network.clockSkewFunc(),
		LiveState: &s.silo.lifeStatus.dashboardState.stats, CallRate: balancer.Rate, MaxMessage: s.config.MaxMessage, Zone: s.config.Zone,
		HandedOver: s.rights.HasHandedOver, Stranded: s.rights.IsStranded,
	})

	s.registerHandlers()
	return nil
}

// registerHandlers registers the handlers through which other nodes reach the components.
func (s *run) registerHandlers() {
	backup := backups.New(backups.Config{
		Self: s.self, Life: s.life, Lattices: s.lattices, Ledgers: s.ledgers, Variables: s.variables, Administrators: s.config.administrators(),
		Events: s.hosts.Events, Files: s.hosts.Files,
	})

	s.life.Opened(backup.Close)
	s.hosts.Files.BackingUp = backup.Capturing
	s.self.HandleForSilos(link.ServiceFiles, s.hosts.Files.Serve)
	s.self.Node.Handle(link.ServiceDeadLetters, s.admin.Load().ServeLetters)
	s.self.Node.Handle(link.ServiceMigrations, s.admin.Load().ServeMigrations)
	s.self.Node.Handle(link.ServiceRecords, s.admin.Load().ServeRecords)
	s.self.Node.Handle(link.ServiceBackup, backup.Serve)
	s.self.Node.Handle(link.ServicePast, s.history.Serve)
	s.self.Node.Handle(link.ServiceReport, s.reporter.Serve)
	s.self.Node.HandleNotify(link.ServiceProbe, s.membership.Probed)
	s.self.Node.HandleNotify(link.ServiceAsk, s.membership.Asked)
	s.self.Node.HandleNotify(link.ServiceVote, s.membership.Voted)
	s.self.Node.HandleNotify(link.ServiceRun, s.self.Advanced)
	s.self.Node.HandleNotify(link.ServiceStalled, s.reporter.HeardOfStall)
	s.self.HandleForSilos(link.ServiceUptime, s.history.ServeUptime)
	s.self.HandleForSilos(link.ServiceUndeclared, s.undeclared.Serve)
	s.self.HandleForSilos(link.ServiceRevoke, s.edges.ServeRevoke)
	s.self.HandleForSilos(link.ServicePages, s.hosts.Pages.Serve)
	server := requests.New(requests.Config{
		Self: s.self, Membership: s.membership, Ledgers: s.ledgers, Leaders: s.hosts.Leaders, Variables: s.variables,
		Policy: s.hosts.Policy, Hosts: s.hosts, MaxMessage: s.config.MaxMessage,
	})

	server.Handle()
}

// serve waits until the silo is active. It checks the directory and the build before membership.Join, so a silo that fails
// those checks gets no slots.
func (s *run) serve(ctx context.Context) error {
	s.membership.CountFormat(s.ledgers.LedgerLog)
	verifier := epochs.NewTrial(epochs.TrialConfig{Self: s.self, Life: s.life, Variables: s.variables, Dir: s.config.DataDir})
	watcher := membership.NewWatcher(membership.WatcherConfig{
		Self: s.self, Membership: s.membership, LedgerLog: s.ledgers.LedgerLog, MaxMessage: s.config.MaxMessage,
	})
	s.self.Views.Subscribe(watcher.Moved)

	// Before slots move, WindDown waits for their background work, and Seal stops the work that is left. Needed returns an error
	// if a store must not be removed. Require makes builds that lack a format refuse the directory.
	driver := membership.NewDriver(membership.DriverConfig{
		Membership: s.membership, MembershipLog: s.ledgers.MembershipLog, LedgerLog: s.ledgers.LedgerLog,
		Logs: s.ledgers.Logs, Locate: s.self.Store.Where,
		WindDown: s.hosts.WindDown, Seal: s.hosts.Seal, Departed: s.rights.Departed, Needed: s.needsStore, HandedOver: s.rights.HasHandedOver,
		Require: func(format int) {
			if err := s.self.Store.Require(format); err != nil {
				s.life.Fail(consensus.DiskError(s.config.DataDir, err))
			}
		},
	})

	s.life.Go(func() { driver.Run(s.life.Context()) })
	s.life.Go(func() { s.admission.Load().Readmit(s.life.Context()) })                        // repeats the join request while no leader is known
	s.life.Go(func() { s.self.WatchDismissal(s.ledgers.MembershipLog, s.ledgers.LedgerLog) }) // detects this store's removal
	s.life.Go(func() { s.self.Advance(s.life.Context(), s.health, s.membership.Serving()) })  // saves the markers that reveal old copies
	s.life.Go(func() { s.maintainer.ForgetClients(s.life.Context()) })
	s.maintainer.Start()
	stopWaiting := s.joiner.SayWaiting("for a majority of the silos of " + s.silo.source.String())
	defer stopWaiting()

	for _, group := range []*consensus.Group{s.ledgers.MembershipLog, s.ledgers.LedgerLog} {
		select {
		case <-group.Ready():
		case <-s.self.Dismissed(): // the store was removed permanently, or is an old copy
			return fmt.Errorf("silo: %w", s.self.Dismissal())
		case <-ctx.Done():
			return fmt.Errorf("silo: replaying the cluster's logs: %w", context.Cause(ctx))
		}
	}

	// The directories of several ledgers may be copies that were taken at different times. Compare detects that.
	s.life.Go(s.hosts.Leaders.Compare)
	stores, _ := s.ledgers.Members()

	// Pass compares the variables with the ledger and the other stores, and then marks them as trusted.
	if err := verifier.Pass(ctx, s.history, stores); err != nil {
		return fmt.Errorf("silo: %w", err)
	}

	s.membership.CountFormat(s.ledgers.LedgerLog) // the replayed log now shows which stores have a replica of ledger 0
	if err := cmp.Or(s.self.CheckUpgrade(s.membership.HasCopy), lifetime.Halted(ctx)); err != nil {
		return err
	}

	// From here on, ledger 0 keeps the changes of variables until this store, like the others, has confirmed that it has stored
	// them.
	if err := s.maintainer.ConfirmFirst(ctx); err != nil {
		return err
	}
	if err := s.hosts.CheckStates(ctx); err != nil {
		return err
	}
	if err := s.openFiles(ctx); err != nil {
		return err
	}
	if err := s.record.Enter(ctx); err != nil {
		return err
	}
	if err := regions.Check(s.ledgers.Ledger.Region(), s.silo.kinds, s.hosts.Region, newConfigError); err != nil {
		return err
	}

	s.history.Entered()
	s.life.Go(s.record.Tend)              // keeps this silo's copy of the schemas up to date
	s.life.Go(s.maintainer.ConfirmLogged) // tells ledger 0 up to which position this silo's variables are durable
	s.membership.Join()

	select {
	case <-s.membership.Serving():
	case <-s.self.Dismissed():
		return fmt.Errorf("silo: %w", s.self.Dismissal())
	case <-s.membership.Removed():
		return errRemoved
	case <-ctx.Done():
		return fmt.Errorf("silo: waiting for a majority of the silos to admit this one (%s): %w", s.self.Views.Current(), context.Cause(ctx))
	}

	// membership.Standing gets each view a moment before s.self.Views does. Wait until s.self.Views has the view in which this
	// silo serves.
	s.self.AwaitView(ctx, s.membership.Standing().Table().Number)
	s.silo.entryPoint.Logins.Expire() // The logins outlive an incarnation, and no revocation reaches a silo that is not a member.

	s.membership.CountFormat(s.ledgers.LedgerLog)
	if err := s.self.CheckUpgrade(s.membership.HasCopy); err != nil { // an old silo may have joined at the same time
		return err
	}

	// Older builds refuse the directory from now on. Before the silo served, its view may have been an old one.
	driver.MarkFormat()
	s.hosts.Regions.Start()
	s.edges.FollowLedger()

	if err := s.hosts.Flows.Start(ctx); err != nil {
		return err
	}

	s.life.Go(s.history.AskUptime)
	s.life.Go(s.undeclared.Spread) // replicates the stored variables that the build does not declare
	s.life.Go(s.hosts.FinishDeletions)
	s.life.Go(s.admin.Load().FollowErasures)
	s.life.Go(s.admin.Load().ShareLogins)
	s.life.Go(s.admin.Load().Deleter.Run)
	s.hosts.StartIndexes()
	s.hosts.StartBackfill()
	s.hosts.Files.Start()
	s.watchHealth()
	s.hosts.PollStores()
	s.joiner.Announce()

	return nil
}

// errRemoved ends an incarnation before it has served. The next incarnation may succeed.
var errRemoved = errors.New("silo: the others have removed this incarnation while it joined: it was not heard of for longer than a lease")

// watchHealth registers the remaining periodic health checks, and logs health warnings until the incarnation ends.
func (s *run) watchHealth() {
	s.hosts.WatchHealth()
	s.health.Watch(s.disks.Examine)
	s.reporter.WatchHealth()
	s.sampleActivity()

	if s.config.DataDir != "" {
		s.life.Go(func() { s.config.dataDir().ProbeStreams(s.life) })
	}

	s.health.LogTo(s.self.Log)
}

// finishRestore is the last startup step. It completes a restore.
func (s *run) finishRestore(ctx context.Context) error {
	// WatchRivals reports a second cluster that was bootstrapped beside this one. Its argument is the cluster that was backed up,
	// if any.
	s.joiner.WatchRivals(s.ledgers.Eras.History().Founding().From)
	return s.restore.Finish(ctx, s.hosts.Events)
}
