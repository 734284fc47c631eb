package reminder

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// source is where a service reads reminders. It may lag, but it never goes back, and it tells Service.note of each later change.
// What a failed read has left out never counts as delivered: either the ledger has halted, or Holds and View have changed.
type source interface {
	load(ctx context.Context, grain wire.ID) (commit.Attempt, []byte, error)
	list(q commit.ListQuery) (commit.ListPage, error)
}

// replica is the source if reminders are in ledger 0.
type replica struct{ *commit.Ledger }

func (r replica) load(_ context.Context, grain wire.ID) (commit.Attempt, []byte, error) {
	return r.Load(remindersOf(grain))
}

func (r replica) list(q commit.ListQuery) (commit.ListPage, error) { return r.List(q) }
