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
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// Config is what [Streams] depends on.
type Config struct {
	Self       *identity.Self
	Life       *lifetime.Life
	Health     *health.Health
	Kinds      map[string]wire.Kind
	Dir        disks.Dir
	Restore    *restore.Restore
	Membership *membership.Membership
	LedgerLog  *consensus.Group                 // the log of ledger 0
	Invalid    func(field, reason string) error // makes a *silo.ConfigError
	Provider   wire.EventProvider               // nil if the silo keeps no events
	// Pin delays the move of a slot until release is called. Package hosts sets it.
	Pin func(g view.Grant, leave func(), busy func() bool) (release func())
	// LostSilo says whether a grain has lost the silo that it had in the membership before. Package hosts sets it.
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
	Events wire.EventLog // the log of the provider; nil if there is none
	notes  Notes
}

// Open opens the log of events, which is closed with Life.
func Open(c Config, notes Notes) (*Streams, error) {
	s := &Streams{Config: c, notes: notes}
	return s, s.openEvents()
}

// upgraded is wire.EventSite.Upgraded: whether no silo runs a release with the older layout of events. That is unknown
// during the start, and true once the silo serves.
func (s *Streams) upgraded() (yes, known bool) {
	serving := s.Membership.IsServing()
	return serving, serving
}

// openEvents opens the log of events.
func (s *Streams) openEvents() (err error) {
	if s.Provider == nil {
		return nil
	}

	s.Events, err = s.Provider.Open(wire.EventSite{
		Store: string(s.Self.ID), Addr: s.Self.Addr, Listen: s.Listen, Dir: s.Dir.Below("streams"),
		Members: s.addresses, Notes: s.notes, Upgraded: s.upgraded, Logger: s.Self.Log,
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

// Serve returns the log as grains use it, nil if there is none.
func (s *Streams) Serve(d *Deletions) wire.EventLog {
	if s.Events == nil {
		return nil
	}

	service := s.newEventService(d)
	s.Health.Watch(service.examine)
	s.Life.Go(func() { service.watch(s.Life.Context()) })

	return service
}

// Deliver begins to bring events to the grains that are subscribed.
func (s *Streams) Deliver(log wire.EventLog, by wire.Engine) {
	if s.Events == nil {
		return
	}

	host := wire.EventHost{
		Log: log, Examine: s.Health.Watch, Caller: wire.NewCaller(by), Notes: s.notes, Logger: s.Self.Log, Idle: s.Self.Views.Lull.Await,
		// Whether this silo holds the slot of an id and may begin deliveries there, and with which fencing token.
		Holds: func(id wire.ID) (uint64, bool) {
			standing := s.Membership.Standing()
			g, ok := standing.Holds(id)
			return g.Token, ok && standing.BeginBackground(g) == nil
		},
		Watch: func(f func()) func() { return s.Self.Views.Subscribe(func(*view.Table) { f() }) },
	}

	for _, k := range s.Kinds {
		if g := k.Grain(); g != nil && g.Delivery != nil {
			stop := g.Delivery.Start(host)
			s.Life.Opened(func(ctx context.Context) error {
				// Without a majority a method may wait for ever, and what stops later needs time too. Its event comes again.
				ctx, cancel := context.WithTimeout(ctx, s.Lease)
				defer cancel()
				stop(ctx)
				return nil
			})
		}
	}
}

// addresses returns those of the cluster's silos, by the ids of their stores. It is empty until ledger 0 has been replayed.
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
			if m.Alive() { // a dead one may have been removed, or have moved
				all[string(m.ID)] = m.Addr
			}
		}
	}

	return all
}

// zonesOfStores is wire.EventSite.Zones.
func (s *Streams) zonesOfStores() (of map[string]string, leaders string) {
	of = map[string]string{}
	if t := s.Self.Views.Current(); t != nil {
		for _, m := range t.Members {
			of[string(m.ID)] = m.Zone()
		}
		leaders = t.LeaderZone()
	}

	of[string(s.Self.ID)] = s.Zone // the view may lack this incarnation
	maps.DeleteFunc(of, func(_, zone string) bool { return zone == "" })
	return of, leaders
}

// Notes are records in the ledger.
type Notes struct{ Blocks *blocks.Coordinator }

// Open implements wire.EventNotes. It returns a note, and a function that replaces it. Replacing fails if somebody else has
// written the note meanwhile.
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
