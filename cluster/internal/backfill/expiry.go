package backfill

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// newExpiring returns the job that gives each value of a field at a provider the reminder by which it expires. The ledger
// lacks some of those reminders if it and the provider's data are from different times. A backup leaves the job's record
// out, so the job runs again after a restore.
func (s *Service) newExpiring(kind string, store wire.Store) *job {
	j := &job{
		Service: s, currentPlan: waitFor("the silo to start"), baseReport: link.Migration{Kind: kind, Part: "expiry of " + store.Name}, omitFromReport: true,
		key: commit.StateKey{Grain: wire.NewID(RecordsKind, fmt.Sprint(kind, " expiry ", store.Number)), State: commit.SlotState},
	}

	j.plan = func(ctx context.Context) (plan, error) {
		provider, err := s.States.Of(ctx, kind)
		if m, isMove := provider.(*txnhost.Move); isMove {
			if !m.Done() {
				return waitFor("the move of the states to the new provider"), nil
			}
			provider = m.To()
		}

		if err != nil || !canList(provider) {
			return plan{phase: link.MigrationOnUse}, err
		}

		return plan{goal: Goal{1, 1}, source: expirySource{&durableSource{
			Service: s, kind: kind, provider: provider, name: store.Name, field: store.Number, matches: store.Has,
			visit: func(ctx context.Context, grain wire.ID, record []byte) error {
				if _, end := wire.CutExpiry(record); !end.IsZero() {
					return s.States.Host.SetExpiry(ctx, grain, store, end, false)
				}
				return nil
			},
		}}}, nil
	}

	return j
}

// expirySource supplies the records of that job. It is read once: its list has all values, not only the values that need work.
type expirySource struct{ *durableSource }

func (expirySource) isCheapToList() bool { return false }

// CheckExpiries makes the jobs compare the values at providers with their reminders again.
func (s *Service) CheckExpiries(ctx context.Context) error {
	for _, j := range s.jobs {
		if !j.omitFromReport {
			continue
		}

		err := s.States.Change(ctx, []commit.StateKey{j.key}, func(records [][]byte) error {
			records[0] = progress{}.encode()
			return nil
		})
		if err != nil {
			return err
		}
	}

	return nil
}
