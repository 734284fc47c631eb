package operations

import (
	"context"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file reports the failures of reminders and durable calls. Only the silo that holds the slot of their grain knows of them,
// in memory.

const (
	failuresTimeout = 2 * time.Second
	maxFailureBytes = 2048 // the size limit of an error message
)

// Failures returns the failing background work of the given grains, by key. For keys whose silo has not reported, unknown holds
// the reason.
func (s *Admin) Failures(ctx context.Context, kind string, keys []string) (failures map[string][]records.Failure, unknown map[string]string) {
	failures = map[string][]records.Failure{}
	unknown = map[string]string{}

	bySilo := map[view.SiloID][][]byte{}
	for _, key := range keys {
		holder, isHeld := s.Membership.Standing().Table().OwnerOfSlot(kind, s.Hosts.Grains.Slot(wire.NewID(kind, key)))
		if !isHeld {
			unknown[key] = "no silo has the grain at the moment"
			continue
		}

		bySilo[holder.ID] = append(bySilo[holder.ID], []byte(key))
	}

	ctx, cancel := context.WithTimeout(ctx, failuresTimeout)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	for id, siloKeys := range bySilo {
		wg.Go(func() {
			found, reason := s.askForFailures(ctx, id, records.Grains{Kind: kind, Keys: siloKeys})

			mu.Lock()
			defer mu.Unlock()

			for _, f := range found {
				failures[string(f.Key)] = append(failures[string(f.Key)], f)
			}
			for _, key := range siloKeys {
				unknown[string(key)] = reason
			}
		})
	}
	wg.Wait()

	return failures, unknown
}

// askForFailures returns the answer of one silo, or the reason why it has given none.
func (s *Admin) askForFailures(ctx context.Context, id view.SiloID, grains records.Grains) (_ []records.Failure, reason string) {
	reply, err := s.AskSilo(ctx, id, records.Request{Failing: &grains})
	switch {
	case err != nil:
		return nil, "its silo does not answer"
	case reply.Status != link.AdminOK:
		return nil, "its silo has refused to report them: " + reply.Detail
	case reply.Known != nil: // The silo has mistaken the request for a request for the schemas.
		return nil, "its silo has an earlier release"
	}

	return reply.Failures, ""
}

func (s *Admin) localFailures(grains records.Grains) (all []records.Failure) {
	for _, key := range grains.Keys {
		for _, f := range s.Hosts.Reminders.Failures(wire.NewID(grains.Kind, string(key))) {
			reported := records.Failure{Key: key, ID: f.ID, Attempts: f.Attempts, What: f.What, Next: f.Next}
			if f.Err != nil {
				reported.Error = wire.Cut(f.Err.Error(), maxFailureBytes)
			}
			all = append(all, reported)
		}
	}

	return all
}
