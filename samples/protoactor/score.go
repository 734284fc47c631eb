// Package protoactor runs grains alongside the actors of protoactor-go. Actors reach a grain through the PID of its Proxy, and
// the grain sends to any PID.
package protoactor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/martinelli-go/martinelli/grains"
)

//go:generate go tool grainc .

// Score has the points of one player.
type Score interface {
	grains.Keyed[string]

	// Add adds points, and sends the new total to the watcher.
	//
	//grain:ordered
	Add(ctx context.Context, points int64) error

	// Total returns the points, including those of all earlier calls of Add.
	//
	//grain:readonly
	Total(ctx context.Context) (int64, error)

	// Watch makes an actor the watcher, until the grain is deactivated.
	Watch(ctx context.Context, watcher *actor.PID) error

	// AskForBonus sends the total to an actor, and adds the points that it answers with.
	AskForBonus(ctx context.Context, judge *actor.PID) error
}

type score struct {
	grains.Implements[Score]
	actors  *actor.RootContext
	points  grains.State[int64]
	watcher *actor.PID
}

// newScore takes the root context of the ActorSystem in the silo's process.
func newScore(actors *actor.RootContext) *score { return &score{actors: actors} }

func (s *score) Add(ctx context.Context, points int64) error {
	s.points.Value += points
	if err := s.points.Save(ctx); err != nil {
		return err
	}

	if s.watcher != nil {
		s.actors.Send(s.watcher, wrapperspb.Int64(s.points.Value))
	}

	return nil
}

func (s *score) Total(context.Context) (int64, error) { return s.points.Value, nil }

func (s *score) Watch(_ context.Context, watcher *actor.PID) error {
	s.watcher = watcher
	return nil
}

// judgeTimeout is how long AskForBonus waits for the reply of the actor that decides the bonus.
const judgeTimeout = 5 * time.Second

func (s *score) AskForBonus(ctx context.Context, judge *actor.PID) error {
	answer, err := await(ctx, s.actors.RequestFuture(judge, wrapperspb.Int64(s.points.Value), judgeTimeout))
	if err != nil {
		return fmt.Errorf("ask %v for a bonus: %w", judge, err)
	}

	bonus, ok := answer.(*wrapperspb.Int64Value)
	if !ok {
		return fmt.Errorf("%v has answered with a %T", judge, answer)
	}

	return s.Add(ctx, bonus.Value)
}

// await returns the result of a future, and lets the grain's other calls run meanwhile. With the future's Result alone, an actor that
// calls the grain back would wait until the timeout.
func await(ctx context.Context, future actor.Future) (any, error) {
	done := make(chan struct{}, 1) // buffered, so that the goroutine ends even if nobody waits
	go func() {
		_ = future.Wait() // Result returns the same error.
		done <- struct{}{}
	}()

	if _, ok := grains.Receive(ctx, done); !ok {
		return nil, errNoAnswer
	}

	return future.Result()
}

var errNoAnswer = errors.New("the call has ended, or the grain is leaving its silo")
