package backfill

import (
	"context"
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// Copying is an indexed field at a provider. Loading a record of it mends its copy in the ledger.
type Copying struct {
	Kind  string
	Field state.Field
	// Round returns that of a Goal, or the silos that may save without a copy.
	Round func(context.Context) (round uint64, others []string, err error)
}

// copiesKey names a record that backups leave out. The provider of a restored cluster may have other values than the copies.
func copiesKey(kind string, field uint32) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID(RecordsKind, fmt.Sprint(kind, " copies ", field)), State: commit.SlotState}
}

// Copied returns the last round in which all values of a field have been copied, or 0.
func Copied(ledger *commit.Ledger, kind string, field uint32) uint64 {
	_, record, _ := ledger.Get(copiesKey(kind, field))
	return decodeProgress(record).Reached.Round
}

func (s *Service) newCopying(c Copying) *job {
	j := &job{
		Service: s, key: copiesKey(c.Kind, c.Field.Number), now: waitFor("the silo to start"),
		title: link.Migration{Kind: c.Kind, Part: c.Field.Name}, advice: "The index has all values of the provider",
	}
	records := func(at state.Provider, number uint32) *durable {
		return &durable{Service: s, kind: c.Kind, at: at, name: c.Field.Name, field: number, has: func(record uint32) bool { return record == number }}
	}
	j.plan = func(ctx context.Context) (plan, error) {
		round, others, err := c.Round(ctx)
		if err != nil || len(others) > 0 {
			return waitFor("the silos without this index or without its provider: %s. Upgrade or remove them", strings.Join(others, ", ")), err
		}
		at, err := s.States.Of(ctx, c.Kind)
		if err != nil {
			return plan{}, err
		}
		// A copy may be of a value that is gone.
		all := []*durable{records(s.States.InLedger(), commit.CopyOf(c.Field.Number))}
		if m, ok := at.(*blocks.Move); ok {
			if at = m.To(); !m.Done() {
				all = append(all, records(m.From(), c.Field.Number))
			}
		}
		own := records(at, c.Field.Number)
		return plan{goal: Goal{1, round}, source: copied{own, append(all, own), c.Field.Number}}, nil
	}
	return j
}

// copied is a field of the grains that any of several lists has.
type copied struct {
	*durable
	all   []*durable
	field uint32
}

func (c copied) isCheap() bool { return false }

func (c copied) prepare(ctx context.Context, of share) error {
	for _, d := range c.all {
		if err := d.prepare(ctx, of); err != nil {
			return err
		}
	}
	return nil
}

func (c copied) list(ctx context.Context, of share, each func(int, state.Entry)) error {
	for _, d := range c.all {
		if err := d.list(ctx, of, func(slot int, e state.Entry) { each(slot, state.Entry{Grain: e.Grain, Field: c.field}) }); err != nil {
			return err
		}
	}
	return nil
}
