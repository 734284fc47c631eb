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
	// DeadLetter is an event, a durable call or a tick that silos have given up on.
	//
	//	ID                string
	//	Source            string    // "event", "call" or "tick"
	//	Kind, Key, Method string    // the grain, and its method that has failed
	//	Stream            string    // of an event
	//	Position          uint64    // of an event
	//	Due               time.Time // when the event was published, the call was made or the tick was due
	//	GivenUp           time.Time
	//	Tries             int
	//	Error             string    // of the last attempt, shortened
	//	Retrying          bool      // another attempt was requested, and has not ended
	//	Size              int       // the length of the encoded arguments
	//	Args              []byte    // those arguments, if the query names an ID
	DeadLetter = cluster.DeadLetter
	// DeadLetterQuery selects dead letters. An empty field matches all of them.
	//
	//	ID     string // a single dead letter
	//	Source string // "event", "call" or "tick"
	//	Kind   string // of the grain, with or without its package
	//	Key    string // of the grain
	//	Method string // "Charge" or "billing.Account.Charge"
	//	After  string // the Next of the previous page
	//	Limit  int    // the page size. Default 100, and 1,000 at most
	DeadLetterQuery = cluster.DeadLetterQuery
	// DeadLetterPage is one page of the dead letters that a query selects.
	//
	//	Letters []DeadLetter
	//	Total   int    // of all pages
	//	Next    string // the After of the next page; empty on the last
	DeadLetterPage = cluster.DeadLetterPage
)

// ErrNoDeadLetter means that there is no dead letter with a given ID.
var ErrNoDeadLetter = link.ErrNoDeadLetter

// DeadLetters lists the dead letters of the whole cluster. It requires a majority of the silos, as the other methods for
// dead letters do.
func (s *Silo) DeadLetters(ctx context.Context, q DeadLetterQuery) (DeadLetterPage, error) {
	reply, err := serverOf(s).requestDeadLetters(ctx, operations.LetterRequest{List: &q})
	return reply.Page, err
}

// RetryDeadLetters requests one more attempt for each dead letter, and returns when the requests are stored. The dead letters of
// one grain are retried oldest first. A dead letter is removed when its method has returned nil. Otherwise it stays, with the new
// error.
//
// The error is [ErrNoDeadLetter] if some ids are unknown. The others were retried.
//
//go:noinline
func (s *Silo) RetryDeadLetters(ctx context.Context, ids ...string) error {
	_, err := serverOf(s).requestDeadLetters(ctx, operations.LetterRequest{Retry: ids})
	return err
}

// DropDeadLetters removes dead letters permanently. A retry that has not begun yet is cancelled.
//
// The error is [ErrNoDeadLetter] if some ids are unknown. The others were dropped.
//
//go:noinline
func (s *Silo) DropDeadLetters(ctx context.Context, ids ...string) error {
	_, err := serverOf(s).requestDeadLetters(ctx, operations.LetterRequest{Drop: ids})
	return err
}

// requestDeadLetters makes the current incarnation list, retry or drop dead letters, as it does for siloctl.
func (s *server) requestDeadLetters(ctx context.Context, r operations.LetterRequest) (operations.LetterReply, error) {
	run := s.serving.Load()
	if run == nil || s.stopping.Load() {
		return operations.LetterReply{}, fmt.Errorf("%s does not serve: ask another silo: %w", s.entryPoint.Node, wire.ErrNotExecuted)
	}

	reply, err := run.admin.Load().AnswerLetters(ctx, r)
	if err == nil {
		err = link.NoDeadLetters(reply.Missing)
	}

	return reply, err
}
