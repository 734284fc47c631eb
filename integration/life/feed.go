package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
)

// This file checks the change feed. A trial keeps a copy of one kind of grain, from the feed alone. trial.sound updates the
// copy after a round, and compares it with the stored data.

// followed is the kind of which a trial keeps a copy. Each round deletes one of its grains, and makes another.
const followed = "shop.Cubby"

// follower is a copy that a feed keeps up to date. Its position goes through all rows.
type follower struct {
	position string
	places   map[place][]cluster.Record
}

type place struct {
	key    string
	number uint32
}

// follow reads a feed up to its next position. After an error the copy is as before.
func (f *follower) follow(ctx context.Context, o *cluster.Operator) error {
	feed, err := o.Feed(ctx, cluster.FeedOptions{Kinds: []string{followed}, After: f.position})
	if err != nil {
		return err
	}

	next := follower{places: map[place][]cluster.Record{}}
	for maps.Copy(next.places, f.places); next.position == ""; {
		batch, err := feed.Next(ctx)
		if err != nil {
			return err
		}

		next.position = batch.Position
		if len(batch.Drop) > 0 {
			clear(next.places)
		}

		for _, c := range batch.Changes {
			next.places[place{c.Key, c.Place}] = c.Records
			if len(c.Records) == 0 {
				delete(next.places, place{c.Key, c.Place})
			}
		}
	}

	*f = next
	return nil
}

// fed compares the copy with what an administrator reads.
func (t *trial) fed(ctx context.Context, _ grains.Caller) error {
	data, err := t.Data(ctx)
	err = errors.Join(err, t.copy.follow(ctx, t.silos.Operator))
	if err != nil {
		return err
	}

	line := func(r cluster.Record) string { return fmt.Sprintf("%q %s %d %s", r.Key, r.State, r.Event, r.Value) }
	var copied, stored []string
	for _, r := range slices.Concat(slices.Collect(maps.Values(t.copy.places))...) {
		copied = append(copied, line(r))
	}

	page, err := data.Keys(ctx, cluster.KeyQuery{Kind: followed})
	if err != nil {
		return err
	}

	for _, key := range page.Keys {
		for r, err := range data.Get(ctx, followed, key) {
			if err != nil {
				return err
			}
			stored = append(stored, line(r))
		}
	}

	slices.Sort(copied)
	slices.Sort(stored)
	if len(stored) == 0 || !slices.Equal(copied, stored) {
		return fmt.Errorf("its %d records differ from the %d that are stored", len(copied), len(stored))
	}

	return nil
}

// refusesPosition checks that a restored cluster does not go on with the copy of its original, and drops that.
func (t *trial) refusesPosition(ctx context.Context, _ grains.Caller) error {
	if err := t.copy.follow(ctx, t.silos.Operator); !errors.Is(err, cluster.ErrOtherCluster) {
		return fmt.Errorf("its error is %v", err)
	}
	t.copy = follower{}
	return nil
}
