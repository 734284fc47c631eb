package app

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/txn"
)

// News is a stream, whose events the Subscriber with the same key receives.
var News = stream.By[string](stream.Of[int64]("news"))

// Listener is an observer.
type Listener interface {
	grains.Observer
	// Heard gets the number of a notification within one call of Subscriber.Notify.
	Heard(ctx context.Context, id, number int64)
}

// Subscriber takes messages that nobody waits for.
type Subscriber interface {
	grains.Keyed[string]
	//grain:oneway
	Tell(ctx context.Context, id int64) error
	// Notify calls an observer three times.
	Notify(ctx context.Context, l ListenerRef, id int64) error
	// Publish publishes an id in a transaction, which may then fail.
	Publish(ctx context.Context, id int64, decline bool) error
}

type subscriber struct{ grains.Implements[Subscriber] }

func (s *subscriber) Tell(_ context.Context, id int64) error {
	Told.record(id, "")
	return nil
}

func (s *subscriber) Notify(ctx context.Context, l ListenerRef, id int64) error {
	return errors.Join(l.Heard(ctx, id, 1), l.Heard(ctx, id, 2), l.Heard(ctx, id, 3))
}

func (s *subscriber) Publish(ctx context.Context, id int64, decline bool) error {
	return txn.Atomic(ctx, s, func(ctx context.Context) error {
		if err := News.At(s, s.Key()).Publish(ctx, id); err != nil || !decline {
			return err
		}
		return ErrDeclined
	})
}

//grain:subscribe News
func (s *subscriber) OnNews(ctx context.Context, id int64, _ stream.Position) error {
	return perform(ctx, id, "", &NewsTried, &Received)
}
