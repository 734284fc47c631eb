package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the helpers that retry and wait. Views, processes and replicas follow a write with a delay. So the functions
// named await… poll the cluster until it shows what expect.go has computed, or until they time out.

const (
	// convergenceTimeout is how long derived data may take to catch up with its sources.
	convergenceTimeout = 45 * time.Second
	// pollInterval is the delay between two polls.
	pollInterval = 100 * time.Millisecond
	// maxConcurrentCalls is the default limit on calls in flight.
	maxConcurrentCalls = 64
	// attemptTimeout is the time limit for one attempt of a call that may be retried.
	attemptTimeout = 5 * time.Second
)

// sleep waits for d. If ctx ends first, it returns the cause.
func sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()

	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// retry repeats an idempotent call with exponential backoff, until it returns no transient error or ctx ends.
func retry(ctx context.Context, call func(ctx context.Context) error) error {
	for delay := 20 * time.Millisecond; ; delay = min(2*delay, 500*time.Millisecond) {
		attemptCtx, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := call(attemptCtx)
		cancel()

		if !isTransient(err) || ctx.Err() != nil {
			return err
		}
		if sleep(ctx, delay) != nil {
			return err
		}
	}
}

// isTransient reports whether err is transient, so that another attempt may succeed.
func isTransient(err error) bool {
	return errors.Is(err, grains.ErrNotExecuted) || errors.Is(err, grains.ErrUnknown) || errors.Is(err, txn.ErrAborted) ||
		errors.Is(err, context.DeadlineExceeded)
}

// forEach calls f concurrently for all items, up to maxConcurrentCalls at a time, and returns the first error.
func forEach[T any](ctx context.Context, items []T, f func(ctx context.Context, item T) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentCalls)

	for _, item := range items {
		if ctx.Err() != nil {
			break
		}
		g.Go(func() error { return f(ctx, item) })
	}

	return g.Wait()
}

// awaitViews waits until the views match the expectation. The error describes what still differs.
func awaitViews(ctx context.Context, c grains.Caller, want *expectation) error {
	return pollUntilConverged(ctx, "the views", func(ctx context.Context) (string, error) { return compareViews(ctx, c, want) })
}

func compareViews(ctx context.Context, c grains.Caller, want *expectation) (string, error) {
	if diff, err := compareView(ctx, c, wine.Likes, want.likes); diff != "" || err != nil {
		return "likes: " + diff, err
	}
	if diff, err := compareView(ctx, c, wine.Together, want.together); diff != "" || err != nil {
		return "together: " + diff, err
	}

	return "", nil
}

func compareView[K comparable](ctx context.Context, c grains.Caller, n flow.Node[flow.Entry[K, int64]], want map[K]int64) (string, error) {
	view := dataflow.On(c, n)
	if size, err := view.Len(ctx); err != nil || size != len(want) {
		return fmt.Sprintf("it has %d elements, it should have %d", size, len(want)), err
	}

	all, err := view.All(ctx)
	if err != nil {
		return "", err
	}

	got := make(map[K]int64, len(want))
	for e := range all {
		got[e.Key] = e.Value
	}

	return differences(got, want), nil
}

// pollUntilConverged polls until differs returns "", or convergenceTimeout expires. It also keeps polling after an error, which may be
// transient, as when a silo is restarting.
func pollUntilConverged(ctx context.Context, what string, differs func(ctx context.Context) (string, error)) error {
	ctx, cancel := context.WithTimeout(ctx, convergenceTimeout)
	defer cancel()

	for {
		diff, err := differs(ctx)
		if err == nil && diff == "" {
			return nil
		}
		if sleep(ctx, pollInterval) != nil {
			return errors.Join(fmt.Errorf("%s did not settle within %v: %s", what, convergenceTimeout, diff), err)
		}
	}
}

// awaitRecs waits until every user's recommendations match the expectation, and returns them. The error describes what still
// differs.
func awaitRecs(ctx context.Context, c grains.Caller, want *expectation, s *step) (map[string][]string, error) {
	waiting := slices.Sorted(maps.Keys(want.recs))
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(waiting), func(i, j int) { waiting[i], waiting[j] = waiting[j], waiting[i] })
	got := make(map[string][]string, len(waiting))
	err := pollUntilConverged(ctx, "the recommendations", func(ctx context.Context) (string, error) {
		// Check a few users first. There is no point in reading ten thousand before the silos have recomputed all recommendations.
		var diffs []string
		for _, part := range [][]string{waiting[:min(maxConcurrentCalls, len(waiting))], waiting[min(maxConcurrentCalls, len(waiting)):]} {
			diff, err := readRecs(ctx, c, part, want, got)
			if err != nil {
				return "", err
			}

			diffs = append(diffs, diff...)
			if len(diff) > 0 {
				break
			}
		}

		waiting = slices.DeleteFunc(waiting, func(user string) bool { return got[user] != nil })
		s.setDone(len(got))
		return summarize(diffs), nil
	})

	return got, err
}

// readRecs reads the recommendations of users. It stores those that match the expectation in got, and returns descriptions of the
// others.
func readRecs(ctx context.Context, c grains.Caller, users []string, want *expectation, got map[string][]string) (diffs []string, err error) {
	var mu sync.Mutex
	err = forEach(ctx, users, func(ctx context.Context, user string) error {
		recs, err := wine.Recs.At(c, wine.UserID(user)).All(ctx)
		if err != nil {
			return err
		}

		actual := make([]string, 0, wine.Recommended)
		for id := range recs {
			actual = append(actual, string(id))
		}

		slices.Sort(actual)
		expected := slices.Sorted(slices.Values(want.recs[user]))
		mu.Lock()
		defer mu.Unlock()

		if slices.Equal(actual, expected) {
			got[user] = actual
		} else {
			diffs = append(diffs, fmt.Sprintf("user %s is recommended %v, it should be %v", user, actual, expected))
		}

		return nil
	})

	return diffs, err
}

// awaitReplicas waits until all silos hold the same variables with the same contents, and returns the number of variables.
func awaitReplicas(ctx context.Context, audit auditor) (variables int, err error) {
	err = pollUntilConverged(ctx, "the replicas", func(ctx context.Context) (diff string, err error) {
		variables, diff, err = compareReplicas(ctx, audit)
		return diff, err
	})
	return variables, err
}

// auditor is the part of a client that returns the hashes of the replicas, by silo, kind and key.
type auditor interface {
	Audit(ctx context.Context) (map[string]map[string]map[string]uint64, error)
}

func compareReplicas(ctx context.Context, audit auditor) (variables int, diff string, err error) {
	all, err := audit.Audit(ctx)
	if err != nil {
		return 0, "", err
	}
	if len(all) != silos {
		return 0, fmt.Sprintf("%d silos answered, %d should", len(all), silos), nil
	}

	flat := map[string]map[string]uint64{} // by silo and variable
	for addr, kinds := range all {
		flat[addr] = map[string]uint64{}
		for kind, keys := range kinds {
			for key, hash := range keys {
				flat[addr][kind+"/"+key] = hash
			}
		}
	}

	addrs := slices.Sorted(maps.Keys(flat))
	for _, addr := range addrs[1:] {
		if d := differences(flat[addr], flat[addrs[0]]); d != "" {
			return 0, fmt.Sprintf("silo %s differs from %s: %s", addr, addrs[0], d), nil
		}
	}

	return len(flat[addrs[0]]), "", nil
}
