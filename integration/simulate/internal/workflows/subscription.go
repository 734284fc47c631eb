package workflows

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Subscription is the data of a run of Subscribe.
type Subscription struct {
	ID         int64
	Rounds     int
	DeclinesIn int // the round whose Call fails for good, or 0

	PreparedFor int     // the last round whose Step has returned Later
	Answers     []int64 // for each round that is over, the value of its signal, or 0 if none came
}

// Answer is awaited in each round.
var Answer = txn.Signal[int64]("answer")

// Subscribe is a loop over a step of each kind.
var Subscribe = txn.Saga("subscribe",
	txn.Step(bill, unbill),
	txn.Call(charge, refund).Retry(0, 100*time.Millisecond),
	txn.Await(Answer, noteAnswer, nil).Timeout(700*time.Millisecond).Else(noteSilence).BackTo("bill", hasRoundsLeft))

// bill commits twice in each round.
func bill(ctx context.Context, c grains.Caller, s *Subscription) error {
	round := txn.TryOf(ctx).Round
	if s.PreparedFor == round {
		return GetLog(c, s.ID).Append(ctx, Billed, round)
	}

	s.PreparedFor = round
	if err := GetLog(c, s.ID).Append(ctx, Prepared, round); err != nil {
		return err
	}

	return txn.Later(time.Now().Add(100 * time.Millisecond))
}

func unbill(ctx context.Context, c grains.Caller, s *Subscription) error {
	return GetLog(c, s.ID).Append(ctx, Unbilled, txn.TryOf(ctx).Round)
}

func charge(ctx context.Context, _ grains.Caller, s *Subscription) error {
	if err := request(ctx, ""); err != nil || txn.TryOf(ctx).Round != s.DeclinesIn {
		return err
	}
	return txn.Final(ErrDeclined)
}

func refund(ctx context.Context, _ grains.Caller, _ *Subscription) error { return request(ctx, "") }

func noteAnswer(_ context.Context, _ grains.Caller, s *Subscription, answer int64) error {
	s.Answers = append(s.Answers, answer)
	return nil
}

func noteSilence(s *Subscription, _ error) { s.Answers = append(s.Answers, 0) }

func hasRoundsLeft(s *Subscription) bool { return len(s.Answers) < s.Rounds }
