package reminder

import (
	"context"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// source is where a service reads reminders. It may lag, but it never returns an older state than before, and it reports each
// later change to Service.reportChange. Work that a failed read has omitted never counts as delivered: either the ledger has
// halted, or Config.Holds and Config.View have changed, as when this silo loses the slot.
type source interface {
	load(ctx context.Context, grain wire.ID) (commit.Attempt, []byte, error)
	list(q commit.ListQuery) (commit.ListPage, error)
	// prefetch announces that some grains are about to be loaded.
	prefetch(grains []wire.ID)
	// missed returns a predicate for the grains that the calls of reportChange with the zero ID referred to, since the last call
	// of missed.
	missed() func(wire.ID) bool
	// commitPosition returns a position of ledger 0 that is at or after the commits that stored all work loaded so far, or 0 if it
	// knows none.
	commitPosition() uint64
}

// prefetchBatch is how many grains are passed to source.prefetch at once.
const prefetchBatch = 1024

// refreshAll calls refresh for each grain, and prefetches in batches to save requests.
func (s *Service) refreshAll(grains map[wire.ID]struct{}) {
	for batch := range slices.Chunk(slices.Collect(maps.Keys(grains)), prefetchBatch) {
		s.source.prefetch(batch)
		for _, id := range batch {
			s.refresh(id, nil)
		}
	}
}

// replica is the source if reminders are in ledger 0.
type replica struct{ *commit.Ledger }

func (r replica) load(_ context.Context, grain wire.ID) (commit.Attempt, []byte, error) {
	return r.Load(remindersOf(grain))
}

func (r replica) list(q commit.ListQuery) (commit.ListPage, error) { return r.List(q) }

func (r replica) commitPosition() uint64 { return r.Pos() }

func (replica) prefetch([]wire.ID) {}

func (replica) missed() func(wire.ID) bool { return func(wire.ID) bool { return true } }
