package shopper

import (
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/samples/wine"
)

// This file shares the customer's list with friends: other customers whose devices connect directly. edge.Node.Share needs a
// silo the first time. After that the devices exchange the list's changes without one.

// List is the favourites that the customer shares with friends.
type List struct {
	ID     wine.ListID
	Wines  []wine.WineID // sorted
	Toasts int64
}

// followList shares the list that the customer has joined, and switches lists when the customer joins another one.
func (s *Shopper) followList(ctx context.Context) {
	joined := make(chan struct{}, 1)
	s.running.Go(func() { watch(ctx, wine.Joined.At(s.node, s.user).Watch, joined) })
	var current wine.ListID
	leave := func() {}
	for {
		select {
		case <-joined:
		case <-ctx.Done():
			return
		}

		if list, _, err := wine.Joined.At(s.node, s.user).Value(ctx); err == nil && list != current {
			leave()
			current = list
			leave = s.share(ctx, list)
		}
	}
}

// share exchanges a list with friends, until leave is called. State shows the list as soon as sharing works offline.
func (s *Shopper) share(ctx context.Context, list wine.ListID) (leave func()) {
	if list == "" {
		return func() {}
	}

	ctx, cancel := context.WithCancel(ctx)
	wines := wine.Lists.At(s.node, list)
	toasts := wine.Toasts.At(s.node, list)
	shared := make(chan struct{})
	s.running.Go(func() { watch(ctx, wines.Watch, s.changed) })
	s.running.Go(func() { watch(ctx, toasts.Watch, s.changed) })

	s.running.Go(func() {
		defer close(shared)

		for s.node.Share(ctx, wines, toasts) != nil {
			if !waitToRetry(ctx) {
				return
			}
		}

		s.list.Store(&list)
		signal(s.changed)
	})

	return func() {
		cancel()
		<-shared
		s.node.Unshare(wines, toasts)
		s.list.Store(nil)
		signal(s.changed)
	}
}

// sharedList returns the list that the device shares, or nil if there is none.
func (s *Shopper) sharedList(ctx context.Context) *List {
	id := s.list.Load()
	if id == nil {
		return nil
	}

	list := &List{ID: *id, Wines: slices.Sorted(elements(ctx, s.node, wine.Lists.At(s.node, *id)))}
	if toasts := wine.Toasts.At(s.node, *id); holds(s.node, toasts) {
		list.Toasts, _ = toasts.Value(ctx) // after an error, the page shows no toasts
	}

	return list
}

func (s *Shopper) changeList(change func(wine.ListID) error) error {
	if id := s.list.Load(); id != nil {
		return change(*id)
	}
	return errors.New("you share no list: ask the shop for one")
}

// AddShared adds a wine to the customer's list. It needs no connection.
func (s *Shopper) AddShared(ctx context.Context, id wine.WineID) error {
	return s.changeList(func(list wine.ListID) error { return wine.Lists.At(s.node, list).Add(ctx, id) })
}

// RemoveShared removes a wine from the customer's list, whoever has added it. It needs no connection.
func (s *Shopper) RemoveShared(ctx context.Context, id wine.WineID) error {
	return s.changeList(func(list wine.ListID) error { return wine.Lists.At(s.node, list).Remove(ctx, id) })
}

// Toast counts one more toast of the customer's list. It needs no connection.
func (s *Shopper) Toast(ctx context.Context) error {
	return s.changeList(func(list wine.ListID) error { return wine.Toasts.At(s.node, list).Add(ctx, 1) })
}

// Invite is edge.Node.Invite.
func (s *Shopper) Invite(ctx context.Context) (*edge.Meeting, error) { return s.node.Invite(ctx) }

// Accept is edge.Node.Accept.
func (s *Shopper) Accept(ctx context.Context, text string) (*edge.Meeting, error) {
	return s.node.Accept(ctx, text)
}
