package streams

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/disks"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/restore"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// Config holds the dependencies of [Streams].
type Config struct {
	Self       *identity.Self
	Life       *lifetime.Life
	Health     *health.Health
	Kinds      map[string]wire.Kind
	Dir        disks.Dir
	Restore    *restore.Restore
	Membership *membership.Membership
	LedgerLog  *consensus.Group                 // the log of ledger 0
	Invalid    func(field, reason string) error // creates a *silo.ConfigError
	Provider   wire.EventProvider               // nil if the silo keeps no events
	// Pin delays the move of a slot until release is called: see eventService.PinPart. A Grant is a slot with its fencing token.
	// Package hosts sets it.
	Pin func(g view.Grant, leave func(), busy func() bool) (release func())
	// LostSilo reports whether a grain has lost the silo that hosted it in the earlier view "before". Package hosts sets it.
	LostSilo func(ctx context.Context, id wire.ID, before *view.Table) bool

	// As in silo.Config.
	MaxMessage int
	Lease      time.Duration
	Zone       string
	Listen     string
	Secret     string
	TLS        actor.TLS
}

// Streams is an incarnation's connection to the provider of events.
type Streams struct {
	Config
	Events          wire.EventLog // the log of the provider; nil if there is none
	progressRecords Notes
}

// Open opens the event log, which is closed when Life ends.
func Open(c Config, progressRecords Notes) (*Streams, error) {
	s := &Streams{Config: c, progressRecords: progressRecords}
	return s, s.openEvents()
}

// upgraded implements wire.EventSite.Upgraded. It reports whether no silo runs a release with the older layout of events. The
// answer is unknown during startup, and true once the silo is serving.
func (s *Streams) upgraded() (upgraded, known bool) {
	serving := s.Membership.IsServing()
	return serving, serving
}

// openEvents opens the provider's event log.
func (s *Streams) openEvents() (err error) {
	if s.Provider == nil {
		return nil
	}

	s.Events, err = s.Provider.Open(wire.EventSite{
		Store: string(s.Self.ID), Addr: s.Self.Addr, Listen: s.Listen, Dir: s.Dir.Below("streams"),
		Members: s.addresses, Notes: s.progressRecords, Upgraded: s.upgraded, Logger: s.Self.Log,
		Zones: s.zonesOfStores, Cluster: s.Self.Store.Cluster(), Restoring: s.Restore.Active(), Archive: s.Restore.Archive(),
		Secret: s.Secret, Cert: s.TLS.Cert, Key: s.TLS.Key, CA: s.TLS.CA, SiloName: cmp.Or(s.TLS.SiloName, actor.DefaultSiloName),
	})
	if err != nil {
		return s.Invalid("Streams", err.Error())
	}

	s.Life.Opened(s.Events.Close)
	s.followSilos()
	return nil
}

// Serve returns the log as grains use it, or nil if there is no log.
func (s *Streams) Serve(d *Deletions) wire.EventLog {
	if s.Events == nil {
		return nil
	}

	service := s.newEventService(d)
	s.Health.Watch(service.examine)
	s.Life.Go(func() { service.probeFailingStreams(s.Life.Context()) })

	return service
}

// Deliver starts delivering events to the subscribed grains.
func (s *Streams) Deliver(log wire.EventLog, engine wire.Engine) {
	if s.Events == nil {
		return
	}

	host := wire.EventHost{
		Log: log, Examine: s.Health.Watch, Caller: wire.NewCaller(engine), Notes: s.progressRecords, Logger: s.Self.Log, Idle: s.Self.Views.Lull.Await,
		// Holds reports whether this silo holds the slot of an id and may start deliveries there, and returns the fencing token.
		Holds: func(id wire.ID) (uint64, bool) {
			servingState := s.Membership.Standing()
			g, ok := servingState.Holds(id)
			return g.Token, ok && servingState.BeginBackground(g) == nil
		},
		Watch: func(f func()) func() { return s.Self.Views.Subscribe(func(*view.Table) { f() }) },
	}

	for _, k := range s.Kinds {
		if g := k.Grain(); g != nil && g.Delivery != nil {
			stop := g.Delivery.Start(host)
			s.Life.Opened(func(ctx context.Context) error {
				// Without a majority, a grain's method may wait forever, and the components that stop later need time too. The
				// interrupted event is delivered again.
				ctx, cancel := context.WithTimeout(ctx, s.Lease)
				defer cancel()
				stop(ctx)
				return nil
			})
		}
	}
}

// addresses returns the addresses of the cluster's silos, by store id. The result is empty until ledger 0 has been replayed.
func (s *Streams) addresses() map[string]string {
	all := map[string]string{}
	select {
	case <-s.LedgerLog.Ready():
	default:
		return all
	}

	members, _ := s.LedgerLog.Members()
	for _, m := range members.List {
		if addr, err := address.OfSilo(m.Addr); err == nil {
			all[m.ID] = addr
		}
	}

	if t := s.Self.Views.Current(); t != nil {
		for _, m := range t.Members {
			if m.Alive() { // a dead member may have been removed, or have moved
				all[string(m.ID)] = m.Addr
			}
		}
	}

	return all
}

// zonesOfStores implements wire.EventSite.Zones.
func (s *Streams) zonesOfStores() (zones map[string]string, leaderZone string) {
	zones = map[string]string{}
	if t := s.Self.Views.Current(); t != nil {
		for _, m := range t.Members {
			zones[string(m.ID)] = m.Zone()
		}
		leaderZone = t.LeaderZone()
	}

	zones[string(s.Self.ID)] = s.Zone // the view may lack this incarnation
	maps.DeleteFunc(zones, func(_, zone string) bool { return zone == "" })
	return zones, leaderZone
}

// Notes stores the progress of providers and subscriptions as records in the ledger.
type Notes struct{ Blocks *txnhost.Coordinator }

// Open implements wire.EventNotes. It returns a progress record, and a function that replaces it. Replacing fails if somebody
// else has written the record meanwhile.
func (n Notes) Open(ctx context.Context, id wire.ID) ([]byte, func(context.Context, []byte) error, error) {
	key := commit.StateKey{Grain: id, State: wire.EventState}
	version, value, err := n.Blocks.Load(ctx, key)
	if err != nil {
		return nil, nil, err
	}

	return value, func(ctx context.Context, value []byte) error {
		next, err := n.Blocks.Write(ctx, []commit.Read{{Key: key, Version: version}}, []commit.Write{{Key: key, Value: value}})
		if err == nil {
			version = next
		}
		return err
	}, nil
}
