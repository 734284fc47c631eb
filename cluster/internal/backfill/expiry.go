package backfill

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// newExpiring returns the job that gives each value of a field at a provider the reminder by which it expires. The ledger
// lacks some of those reminders if it and the provider's data are from different times. A backup leaves the job's record
// out, so the job runs again after a restore.
func (s *Service) newExpiring(kind string, store wire.Store) *job {
	j := &job{
		Service: s, now: waitFor("the silo to start"), title: link.Migration{Kind: kind, Part: "expiry of " + store.Name}, unlisted: true,
		key: commit.StateKey{Grain: wire.NewID(RecordsKind, fmt.Sprint(kind, " expiry ", store.Number)), State: commit.SlotState},
	}

	j.plan = func(ctx context.Context) (plan, error) {
		at, err := s.States.Of(ctx, kind)
		if m, moves := at.(*blocks.Move); moves {
			if !m.Done() {
				return waitFor("the move of the states to the new provider"), nil
			}
			at = m.To()
		}

		if err != nil || !canList(at) {
			return plan{phase: link.MigrationOnUse}, err
		}

		return plan{goal: Goal{1, 1}, source: expiring{&durable{
			Service: s, kind: kind, at: at, name: store.Name, field: store.Number, has: store.Has,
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

// expiring is a source that is read once: its list has all values, and not only those that need work.
type expiring struct{ *durable }

func (expiring) isCheap() bool { return false }

// CheckExpiries has the values at providers compared with their reminders again.
func (s *Service) CheckExpiries(ctx context.Context) error {
	for _, j := range s.jobs {
		if !j.unlisted {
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
