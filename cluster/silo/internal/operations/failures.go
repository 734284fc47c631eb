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

// This file tells how reminders and durable calls fail. Only the silo that has the slot of their grain knows that, in memory.

const (
	failuresPatience = 2 * time.Second
	longestFailure   = 2048 // bytes of an error
)

// Failures returns the failing work of some grains, by key. unknown says for the other keys why their silos have not told it.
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

	ctx, cancel := context.WithTimeout(ctx, failuresPatience)
	defer cancel()

	var mu sync.Mutex
	var asking sync.WaitGroup
	for id, theirs := range bySilo {
		asking.Go(func() {
			found, reason := s.askForFailures(ctx, id, records.Grains{Kind: kind, Keys: theirs})

			mu.Lock()
			defer mu.Unlock()

			for _, f := range found {
				failures[string(f.Key)] = append(failures[string(f.Key)], f)
			}
			for _, key := range theirs {
				unknown[string(key)] = reason
			}
		})
	}
	asking.Wait()

	return failures, unknown
}

// askForFailures returns the answer of one silo, or the reason why it has given none.
func (s *Admin) askForFailures(ctx context.Context, id view.SiloID, grains records.Grains) (_ []records.Failure, reason string) {
	reply, err := s.AskSilo(ctx, id, records.Request{Failing: &grains})
	switch {
	case err != nil:
		return nil, "its silo does not answer"
	case reply.Status != link.AdminOK:
		return nil, "its silo has refused to tell them: " + reply.Detail
	case reply.Known != nil: // It has taken the request for one that asks for the schemas.
		return nil, "its silo has an earlier release"
	}

	return reply.Failures, ""
}

func (s *Admin) failuresHere(grains records.Grains) (all []records.Failure) {
	for _, key := range grains.Keys {
		for _, f := range s.Hosts.Reminders.Failures(wire.NewID(grains.Kind, string(key))) {
			told := records.Failure{Key: key, ID: f.ID, Attempts: f.Attempts, What: f.What, Next: f.Next}
			if f.Err != nil {
				told.Error = wire.Cut(f.Err.Error(), longestFailure)
			}
			all = append(all, told)
		}
	}

	return all
}
