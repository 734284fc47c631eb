package hosts

import (
	"context"
	"reflect"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// WatchHealth has the engines examined, and polls the providers and the sagas.
func (s *Hosts) WatchHealth() {
	s.Health.Watch(s.Reminders.Examine)
	s.Health.Watch(s.Letters.Examine)
	s.Health.Watch(s.Flows.Examine)
	s.Health.Watch(s.Variables.Examine)
	s.Health.Watch(s.Grains.Examine)
	s.Health.Watch(func(f *wire.Findings) { blocks.Examine(s.Blocks, f) })
	s.Health.Watch(s.Backfill.Examine)
	s.Health.Watch(s.Backfill.States.Examine)

	if log, ok := s.Events.(interface{ Examine(*wire.Findings) }); ok {
		s.Health.Watch(log.Examine)
	}

	s.pollProviders()
	s.pollSagas()
}

// pollProviders pings the storage of events and of states. The old provider of a move is left out: it may be gone when the move
// is done, and until then the backfill tells of it.
func (s *Hosts) pollProviders() {
	ping := func(p wire.Pinger, t wire.Trouble) {
		s.Health.Poll(health.ExamineEvery, t, func(ctx context.Context, _ *wire.Findings) error { return p.Ping(ctx) })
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

		at, to := blocks.Ends(s.States, name)
		if to != nil {
			at = to
		}

		p, ok := at.(wire.Pinger)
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

// samePinger is == that does not panic. Values that cannot be compared count as different.
func samePinger(a, b wire.Pinger) bool { return reflect.ValueOf(a).Comparable() && a == b }

// pollSagas looks for runs of sagas that are stuck. For each saga, the holder of the slot of its empty key does that.
// Each silo reports on its own limiters.
func (s *Hosts) pollSagas() {
	for _, runs := range s.sagas {
		t := wire.Trouble{
			Area: wire.AreaSaga, Name: runs.SagaName(), What: "its runs cannot be listed, so nobody sees those that are stuck",
			Next: "See with siloctl status whether each ledger has a leader, and whether the silos reach each other",
		}

		s.Health.Poll(health.ExamineEvery, t, func(ctx context.Context, f *wire.Findings) error {
			runs.ExamineLimits(f)
			if _, holds := s.Membership.Standing().Holds(wire.NewID(txn.SagaPrefix+runs.SagaName(), "")); !holds {
				return nil
			}
			return runs.ExamineRuns(ctx, &s.Engine, f)
		})
	}
}
