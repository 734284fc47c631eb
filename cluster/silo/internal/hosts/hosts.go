package hosts

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/engine"
	"github.com/martinelli-go/martinelli/cluster/internal/backfill"
	"github.com/martinelli-go/martinelli/cluster/internal/deadletter"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/reminder"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/access"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/files"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/indexes"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/regions"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/restore"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/streams"
	flowhost "github.com/martinelli-go/martinelli/grains/dataflow/host"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	states "github.com/martinelli-go/martinelli/grains/state"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file creates the engines, and gives each one its dependencies. Several engines depend on each other, so some get a pointer
// or a closure whose target is set later: s.Engine is set after grains and dataflow have received its address, and s.Letters (the
// dead letters) is set after s.Deletions has been created. Life closes components in reverse order, so the position of each call
// of Life.Opened determines when that engine stops.

// Config is what [Hosts] depends on.
type Config struct {
	Self       *identity.Self
	Life       *lifetime.Life
	Health     *health.Health
	Kinds      map[string]wire.Kind
	Restore    *restore.Restore
	Membership *membership.Membership
	Ledgers    *ledgers.Set
	Leaders    *ledgers.Leaders
	Variables  *variablehost.Host
	Policy     *access.Policy
	Revoker    wire.Revoker
	Accounts   wire.AccountDeleter
	Placement  txnhost.Placement
	Invalid    func(field, reason string) error // creates a *silo.ConfigError
	Streams    streams.Config
	Limits     grainhost.Config // the limits and interceptors of grains; Open adds the rest
	Copies     *flowhost.Copies // shared by the incarnations of a silo
	Lag        time.Duration    // see silo.Network.Lag

	// As in silo.Config.
	MaxMessage int
	PeerCalls  int
	States     states.Provider
	Region     *regions.Settings
}

// Hosts are the engines of an incarnation. The fields do not change after Open.
type Hosts struct {
	Config
	Engine    engine.Engine // how code on this silo reaches the other engines
	Grains    *grainhost.Host
	Blocks    *txnhost.Coordinator
	Flows     *flowhost.Host
	Pages     *indexes.Pages
	Observers link.Observers
	Events    wire.EventLog // the events of streams; nil if there are no streams
	Letters   *deadletter.Store
	Reminders *reminder.Service
	Backfill  *backfill.Service
	Deletions *streams.Deletions
	Provider  *streams.Streams // the connection to the provider of events
	Regions   *regions.Regions // nil without global variables and Config.Region
	Files     *files.Files     // the silo sets it after Open

	indexed      *indexes.Copies
	checkpointer *checkpointer
	sagas        map[string]saga // keyed by view name

	pins              pins
	stopRemindersOnce sync.Once
	// graceCtx is cancelled when background work in sealed slots gets no more time. A slot is sealed when it is moving to another
	// silo, and starts no new work. See FinishBy.
	graceCtx         context.Context
	cancelBackground context.CancelFunc
	// windDownCtx is cancelled when slots must be sealed even if they still have background work. See FinishBy.
	windDownCtx  context.Context
	sealAll      context.CancelFunc
	gracePeriods gracePeriods
}

// Open starts the engines. They serve nothing until the membership gives the incarnation slots, and are closed with Life.
func Open(c Config) (*Hosts, error) {
	s := &Hosts{Config: c, sagas: sagasOf(c.Kinds)}
	s.graceCtx, s.cancelBackground = context.WithCancel(s.Life.Context())
	s.windDownCtx, s.sealAll = context.WithCancel(s.graceCtx)
	s.Streams.Pin, s.Streams.LostSilo = s.pins.add, s.lostSilo
	s.openGrains()
	s.Variables.SetLeaderPosition(txnhost.Positions{Blocks: s.Blocks}.Shared)

	s.Regions = regions.Open(regions.Config{
		Cluster: s.Self.Store.Cluster, Views: s.Self.Views, Logger: s.Self.Log, Life: s.Life, Health: s.Health, Kinds: s.Kinds,
		Builds: s.Policy.Builds, Format: s.Membership.Format, Variables: s.Variables, Blocks: s.Blocks, Settings: s.Region,
		Ledger: s.Ledgers.Ledger, Log: s.Ledgers.LedgerLog, History: s.Ledgers.Eras.History, Lead: s.Leaders.Lead,
	})

	if err := s.openFlows(); err != nil {
		return nil, err
	}

	events, err := streams.Open(s.Streams, streams.Notes{Blocks: s.Blocks}) // grains publish to it until they have stopped
	if err != nil {
		return nil, err
	}

	s.Provider = events
	s.Events = events.Events
	s.Deletions = events.NewDeletions(s.Ledgers, s.Leaders, func() *deadletter.Store { return s.Letters })
	s.Life.Opened(s.Grains.Stop)

	if err := s.Restore.CheckArchive(s.Events); err != nil {
		return nil, err
	}

	s.Engine = engine.Engine{
		Route: s.Grains.Call, Variables: s.Variables, Flows: sagaViews{s}, Blocks: s.Blocks,
		Kinds: s.Kinds, Outgoing: s.Limits.Outgoing, Observers: &s.Observers,
		Log:     events.Serve(s.Deletions),
		Deleter: s, Revoker: s.Revoker, Accounts: s.Accounts, MaxMessage: s.MaxMessage,
	}

	s.openDeadLetters()
	events.Deliver(s.Engine.Log, untrackedCaller{&s.Engine})
	s.startReminders()
	s.checkpointer = newCheckpointer(s.graceCtx, s.Reminders)
	s.Life.Opened(s.stopReminders)
	s.openBackfill()

	return s, nil
}

// openGrains starts the grain host and the transaction coordinator, which call each other.
func (s *Hosts) openGrains() {
	// An incarnation that has ended receives no membership updates, so its calls would wait for a slot's holder until their
	// deadlines.
	routing, stopRouting := context.WithCancelCause(context.Background())
	s.Life.Opened(func(context.Context) error {
		stopRouting(fmt.Errorf("this incarnation of silo %s has ended: %w", s.Self.Addr, wire.ErrNoLease))
		return nil
	})

	router := &link.Router{
		Peers: s.Self.Peers.With(link.ServiceCalls), Refresh: s.Self.AwaitView, PeerCalls: s.PeerCalls,
		Leased: func() bool { return s.Membership.Standing().Leased(s.Membership.Now()) },
		// Once Barred returns an error, calls fail with it instead of waiting.
		Barred: func() error { return context.Cause(routing) },
	}

	s.Observers = link.Observers{Node: s.Self.Node, Limit: s.MaxMessage, Logger: s.Self.Log, Known: s.isKnown}
	s.Life.Opened(s.Observers.Close)
	c := s.Limits
	c.Self = s.Self.ID
	c.Addr = s.Self.Addr
	c.Views = s.Self.Views
	c.Logger = s.Self.Log
	c.Standing, c.Now, c.Format = s.Membership.Standing, s.Membership.Clock(), s.Membership.Format
	c.Kinds = s.Kinds
	c.Engine = &s.Engine
	c.Prepare = s.Engine.Prepare
	c.Observers = &s.Observers
	c.Router = router
	c.HandOver = s.Self.Peers.With(link.ServiceHandover).Request
	c.CutOff = s.graceCtx.Done()
	c.Authorize = s.Policy.ForGrains()
	c.MayUse = s.Policy.MayUse

	// Restored returns the time of the restore, but only for a kind whose states are in an external provider.
	c.Restored = func(kind string) time.Time {
		if len(txnhost.Outside(s.States, kind)) == 0 {
			return time.Time{}
		}
		return s.Ledgers.Eras.History().Founding().At
	}

	s.Grains = grainhost.New(c)
	s.Blocks = txnhost.New(txnhost.Config{
		Addr: s.Self.Addr, Silo: true, Tell: s.sendNotification, Ask: s.askStatus, Views: s.Self.Views, Logger: s.Self.Log,
		Format: s.Membership.Format, Committed: s.Variables.Committed, Check: s.Policy.CheckDecision,
		Replica: s.Ledgers.Ledger, Leader: s.Leaders.Link, Kinds: s.Kinds, Placement: s.Placement,
	})

	s.Grains.Blocks, s.Grains.Schedulable = s.Blocks, func(when wire.Schedule) error { return reminder.CheckIn(s.Self.Views.Current(), when) }
	s.Grains.CommitPosition = txnhost.Positions{Blocks: s.Blocks}.OfCommits
	directory := txnhost.Directory{Blocks: s.Blocks, Ledger: s.Ledgers.Ledger, Applied: s.Ledgers.LedgerLog.WaitApplied, Self: s.Self.Run(), Host: s.Grains}
	s.Grains.Directory, router.Slot = directory, s.Grains.Slot
	s.openIndexes(txnhost.NewProviders(directory, s.States).(*txnhost.Providers))
	s.Grains.States = s.indexed
	s.Life.Opened(func(context.Context) error {
		s.Blocks.Stop()
		return nil
	})
}

func (s *Hosts) openFlows() (err error) {
	s.Flows, err = flowhost.New(flowhost.Config{
		Self: s.Self.ID, Incarnation: s.Self.Incarnation, Views: s.Self.Views, Standing: s.Membership.Standing, Now: s.Membership.Now,
		Kinds: s.Kinds, Variables: s.Variables, Engine: &s.Engine, Copies: s.Copies, Mailbox: s.Self.Node.Mailbox, Lag: s.Lag, CheckID: variablehost.CheckID,
		CrossingSuffix: s.Ledgers.Eras.CrossingSuffix, OnDemand: s.Pages.Has, IsDeleted: s.Variables.IsDeleted, Stored: s.Pages, Unready: s.indexed.CheckView,
		Stores: s.Ledgers.Ledger.Silos, HasData: s.Variables.HasData, AwaitSpread: s.Variables.AwaitSpread,
		CutOff: s.graceCtx.Done(), AwaitSources: s.Regions.AwaitView,
		Indexes: s.indexed.Source(), Records: &txnhost.States{Blocks: s.Blocks, Ledger: s.Ledgers.Ledger, Applied: s.Ledgers.LedgerLog.WaitApplied},
		Transport: link.Transport{Peers: s.Self.Peers.With(link.ServiceSnapshots), Notified: link.ServiceDataflow}, Limit: s.MaxMessage, Logger: s.Self.Log,
	})
	if err != nil {
		return fmt.Errorf("silo: %w", err)
	}

	s.Life.Opened(func(ctx context.Context) error { return s.Flows.Stop(ctx) })
	return nil
}

// openDeadLetters starts the store of dead letters.
func (s *Hosts) openDeadLetters() {
	s.Letters = deadletter.Open(deadletter.Config{
		Ledger: s.Ledgers.Ledger, Blocks: s.Blocks, Views: s.Self.Views, Kinds: s.Kinds, Engine: untrackedCaller{&s.Engine}, CatchUp: s.Leaders.CatchUp,
		Reports: s.Ledgers.LedgerLog.IsLeader, Logger: s.Self.Log,
		Leased: func() bool { return s.Membership.Standing().Leased(s.Membership.Now()) },
		Holds: func(id wire.ID) bool {
			_, ok := s.grantOf(id)
			return ok && !s.isMoving(id)
		},
	})

	s.Life.Opened(s.Letters.Stop)
}
