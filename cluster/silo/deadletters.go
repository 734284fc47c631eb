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
	// DeadLetter is an event, a durable call or a tick that silos have given up.
	//
	//	ID                string
	//	Source            string    // "event", "call" or "tick"
	//	Kind, Key, Method string    // the grain, and its method that has failed
	//	Stream            string    // of an event
	//	Position          uint64    // of an event
	//	Due               time.Time // when the event was published, the call was made or the tick was due
	//	GivenUp           time.Time
	//	Tries             int
	//	Error             string    // of the last try, shortened
	//	Retrying          bool      // another try was ordered, and has not ended
	//	Size              int       // the length of the encoded arguments
	//	Args              []byte    // those arguments, if the query names an ID
	DeadLetter = cluster.DeadLetter
	// DeadLetterQuery selects dead letters. A field that is empty selects all.
	//
	//	ID     string // one letter
	//	Source string // "event", "call" or "tick"
	//	Kind   string // of the grain, with or without its package
	//	Key    string // of the grain
	//	Method string // "Charge" or "billing.Account.Charge"
	//	After  string // the Next of the page before
	//	Limit  int    // bounds the page. Default 100, and 1,000 at most
	DeadLetterQuery = cluster.DeadLetterQuery
	// DeadLetterPage is a part of the letters that a query selects.
	//
	//	Letters []DeadLetter
	//	Total   int    // of all pages
	//	Next    string // the After of the next page; empty on the last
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

// askLetters has the present incarnation list, retry or drop dead letters, as it does for siloctl.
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
