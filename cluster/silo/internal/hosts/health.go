package hosts

import (
	"context"
	"reflect"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// WatchHealth registers the engines as sources of health warnings, and polls the providers and the sagas.
func (s *Hosts) WatchHealth() {
	s.Health.Watch(s.Reminders.Examine)
	s.Health.Watch(s.Letters.Examine)
	s.Health.Watch(s.Flows.Examine)
	s.Health.Watch(s.Variables.Examine)
	s.Health.Watch(s.Grains.Examine)
	s.Health.Watch(func(f *wire.Findings) { txnhost.Examine(s.Blocks, f) })
	s.Health.Watch(s.Backfill.Examine)
	s.Health.Watch(s.Backfill.States.Examine)

	if log, ok := s.Events.(interface{ Examine(*wire.Findings) }); ok {
		s.Health.Watch(log.Examine)
	}

	s.pollProviders()
	s.pollSagas()
}

// pollProviders pings the storage of events and of states. When states are moving between providers, the old provider is skipped:
// it may be gone once the move is done, and until then the backfill reports its failures.
func (s *Hosts) pollProviders() {
	ping := func(p wire.Pinger, warning wire.Trouble) {
		s.Health.Poll(health.ExamineEvery, warning, func(ctx context.Context, _ *wire.Findings) error { return p.Ping(ctx) })
	}
	if p, ok := s.Events.(wire.Pinger); ok {
		ping(p, wire.Trouble{
			Area: wire.AreaProvider, Name: "streams", What: "the storage of events does not answer, so nothing is published or delivered",
			Next: "See whether the servers of Config.Streams run, and whether this silo reaches them",
		})
	}

	var pinged []wire.Pinger
	for name, k := range s.Kinds {
		if k.Grain() == nil {
			continue
		}

		provider, target := txnhost.Ends(s.States, name) // target is the provider to which the states are moving, or nil
		if target != nil {
			provider = target
		}

		p, ok := provider.(wire.Pinger)
		if !ok || slices.ContainsFunc(pinged, func(o wire.Pinger) bool { return samePinger(p, o) }) {
			continue
		}

		pinged = append(pinged, p)
		ping(p, wire.Trouble{
			Area: wire.AreaProvider, Name: "states", What: "the storage of states does not answer, so its grains cannot load or save",
			Next: "See whether the servers of Config.States run, and whether this silo reaches them",
		})
	}
}

// samePinger is like ==, but does not panic. Values that cannot be compared count as different.
func samePinger(a, b wire.Pinger) bool { return reflect.ValueOf(a).Comparable() && a == b }

// pollSagas looks for saga runs that are stuck. Each saga is checked by the silo that holds the slot of its empty key. Every silo
// reports on its own limiters, which bound the concurrent runs of a saga.
func (s *Hosts) pollSagas() {
	for _, runs := range s.sagas {
		warning := wire.Trouble{
			Area: wire.AreaSaga, Name: runs.SagaName(), What: "its runs cannot be listed, so nobody sees those that are stuck",
			Next: "See with siloctl status whether each ledger has a leader, and whether the silos reach each other",
		}

		s.Health.Poll(health.ExamineEvery, warning, func(ctx context.Context, f *wire.Findings) error {
			runs.ExamineLimits(f)
			if _, holds := s.Membership.Standing().Holds(wire.NewID(txn.SagaPrefix+runs.SagaName(), "")); !holds {
				return nil
			}
			return runs.ExamineRuns(ctx, &s.Engine, f)
		})
	}
}
