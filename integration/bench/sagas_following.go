package main

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/errands"
)

// The part following of bench sagas measures how soon another grain sees the effect of a commit: by a query, a durable call
// or a variable. One grain (a Flag) commits, and the client polls another (a Lookout).
//
// The time runs from the answer to the transaction until the Lookout has told the client that it sees the effect. So it includes
// a call. Pairs of grains lie all over the silos, and the pair with the worst median counts.
const (
	followingPairs = 18
	followingTimes = 15
	followingPause = 2 * time.Millisecond // before each transaction, so that it is alone
)

func (b *sagaBench) following(ctx context.Context) error {
	var loads []load
	for _, way := range []errands.Way{errands.ByQuery, errands.ByCall, errands.ByVariable} {
		loads = append(loads, load{string(way) + " after a commit", func(ctx context.Context) (trade, error) { return b.worstPair(ctx, way) }})
	}
	return b.compareWithTxn(ctx, "what follows a commit, at the worst pair of grains", 3, loads)
}

func (b *sagaBench) worstPair(ctx context.Context, way errands.Way) (trade, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	pairs := make(samples, followingPairs)
	for i := range followingPairs * followingTimes {
		lag, err := b.follow(ctx, way, int64(i%followingPairs))
		if err != nil {
			return trade{}, err
		}

		s := &pairs[i%followingPairs]
		s.calls, s.took, s.latencies = s.calls+1, s.took+lag, append(s.latencies, lag)
	}

	worst := slices.MaxFunc(pairs, func(a, b sample) int { return cmp.Compare(p50(a), p50(b)) })
	return trade{sample: worst, commits: followingTimes, tries: followingTimes}, nil
}

func (b *sagaBench) follow(ctx context.Context, way errands.Way, key int64) (time.Duration, error) {
	time.Sleep(followingPause)
	lookout := errands.GetLookout(b.store.client, key)
	before, err := lookout.Seen(ctx, way)
	if err == nil {
		err = errands.GetFlag(b.store.client, key).Raise(ctx, way)
	}

	committed := time.Now()
	for seen := before; seen == before && err == nil; {
		seen, err = lookout.Seen(ctx, way)
	}

	return time.Since(committed), err
}
