package silo

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/actor"
	remembered "github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// memoryOfEvents keeps the events of silos that are all in one process.
type memoryOfEvents struct {
	once sync.Once
	kept wire.EventProvider
}

// checkStreams refuses streams whose events have no place.
func (c Config) checkStreams(kinds map[string]wire.Kind) error {
	if c.Streams != nil || c.Network != nil || c.Listen == "" {
		return nil
	}
	for _, k := range kinds {
		if k.Events() != nil {
			return &ConfigError{"Streams", fmt.Sprintf("is empty, and Grains has the stream %q. Set it to natsserver.New(…) or natsstream.New(…)", k.Name())}
		}
	}
	return nil
}

// eventProvider is where events are kept, nil if the silo needs no such place.
func (s *run) eventProvider() wire.EventProvider {
	if s.config.Streams != nil { // without streams too: it may keep states
		return s.config.Streams
	}
	for _, k := range s.kinds {
		if e := k.Events(); e != nil {
			own := &s.config.Network.events
			own.once.Do(func() { own.kept = e.Memory() })
			return own.kept
		}
	}
	return nil
}

// openEvents opens the log of events.
func (s *run) openEvents() (err error) {
	provider := s.eventProvider()
	if provider == nil {
		return nil
	}
	s.events, err = provider.Open(wire.EventSite{
		Store: string(s.id), Addr: s.addr, Listen: s.config.Listen, Dir: s.dir("streams"), Members: s.addresses, Notes: notes{s}, Upgraded: s.upgraded, Logger: s.log,
		Zones: s.zonesOfStores, Cluster: s.store.Cluster(), Restoring: s.restoring.Load(), Archive: s.archive(),
		Secret: s.config.Secret, Cert: s.config.TLS.Cert, Key: s.config.TLS.Key, CA: s.config.TLS.CA, SiloName: cmp.Or(s.config.TLS.SiloName, actor.DefaultSiloName),
	})
	if err != nil {
		return &ConfigError{"Streams", err.Error()}
	}
	s.opened(s.events.Close)
	return nil
}

// serveEvents returns the log as grains use it, nil if there is none.
func (s *run) serveEvents() wire.EventLog {
	if s.events == nil {
		return nil
	}
	service := s.newEventService()
	s.health.Watch(service.examine)
	s.loops.Go(func() { service.watch(s.life) })
	return service
}

// deliverEvents begins to bring events to the grains that are subscribed.
func (s *run) deliverEvents() {
	if s.events == nil {
		return
	}
	host := wire.EventHost{
		Log: s.engine.Log, Examine: s.health.Watch, Caller: wire.NewCaller(reminding{&s.engine}), Notes: notes{s}, Logger: s.log, Idle: s.views.Lull.Await,
		Holds: func(id wire.ID) (uint64, bool) {
			g, ok := s.membership.Standing().Holds(id)
			return g.Token, ok
		},
		Watch: func(f func()) func() { return s.views.Subscribe(func(*view.Table) { f() }) },
	}
	for _, k := range s.kinds {
		if g := k.Grain(); g != nil && g.Delivery != nil {
			stop := g.Delivery.Start(host)
			s.opened(func(ctx context.Context) error {
				// Without a majority a method may wait for ever, and what stops later needs time too. Its event comes again.
				ctx, cancel := context.WithTimeout(ctx, s.config.Lease)
				defer cancel()
				stop(ctx)
				return nil
			})
		}
	}
}

// addresses are those of the silos that belong to the cluster, by their stores; none before this one knows all.
func (s *run) addresses() map[string]string {
	all := map[string]string{}
	select {
	case <-s.group.Ready():
	default:
		return all
	}
	members, _ := s.group.Members()
	for _, m := range members.List {
		if addr, err := siloAddr(m.Addr); err == nil {
			all[m.ID] = addr
		}
	}
	if t := s.views.Current(); t != nil {
		for _, m := range t.Members {
			if m.Alive() { // a dead one may have been removed, or have moved
				all[string(m.ID)] = m.Addr
			}
		}
	}
	return all
}

// zonesOfStores is wire.EventSite.Zones.
func (s *run) zonesOfStores() (of map[string]string, leaders string) {
	of = map[string]string{}
	if t := s.views.Current(); t != nil {
		for _, m := range t.Members {
			of[string(m.ID)] = m.Zone()
		}
		leaders = t.LeaderZone()
	}
	of[string(s.id)] = s.config.Zone // the view may lack this run
	maps.DeleteFunc(of, func(_, zone string) bool { return zone == "" })
	return of, leaders
}

// upgraded is wire.EventSite.Upgraded. Before the silo serves, its view may be an old one.
func (s *run) upgraded() (yes, known bool) {
	if !s.isServing() {
		return false, false
	}
	return !hasEarlierRelease(s.views.Current()), true
}

// hasEarlierRelease says that a silo of an earlier release lives or votes.
func hasEarlierRelease(t *view.Table) bool {
	return slices.ContainsFunc(t.Members, func(m view.Member) bool {
		return (m.Alive() || m.Voter) && !slices.Contains(m.Versions, remembered.Shown)
	})
}

// keepsEvents refuses an operator's order that would take away the only copy of the events; nil if it does not.
func (s *run) keepsEvents(store view.SiloID) *link.AdminReply {
	if s.config.Streams == nil {
		return nil
	}
	select {
	case <-s.membership.serving:
	default:
		return refused(link.AdminLater, "silo %s is joining its cluster", s.addr)
	}
	keeper, ok := s.events.(wire.EventKeeper)
	if !ok {
		return nil
	}
	switch alone, err := keeper.KeepsAlone(string(store)); {
	case err != nil:
		return refused(link.AdminLater, "the events of streams may still need it: %v", err)
	case alone:
		return refused(link.AdminAlone, "it has the only copy of the events of streams, and of states that are kept with them. Keep it running until they have moved to the other silos. A forced removal gives them up")
	}
	return nil
}

// notes are records in the ledger.
type notes struct{ *run }

// Open implements wire.EventNotes.
func (n notes) Open(ctx context.Context, id wire.ID) ([]byte, func(context.Context, []byte) error, error) {
	key := commit.StateKey{Grain: id, State: wire.EventState}
	version, value, err := n.blocks.Load(ctx, key)
	if err != nil {
		return nil, nil, err
	}
	return value, func(ctx context.Context, value []byte) error {
		next, err := n.blocks.Write(ctx, []commit.Read{{Key: key, Version: version}}, []commit.Write{{Key: key, Value: value}})
		if err == nil {
			version = next
		}
		return err
	}, nil
}
