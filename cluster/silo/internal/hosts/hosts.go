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
	dataflow "github.com/martinelli-go/martinelli/grains/dataflow/host"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	states "github.com/martinelli-go/martinelli/grains/state"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// This file makes the engines, and hands each what it needs of the others. Several need each other, so some get a pointer or
// a closure that is filled later: s.Engine is set after grains and dataflow have its address, and s.Letters after the
// deletions of streams are made. Life closes in reverse order, so the position of each Life.Opened decides when that engine
// stops.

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
	Variables  *variables.Host
	Policy     *access.Policy
	Revoker    wire.Revoker
	Accounts   wire.AccountDeleter
	Placement  blocks.Placement
	Invalid    func(field, reason string) error // makes a *silo.ConfigError
	Streams    streams.Config
	Limits     grainhost.Config // the limits and interceptors of grains; Open adds the rest
	Copies     *dataflow.Copies // shared by the incarnations of a silo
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
	Engine    engine.Engine // by which the code of this silo reaches the others
	Grains    *grainhost.Host
	Blocks    *blocks.Coordinator
	Flows     *dataflow.Host
	Pages     *indexes.Pages
	Observers link.Observers
	Events    wire.EventLog // of streams; nil if there are none
	Letters   *deadletter.Store
	Reminders *reminder.Service
	Backfill  *backfill.Service
	Deletions *streams.Deletions
	Provider  *streams.Streams // the connection to the provider of events
	Regions   *regions.Regions // nil without global variables and Config.Region
	Files     *files.Files     // the silo sets it after Open

	indexed *indexes.Copies
	settler *settler
	sagas   map[string]saga // by the names of their views

	pins          pins
	remindersStop sync.Once
	// finishing ends when background work in sealed slots gets no more time: see FinishBy.
	finishing context.Context
	cutOff    context.CancelFunc
	// windingDown ends when slots are sealed although they have background work: see FinishBy.
	windingDown context.Context
	sealAll     context.CancelFunc
	graces      graces
}

// Open starts the engines. They serve nothing until the membership gives the incarnation slots, and are closed with Life.
func Open(c Config) (*Hosts, error) {
	s := &Hosts{Config: c, sagas: sagasOf(c.Kinds)}
	s.finishing, s.cutOff = context.WithCancel(s.Life.Context())
	s.windingDown, s.sealAll = context.WithCancel(s.finishing)
	s.Streams.Pin, s.Streams.LostSilo = s.pins.add, s.lostSilo
	s.openGrains()
	s.Variables.SetLeaderPosition(blocks.Positions{Blocks: s.Blocks}.Shared)

	s.Regions = regions.Open(regions.Config{
		Cluster: s.Self.Store.Cluster, Views: s.Self.Views, Logger: s.Self.Log, Life: s.Life, Health: s.Health, Kinds: s.Kinds,
		Builds: s.Policy.Builds, Format: s.Membership.Format, Variables: s.Variables, Blocks: s.Blocks, Settings: s.Region,
		Ledger: s.Ledgers.Ledger, Log: s.Ledgers.LedgerLog, History: s.Ledgers.Eras.History, Lead: s.Leaders.Lead,
	})

	if err := s.openFlows(); err != nil {
		return nil, err
	}

	events, err := streams.Open(s.Streams, streams.Notes{Blocks: s.Blocks}) // which grains publish to until they have stopped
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
		Route: s.Grains.Call, Variables: s.Variables, Flows: views{s}, Blocks: s.Blocks, Kinds: s.Kinds, Outgoing: s.Limits.Outgoing, Observers: &s.Observers,
		Log:     events.Serve(s.Deletions),
		Deleter: s, Revoker: s.Revoker, Accounts: s.Accounts, MaxMessage: s.MaxMessage,
	}

	s.openLetters()
	events.Deliver(s.Engine.Log, untrackedCaller{&s.Engine})
	s.startReminders()
	s.settler = newSettler(s.finishing, s.Reminders)
	s.Life.Opened(s.stopReminders)
	s.openBackfill()

	return s, nil
}

// openGrains starts the host of grains and the coordinator of blocks, which call each other.
func (s *Hosts) openGrains() {
	// An incarnation that has ended hears of no membership. Its calls would wait for a holder until their deadlines.
	routing, end := context.WithCancelCause(context.Background())
	s.Life.Opened(func(context.Context) error {
		end(fmt.Errorf("this incarnation of silo %s has ended: %w", s.Self.Addr, wire.ErrNoLease))
		return nil
	})

	router := &link.Router{
		Peers: s.Self.Peers.With(link.ServiceCalls), Refresh: s.Self.AwaitView, PeerCalls: s.PeerCalls,
		Leased: func() bool { return s.Membership.Standing().Leased(s.Membership.Now()) },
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
	c.CutOff = s.finishing.Done()
	c.Authorize = s.Policy.ForGrains()
	c.MayUse = s.Policy.MayUse

	// The time of the restore, but only for a kind whose states an outside provider has.
	c.Restored = func(kind string) time.Time {
		if len(blocks.Outside(s.States, kind)) == 0 {
			return time.Time{}
		}
		return s.Ledgers.Eras.History().Founding().At
	}

	s.Grains = grainhost.New(c)
	s.Blocks = blocks.New(blocks.Config{
		Addr: s.Self.Addr, Silo: true, Tell: s.tell, Ask: s.ask, Views: s.Self.Views, Logger: s.Self.Log,
		Format: s.Membership.Format, Committed: s.Variables.Committed, Check: s.Policy.CheckDecision,
		Replica: s.Ledgers.Ledger, Leader: s.Leaders.Link, Kinds: s.Kinds, Placement: s.Placement,
	})

	s.Grains.Blocks, s.Grains.Schedulable = s.Blocks, func(when wire.Schedule) error { return reminder.CheckIn(s.Self.Views.Current(), when) }
	s.Grains.CommitPosition = blocks.Positions{Blocks: s.Blocks}.OfCommits
	directory := blocks.Directory{Blocks: s.Blocks, Ledger: s.Ledgers.Ledger, Applied: s.Ledgers.LedgerLog.WaitApplied, Self: s.Self.Run(), Host: s.Grains}
	s.Grains.Directory, router.Slot = directory, s.Grains.Slot
	s.openIndexes(blocks.NewProviders(directory, s.States).(*blocks.Providers))
	s.Grains.States = s.indexed
	s.Life.Opened(func(context.Context) error {
		s.Blocks.Stop()
		return nil
	})
}

func (s *Hosts) openFlows() (err error) {
	s.Flows, err = dataflow.New(dataflow.Config{
		Self: s.Self.ID, Incarnation: s.Self.Incarnation, Views: s.Self.Views, Standing: s.Membership.Standing, Now: s.Membership.Now,
		Kinds: s.Kinds, Variables: s.Variables, Engine: &s.Engine, Copies: s.Copies, Mailbox: s.Self.Node.Mailbox, Lag: s.Lag, CheckID: variables.CheckID,
		CrossingSuffix: s.Ledgers.Eras.CrossingSuffix, OnDemand: s.Pages.Has, IsDeleted: s.Variables.IsDeleted, Stored: s.Pages, Unready: s.indexed.CheckView,
		Stores: s.Ledgers.Ledger.Silos, HasData: s.Variables.HasData, AwaitSpread: s.Variables.AwaitSpread,
		CutOff: s.finishing.Done(), AwaitSources: s.Regions.AwaitView,
		Indexes: s.indexed.Source(), Records: &blocks.States{Blocks: s.Blocks, Ledger: s.Ledgers.Ledger, Applied: s.Ledgers.LedgerLog.WaitApplied},
		Transport: link.Transport{Peers: s.Self.Peers.With(link.ServiceSnapshots), Notified: link.ServiceDataflow}, Limit: s.MaxMessage, Logger: s.Self.Log,
	})
	if err != nil {
		return fmt.Errorf("silo: %w", err)
	}

	s.Life.Opened(func(ctx context.Context) error { return s.Flows.Stop(ctx) })
	return nil
}

// openLetters starts the store of dead letters.
func (s *Hosts) openLetters() {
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
