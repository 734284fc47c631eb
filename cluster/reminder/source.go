package reminder

import (
	"context"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// source is where a service reads reminders. It may lag, but it never goes back, and it tells Service.noteChange of each later change.
// What a failed read has left out never counts as delivered: either the ledger has halted, or Holds and View have changed.
type source interface {
	load(ctx context.Context, grain wire.ID) (commit.Attempt, []byte, error)
	list(q commit.ListQuery) (commit.ListPage, error)
	// prefetch says that some grains are about to be loaded.
	prefetch(grains []wire.ID)
	// missed says which grains were meant by the calls of noteChange with the zero ID, since the last call of missed.
	missed() func(wire.ID) bool
	// causePosition returns a position of ledger 0 that covers the commits of all work loaded so far, or 0 if it knows none.
	causePosition() uint64
}

// prefetched is how many grains a source hears of at once.
const prefetched = 1024

// refreshAll is refresh with few requests.
func (s *Service) refreshAll(grains map[wire.ID]struct{}) {
	for some := range slices.Chunk(slices.Collect(maps.Keys(grains)), prefetched) {
		s.source.prefetch(some)
		for _, id := range some {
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

func (r replica) causePosition() uint64 { return r.Pos() }

func (replica) prefetch([]wire.ID) {}

func (replica) missed() func(wire.ID) bool { return func(wire.ID) bool { return true } }
