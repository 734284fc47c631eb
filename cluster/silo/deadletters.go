package silo

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/operations"
	"github.com/martinelli-go/martinelli/grains/wire"
)

type (
	// DeadLetter is an event, a durable call or a tick that silos have given up. See [cluster.DeadLetter] for its fields.
	DeadLetter = cluster.DeadLetter
	// DeadLetterQuery selects dead letters. See [cluster.DeadLetterQuery] for its fields.
	DeadLetterQuery = cluster.DeadLetterQuery
	// DeadLetterPage is a part of the letters that a query selects. See [cluster.DeadLetterPage] for its fields.
	DeadLetterPage = cluster.DeadLetterPage
)

// ErrNoDeadLetter says that no dead letter has an ID.
var ErrNoDeadLetter = link.ErrNoDeadLetter

// DeadLetters lists the dead letters of the whole cluster. It requires a majority of the silos, as the other methods for
// dead letters do.
func (s *Silo) DeadLetters(ctx context.Context, q DeadLetterQuery) (DeadLetterPage, error) {
	reply, err := serverOf(s).askLetters(ctx, operations.LetterRequest{List: &q})
	return reply.Page, err
}

// RetryDeadLetters orders one more try of each letter, and returns when the orders are stored. The letters of one grain are
// tried oldest first. A letter is gone when its method has returned nil. Otherwise it stays, with the new error.
//
// The error is [ErrNoDeadLetter] if some ids are unknown. The others were retried.
//
//go:noinline
func (s *Silo) RetryDeadLetters(ctx context.Context, ids ...string) error {
	_, err := serverOf(s).askLetters(ctx, operations.LetterRequest{Retry: ids})
	return err
}

// DropDeadLetters removes letters for good. A retry that has not begun does not begin any more.
//
// The error is [ErrNoDeadLetter] if some ids are unknown. The others were dropped.
//
//go:noinline
func (s *Silo) DropDeadLetters(ctx context.Context, ids ...string) error {
	_, err := serverOf(s).askLetters(ctx, operations.LetterRequest{Drop: ids})
	return err
}

func (s *server) askLetters(ctx context.Context, r operations.LetterRequest) (operations.LetterReply, error) {
	run := s.serving.Load()
	if run == nil || s.stop.Load() {
		return operations.LetterReply{}, fmt.Errorf("%s does not serve: ask another silo: %w", s.door.Node, wire.ErrNotExecuted)
	}
	reply, err := run.admin.Load().AnswerLetters(ctx, r)
	if err == nil {
		err = link.NoDeadLetters(reply.Missing)
	}
	return reply, err
}
