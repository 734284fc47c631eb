package contexts

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
)

// Listener hears what is said in a Room.
type Listener interface {
	grains.Observer
	Said(ctx context.Context, text string)
}

// Room notifies its listeners, without knowing whether its caller is in a transaction.
type Room interface {
	grains.Keyed[int64]
	Join(ctx context.Context, l ListenerRef) error
	// Say returns how many listeners are left.
	Say(ctx context.Context, text string) (int, error)
}

type room struct {
	grains.Implements[Room]
	listeners grains.Observers[ListenerRef]
}

func (r *room) Join(_ context.Context, l ListenerRef) error {
	r.listeners.Add(l, 0)
	return nil
}

func (r *room) Say(ctx context.Context, text string) (int, error) {
	r.listeners.Notify(func(l ListenerRef) error { return l.Said(ctx, text) })
	return r.listeners.Len(), nil
}
