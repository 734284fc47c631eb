package silo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/bootstrap"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/epochs"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/operations"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/rights"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/schemas"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/stamps"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/undeclared"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has two startup steps, which server.begin calls in order. run_serve.go has the next steps.
//
// open locks the data directory, numbers the incarnation, and listens. bootstrapOrJoin continues in this order:
//
//  1. It asks other silos whether the directory is an old copy. That comes before any log is opened, because such a copy must not
//     vote.
//  2. It bootstraps a cluster or joins one, which yields the cluster's id.
//  3. It creates ledger 0 and opens the variables. Replaying the ledger's log changes variables, so the variables are opened
//     first.
//  4. It opens the logs (openLogs), and loads the variables of a backup, if there is one.
//
// Whatever is opened is registered with s.life.Opened, which closes it in reverse order. Handlers that other silos need early get
// an atomic pointer to their component (s.admission, s.admin), which is nil until that component exists. The restore epochs (Eras)
// are the periods in the history of ledger 0, by which the cluster detects that it has been rolled back. s.stores are the
// databases of the ledgers.

// open locks the data directory, gives the incarnation its number, and starts the node at Config.Listen.
func (s *run) open(views *view.Holder) (err error) {
	c := s.config
	var store *consensus.Store
	if c.DataDir == "" {
		if c.Memory.store == nil {
			c.Memory.store, err = consensus.OpenStore("")
			if err != nil {
				return err
			}
		}

		store = c.Memory.store
	} else {
		store, err = consensus.OpenStoreOn(c.fileSystem(), c.DataDir)
		if err != nil {
			return fmt.Errorf("silo: Config.DataDir: %w", err)
		}

		s.life.Opened(func(context.Context) error { return store.Close() })
		if err := s.checkDataDirComplete(store); err != nil {
			return fmt.Errorf("silo: Config.DataDir: %w", err)
		}

		if c.Disk == nil {
			if err := disk.Protect(c.DataDir, filesDir, "lost+found"); err != nil {
				s.silo.log.Warn("other accounts of this machine may be able to read the data directory", "directory", c.DataDir, "error", err)
			}
		}
	}

	s.life.Opened(func(context.Context) error {
		s.stores.Close()
		return nil
	})

	// Remove what an earlier incarnation has left behind: working copies of the ledgers' states, and the remains of a restored
	// backup.
	if err := cmp.Or(s.stores.Clear(), s.restore.RemoveRest()); err != nil {
		return fmt.Errorf("silo: Config.DataDir: %w", consensus.DiskError(c.DataDir, err))
	}

	err = c.recordLedgerLayout(store, s.restore.Pending())
	if err != nil {
		return cmp.Or(ledgerMismatchError(err), fmt.Errorf("silo: Config.DataDir: %w", err))
	}

	// The incarnation gets its number before the silo contacts any other node.
	last, next, err := c.nextIncarnation(time.Now())
	if err != nil {
		return fmt.Errorf("silo: Config.DataDir: %w", err)
	}

	// Before is the store's previous incarnation.
	identityConfig := identity.Config{Store: store, Before: store.Run(), Incarnation: next, Addr: c.Advertise, Views: views, Log: s.silo.log}
	identityConfig.HasServed = s.silo.hasServed

	// The proof that a process has crashed relies on a lock that the process holds on a real file, so a simulated silo has none.
	if c.DataDir != "" && c.Disk == nil && c.Network == nil {
		identityConfig.ProveCrash(s.life, last)
	}

	if _, err := store.Begin(next, last, c.Advertise); err != nil {
		return fmt.Errorf("silo: Config.DataDir: %w", err)
	}

	config := actor.Config{
		Limit: c.MaxMessage + link.Overhead, TLS: c.TLS, Secret: c.Secret,
		Connections: c.Connections, PeerServing: c.PeerCalls, BulkRate: c.BulkRate, HeapFloor: c.heapFloor(),
	}

	if c.Network != nil {
		config.Network = c.Network.Messages
		config.Addr = c.Advertise
	} else {
		config.Addr = c.Listen
	}

	s.self, err = identity.Start(s.life, identityConfig, config)
	if err != nil {
		return fmt.Errorf("silo: Config.Listen: %w", err)
	}

	s.life.Opened(func(ctx context.Context) error { return s.self.Stop(ctx, s.hasLeft()) })

	// Judge checks builds against the cluster's schemas. Spell normalizes addresses, and Awaited tells monitors what the startup
	// waits for.
	exchange := schemas.NewExchange(schemas.ExchangeConfig{
		Self: s.self, Judge: s.checker, Serving: func() bool { return s.membership.IsServing() },
	})
	s.joiner = bootstrap.New(bootstrap.Config{
		Self: s.self, Life: s.life, Health: s.health, Dir: s.config.dataDir(), Restore: s.restore, Exchange: exchange,
		Source: s.silo.source, Awaited: &s.silo.lifeStatus.awaited, Spell: s.config.canonicalAddrs, CheckPorts: s.config.checkPorts,
		WasRemoved: s.config.wasRemoved, Unresolved: s.silo.unresolvedError, Invalid: newConfigError, Expect: s.config.Expect,
	})

	s.self.HandleForSilos(link.ServiceFounding, s.joiner.ServeFounding)
	s.self.HandleForSilos(link.ServiceSchemas, exchange.Serve)
	return nil
}

// repairLimit is the maximum size of a message between replicas; larger data is sent in chunks.
const repairLimit = 128 << 20

// bootstrapOrJoin bootstraps or joins the cluster, and opens the replicated data: the variables and the logs.
func (s *run) bootstrapOrJoin(ctx context.Context) error {
	if err := cmp.Or(s.joiner.CheckForOldCopy(ctx), lifetime.Halted(ctx)); err != nil {
		return err
	}

	s.self.Node.Handle(link.ServiceAdmit, bootstrap.Admitting(s.admission.Load))
	commands := operations.NewOrders(operations.OrdersConfig{
		Self: s.self, Joiner: s.joiner, Administrators: s.config.administrators(), Admin: s.admin.Load,
	})
	s.self.Node.Handle(link.ServiceAdmin, commands.Serve)

	if s.config.Expect > 0 {
		s.joiner.Announce() // the other silos wait for this announcement
	}

	// RestoreAlone refuses to bootstrap a cluster from a backup beside another cluster.
	if err := s.joiner.RestoreAlone(ctx); err != nil {
		return err
	}

	stopWaiting := s.joiner.SayWaiting("for the cluster to be bootstrapped or joined: by " + s.silo.source.String())

	// Belong bootstraps or joins the cluster. initialMembers is empty if the store has joined an existing cluster. If an earlier
	// release has bootstrapped the cluster, the store adopts that release's layout of the ledgers (Settle), and asks again.
	initialMembers, id, err := s.joiner.Belong(ctx)
	if setting, earlier := s.config.earlierReleaseLayout(err); earlier {
		err = s.self.Store.Settle(setting)
		if err == nil {
			initialMembers, id, err = s.joiner.Belong(ctx)
		}
	}

	stopWaiting()
	if mismatch, ok := errors.AsType[*schemas.Misfit](err); ok { // the build is incompatible with the cluster's data
		return mismatch
	}
	if err != nil {
		return cmp.Or(ledgerMismatchError(err), fmt.Errorf("silo: Config.Join: %w", err))
	}

	logAddr, err := address.OfLog(s.self.Addr)
	if err != nil {
		return &ConfigError{"Advertise", err.Error()}
	}

	self := consensus.Server{ID: s.self.Store.ID(), Addr: logAddr}
	var servers []consensus.Server
	for _, f := range initialMembers {
		logAddr, err := address.OfLog(f.Addr)
		if err != nil {
			return &ConfigError{"Join", err.Error()}
		}
		servers = append(servers, consensus.Server{ID: f.ID, Addr: logAddr})
	}

	times, detector := s.config.timeouts()
	s.membership, err = membership.New(membership.Config{
		Member: s.asMember(), Times: times, Detector: detector, Founders: len(initialMembers), Forget: s.config.Forget,
		Now: membership.LeaseClock(s.self.Views.Lull), Views: s.self.Views, Node: s.self.Node, Log: s.self.Log,
	})
	if err != nil {
		return &ConfigError{"Grains", err.Error()}
	}

	ledger := s.stores.Ledger(s.lattices.LedgerConfig(initialMembers))
	restoreEpochs := epochs.New(epochs.Config{Self: s.self, Membership: s.membership, Ledger: ledger})
	s.builds = versions.New(versions.Config{Self: s.self, Kinds: s.silo.kinds, Ledger: ledger, AcceptSchemas: s.config.AcceptSchemas})

	// s.rights, which passes on the bounded-counter rights of departed stores, is still nil here: it needs the hosts, which need
	// the variables. Only a write asks which replica succeeds a departed one, and no write arrives before the silo serves.
	successor := func(ctx context.Context, previous crdt.Actor) (crdt.Actor, error) {
		return s.rights.SuccessorOf(ctx, previous)
	}

	// OnTrial quarantines the variables: a directory that has run before may be a copy. They exchange nothing with other silos
	// until run.serve has compared them with the cluster (epochs.Trial). Misfit creates the error for a directory that fails that
	// comparison. Retired reports whether a dead member has handed its variables over or was removed. LedgerKeeps returns the
	// ledger's CRDT metadata of a variable. BlindWriters means that clients may write variables that they may not read. Short
	// reports whether memory is low.
	s.variables, err = variablehost.Open(ctx, variablehost.Config{
		Self: s.self.ID, Incarnation: s.self.Incarnation, Actor: rights.ActorOf(s.self.ID), ActorOf: rights.ActorOf,
		Views: s.self.Views, Kinds: s.silo.kinds, OwnZoneFirst: s.config.DistantZones,
		Requests: link.Transport{Peers: s.self.Peers.With(link.ServiceVariables)},
		Replicas: link.Transport{Peers: s.self.Peers.With(link.ServiceReplicas)},
		Repairs:  link.Transport{Peers: s.self.Peers.With(link.ServiceRepairs)}, RepairLimit: repairLimit,
		Dir: s.config.dataDir().Below("variables"), FS: s.variablesFS(), Limit: s.config.MaxMessage + link.Overhead/2,
		Now: time.Now, Logger: s.self.Log, Fatal: s.life.Fail, CatchUp: s.catchUp, Retired: s.isRetired,
		Zoned: s.markZoned, Heir: successor, Stores: ledger.Silos, FirstView: func() uint64 { return restoreEpochs.History().Founding().View },
		MayChange: s.builds.MayChange, MayApply: s.builds.MayApply, LedgerKeeps: ledger.Keeps, BlindWriters: s.config.AuthorizeRead != nil,
		IdleAfter: s.config.IdleAfter, Short: func() bool { return grainhost.MemoryShort(s.config.MemoryLimit) },
		OnTrial: s.self.Before.Number != 0 && !s.config.AcceptMixedCopies, Misfit: s.mixedCopiesErrorFunc(),
		Leased: func() bool { return s.membership.Standing().Leased(s.membership.Now()) },
	})
	if err != nil {
		return fmt.Errorf("silo: %w", err)
	}

	s.life.Opened(func(context.Context) error { return s.variables.Close() })

	s.undeclared = undeclared.New(undeclared.Config{
		Self: s.self, Life: s.life, Health: s.health, Kinds: s.silo.kinds, Ledger: ledger, Variables: s.variables,
	})
	ledger.WatchWrites(s.checker.NoteWrites)

	// CheckTables: after an incarnation has recorded damage, the next one verifies all tables (data files) of the ledgers'
	// databases. Outlived is not zero if the process of the previous incarnation is proven dead.
	config := consensus.Config{
		Self: self, Founders: servers, FS: s.config.fileSystem(), Lull: s.self.Views.Lull, Distant: s.config.DistantZones,
		Fatal: func(err error) {
			s.stores.NoteDamage(err)
			s.life.Fail(err)
		}, CheckTables: s.stores.WasDamaged(),
		Halt: s.disks.Context(), Crashed: s.self.Outlived != 0, Logger: s.self.Log,
	}

	if err := s.openLogs(ctx, config, id, initialMembers, ledger, restoreEpochs); err != nil {
		return err
	}

	if config.CheckTables {
		s.stores.Checked()
	}

	return s.restore.LoadVariables(ctx, s.variables)
}

// isRetired implements Config.Retired of the variables, which are opened before the logs from which the answer comes.
func (s *run) isRetired(m view.Member) bool {
	admin := s.admin.Load()
	return admin != nil && admin.IsRetired(m)
}

// markZoned marks the data directory so that builds without zones refuse it, or removes that marker. Such builds refuse the
// directory before they open a log, so a silo with such a build can neither join nor lead.
func (s *run) markZoned(zoned bool) {
	if err := s.self.Store.SetZoned(zoned); err != nil {
		s.life.Fail(consensus.DiskError(s.config.DataDir, err))
	}
}

// membershipSnapshotAfter is how many bytes of entries the membership log takes between two snapshots. That is about a thousand
// entries, or ten minutes. A silo that starts replays the entries after the last snapshot, and computes the placement again for
// each membership change among those entries.
const membershipSnapshotAfter = 1 << 20

// openLogs opens the membership log, ledger 0 and this silo's replicas of the other ledgers, all over one port. config has the
// settings that they all share. cluster is the id of the cluster, and of its membership log.
func (s *run) openLogs(ctx context.Context, config consensus.Config, cluster string,
	initialMembers []consensus.Server, ledger *commit.Ledger, restoreEpochs *epochs.Eras) error {
	// Ledger 0 is a Raft group of its own, with its own id. ledgerIdentity is this store's identity in that group.
	ledgerIdentity, id, err := s.joiner.BelongToLedger(ctx, cluster, initialMembers)
	if err != nil {
		return fmt.Errorf("silo: the ledger: %w", err)
	}

	var port *consensus.Port
	config.Guard = s.self.Node.Guard()
	config.Dialer = s.self.Node.Dialer()

	config.Locate = func(store string) string {
		logAddr, err := address.OfLog(s.self.Store.Where(store))
		if err != nil {
			return "" // the store's address is unknown
		}
		return logAddr
	}

	if s.config.Network != nil {
		config.Network = s.config.Network.log
	} else {
		listen, err := address.OfLog(s.config.Listen)
		if err != nil {
			return &ConfigError{"Listen", err.Error()}
		}

		l, err := net.Listen("tcp", listen)
		if err != nil {
			return fmt.Errorf("silo: the cluster's logs use the port after Config.Listen: %w", &actor.PortInUse{Addr: listen, Cause: err})
		}

		port = consensus.NewPort(l)
		s.life.Opened(func(context.Context) error { return port.Close() })
	}

	open := func(number byte, config consensus.Config) (*consensus.Group, error) {
		config.Group = number
		if port != nil {
			config.Listener = port.Group(number)
		}

		group, err := consensus.Open(ctx, config)
		if err != nil {
			return nil, fmt.Errorf("silo: %w", err)
		}

		s.life.Opened(func(context.Context) error { return group.Close() })
		return group, nil
	}

	membershipConfig := config
	membershipConfig.ClusterID, membershipConfig.Identity, membershipConfig.FSM = cluster, s.self.Store, s.membership.FSM()
	membershipConfig.Dir = s.config.dataDir().Below("views")
	membershipConfig.Store = s.config.Memory.views
	membershipConfig.Segment = 2 << 20 // its entries are small, and few
	membershipConfig.Routine = true    // nearly all entries are lease renewals
	membershipConfig.Prompt = true     // tell followers about a commit at once, while they are still awake from receiving its entry
	membershipConfig.SnapshotAfter = min(membershipSnapshotAfter, tuning.Get().SnapshotAfter)
	membershipConfig.Seed = s.restore.SeedViews()
	membershipLog, err := open(ledgers.MembershipGroup, membershipConfig)
	if err != nil {
		return err
	}

	// Fits returns an error if this build must not apply further entries. After a snapshot is restored, KeepOwed stores the
	// changes of undeclared variables that the snapshot still keeps for silos.
	fsm := ledgers.NewFSM(ledgers.FSMConfig{
		Life: s.life, Ledger: ledger, Variables: s.variables, Fits: func() error { return s.checker.ByLedger(ledger) }, Restored: s.undeclared.KeepOwed,
		Stores: s.stores, Own: s.self.Store, Eras: restoreEpochs,
	})

	config.SnapshotAfter = s.stores.LogLimit()
	ledgerConfig := config
	ledgerConfig.ClusterID = id
	ledgerConfig.Identity = ledgerIdentity
	ledgerConfig.FSM = fsm
	ledgerConfig.Form = commit.Form
	ledgerConfig.Dir = s.config.dataDir().Below(ledgers.LedgerPart)
	ledgerConfig.Store = s.config.Memory.log
	seeds, err := s.restore.Seeds(s.self.Store.Cluster())
	if err != nil {
		return err
	}

	// seeds holds the initial snapshots of the ledgers; there are none without a backup. Prompt makes the leader tell followers
	// about a commit at once.
	ledgerConfig.Seed = seeds[0]
	ledgerConfig.Prompt = true
	ledgerConfig.Amend = stamps.Amend(s.silo.kinds, ledger) // rewrites entries just before the leader appends them, for global variables
	group, err := open(ledgers.LedgerGroup, ledgerConfig)
	if err != nil {
		return err
	}

	s.life.Opened(func(ctx context.Context) error { return s.closeLedger(ctx, group, fsm.Checkpoints()) })
	s.membership.CountFormat(group) // recomputes the cluster's format
	s.admission.Store(bootstrap.NewAdmission(bootstrap.AdmissionConfig{
		Self: s.self, Restore: s.restore, Joiner: s.joiner, Membership: s.membership, MembershipLog: membershipLog, LedgerLog: group,
		Rejoin: s.config.Rejoin, OwnFiles: s.hasUnsharedFiles,
	}))

	s.ledgers, err = ledgers.Open(ctx, ledgers.Config{
		Self: s.self, Life: s.life, Dir: s.config.dataDir(), Layout: ledgerLayoutOf(s.self.Store), MembershipLog: membershipLog, LedgerLog: group,
		Ledger: ledger, FSM: fsm, Stores: s.stores, Eras: restoreEpochs, Cluster: cluster, Common: config, Port: port, InMemory: s.config.Memory.ledger,
	}, initialMembers, seeds)

	return err
}

// mixedCopiesErrorFunc returns the function that creates the error for a directory whose variables are inconsistent with those of
// another silo (peer). It returns nil with Config.AcceptMixedCopies.
func (s *run) mixedCopiesErrorFunc() func(peer view.SiloID, older bool) error {
	if s.config.AcceptMixedCopies {
		s.self.Log.Warn("Config.AcceptMixedCopies is set, so new writes may be lost. Take a backup, and restore it without that setting")
		return nil
	}

	return func(peer view.SiloID, older bool) error {
		return epochs.Misfit(s.config.DataDir, s.self.Store.Where(string(peer)), older)
	}
}
