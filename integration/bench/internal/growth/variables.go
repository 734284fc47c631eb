package growth

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bench/internal/growth/things"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file has two of the measurements that plan.measure repeats at each size: variables, for a family with many keys, and
// set, for one set with many elements. Each starts clusters of its own, in this process, and passes its figures to take.

const (
	first, second = "first:1", "second:1"
	// atOnce is how many calls are under way while a cluster is filled.
	atOnce = 256
	// joinWithin is how long a silo may take to fetch everything.
	joinWithin = 10 * time.Minute
	// inARow is how many writes are looked at together while a silo joins.
	inARow = 20
	// followed is how many variables the process follows.
	followed = 32
)

// benchCluster is a silo in this process, a second that may join it, and a client.
type benchCluster struct {
	*rig.Cluster
	client *cluster.Client
}

// startCluster starts the first silo, with its data below dir or, if that is "", in memory.
func startCluster(ctx context.Context, dir string) (t *benchCluster, err error) {
	t = &benchCluster{Cluster: rig.New(silo.Config{Grains: things.Grains(), Join: first, DataDir: dir}, first, second)}
	if err := t.Start(ctx, 0); err != nil {
		return nil, err
	}

	t.client, err = t.Connect(ctx, cluster.Config{Grains: things.Shared()})
	if err != nil {
		return nil, errors.Join(err, t.Close())
	}

	return t, nil
}

func (t *benchCluster) shutDown() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	return errors.Join(t.client.Close(), t.Stop(ctx, 1), t.Stop(ctx, 0))
}

// populate bootstraps a cluster that has a family of n keys.
func populate(ctx context.Context, n int) (*benchCluster, error) {
	t, err := startCluster(ctx, "")
	if err != nil {
		return nil, err
	}

	err = rig.Each(ctx, n, atOnce, func(ctx context.Context, i int) error {
		return things.Crowd.At(t.Silos[0], things.Key(i)).Add(ctx, 1)
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("make the variables: %w", err), t.shutDown())
	}

	runtime.GC() // what was left over by making them is not part of what is measured
	return t, nil
}

// list lists all keys, and returns how long that took.
func (t *benchCluster) list(ctx context.Context, n int) (time.Duration, error) {
	began := time.Now()
	found := 0
	for _, err := range things.Crowd.Keys(ctx, t.client) {
		if err != nil {
			return 0, fmt.Errorf("list the keys: %w", err)
		}
		found++
	}

	if found != n {
		return 0, fmt.Errorf("%d keys are listed, there are %d", found, n)
	}

	return time.Since(began), nil
}

// variables measures a family of n keys.
func (p plan) variables(ctx context.Context, n int, _ string, take note) (err error) {
	var (
		t                *benchCluster
		listing, joining []time.Duration
		firsts, laters   []time.Duration // changes that a process follows
		writes           []time.Duration // while a silo fetched variables
		longest          time.Duration   // of all writes, also while it compared them afterwards
	)

	defer func() {
		if t != nil {
			err = errors.Join(err, t.shutDown())
		}
	}()

	for len(joining) == 0 || len(writes) < p.writes { // few keys are fetched quickly, and need more clusters
		if t != nil {
			left := t
			t = nil
			if err := left.shutDown(); err != nil {
				return err
			}
		}

		t, err = populate(ctx, n)
		if err != nil {
			return err
		}

		took, err := t.list(ctx, n)
		if err != nil {
			return err
		}

		listing = append(listing, took)
		began := time.Now()
		some, most, err := t.joined(ctx, n)
		if err != nil {
			return err
		}

		joining = append(joining, time.Since(began))
		writes = append(writes, some...)
		longest = max(longest, most)
		first, later, err := t.followAll(ctx, p.changes)
		if err != nil {
			return err
		}

		firsts = append(firsts, first)
		laters = append(laters, later)
	}

	take("listing all keys from a client, ms", grows, ms(stats.Quantile(listing, 0.5)))
	take("joining, ms", grows, ms(stats.Quantile(joining, 0.5)))
	take(fmt.Sprintf("longest of %d writes in a row meanwhile, ms", inARow), flat, ms(stats.Quantile(longests(writes), 0.5)))
	take("longest of all writes meanwhile, ms", bounded, ms(longest))
	take("first change that a process follows, ms", flat, ms(stats.Quantile(firsts, 0.5)))
	take("a later one, ms", flat, ms(stats.Quantile(laters, 0.5)))

	debug.FreeOSMemory() // or the runtime returns the garbage of all clusters so far while these silos are measured
	var w report.Stopwatch
	w.BeginAll()

	if !backoff.Sleep(ctx, p.idle) {
		return context.Cause(ctx)
	}

	w.EndAll()
	take("two silos with nothing to do, ms of processor time a second", settling, w.Over(1).CPU/1e6/p.idle.Seconds())
	return nil
}

// longests returns the longest of each inARow writes. The longest of all says more about how many there were: fetching
// takes longer where there are more keys.
func longests(writes []time.Duration) (all []time.Duration) {
	for some := range slices.Chunk(writes, inARow) {
		if len(some) == inARow || len(all) == 0 {
			all = append(all, slices.Max(some))
		}
	}

	return all
}

// joined lets a second silo join, until it has all variables. It returns how long each write took while it fetched them,
// and the longest write from then on.
func (t *benchCluster) joined(ctx context.Context, n int) (took []time.Duration, longest time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, joinWithin)
	defer cancel()

	stop := make(chan struct{})
	wrote := make(chan error, 1)
	var fetched atomic.Int64
	go func() {
		for i := 0; ; i++ {
			began := time.Now()
			if err := things.Crowd.At(t.client, things.Key(i%n)).Add(ctx, 2); err != nil {
				wrote <- fmt.Errorf("write while a silo joins: %w", err)
				return
			}

			if has := fetched.Load(); has > 0 || i == 0 { // few keys may be there before the second write
				longest = max(longest, time.Since(began))
				if has < int64(n) || i == 0 {
					took = append(took, time.Since(began))
				}
			}

			select {
			case <-stop:
				wrote <- nil
				return
			case <-time.After(time.Millisecond):
			}
		}
	}()

	err = t.Start(ctx, 1)
	for err == nil {
		s := t.Silos[1].Stats()
		if s.VariablesSynced && s.Variables >= n {
			break
		}

		fetched.Store(int64(s.Variables))
		if !backoff.Sleep(ctx, time.Millisecond) {
			err = fmt.Errorf("the silo has %d of %d variables: %w", t.Silos[1].Stats().Variables, n, context.Cause(ctx))
		}
	}

	close(stop)
	err = errors.Join(err, <-wrote)
	return took, longest, err
}

// followAll returns how long the process takes for the first change, and for later ones. A change takes twice as long if
// the other silo runs the process for its key, and chance decides that. So later is the mean of many keys' medians.
func (t *benchCluster) followAll(ctx context.Context, changes int) (first, later time.Duration, err error) {
	took := make([]time.Duration, changes)
	for key := range things.Key(followed) {
		for i := range took {
			took[i], err = t.follow(ctx, key, int64(i+1))
			if err != nil {
				return 0, 0, err
			}
		}

		if key == 0 {
			first = took[0]
		}

		later += stats.Quantile(took[1:], 0.5) / followed
	}

	return first, later, nil
}

// follow changes a variable, and returns how long it takes until the process has written what follows from it.
func (t *benchCluster) follow(ctx context.Context, key things.Key, want int64) (time.Duration, error) {
	began := time.Now()
	if err := things.Counted.At(t.Silos[0], key).Add(ctx, 1); err != nil {
		return 0, err
	}

	for {
		n, _, err := things.Copied.At(t.Silos[0], key).Value(ctx)
		if err != nil {
			return 0, err
		}
		if n == want {
			return time.Since(began), nil
		}

		time.Sleep(50 * time.Microsecond)
	}
}

// set measures one set of n elements.
func (p plan) set(ctx context.Context, n int, _ string, take note) (err error) {
	t, err := startCluster(ctx, "")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.shutDown()) }()

	const part = 10_000
	for from := 0; from < n; from += part {
		var some []int64
		for i := from; i < min(n, from+part); i++ {
			some = append(some, int64(i))
		}

		if err := things.All.On(t.Silos[0]).Add(ctx, some...); err != nil {
			return err
		}
	}

	all := things.All.On(t.client)
	var took []time.Duration
	for range 9 {
		began := time.Now()
		elements, err := all.All(ctx)
		if err != nil {
			return fmt.Errorf("read the set: %w", err)
		}

		found := 0
		for range elements {
			found++
		}

		if found != n {
			return fmt.Errorf("%d elements are read, there are %d", found, n)
		}

		took = append(took, time.Since(began))
	}

	take("reading a set from a client, ms", grows, ms(stats.Quantile(took, 0.5)))

	// Many at once: one at a time it is the time that the scheduler takes to wake somebody.
	took = nil
	for range 5 {
		began := time.Now()
		err := rig.Each(ctx, p.questions, atOnce, func(ctx context.Context, i int) error {
			held, err := all.Contains(ctx, int64(i*n/p.questions))
			if err == nil && !held {
				err = fmt.Errorf("element %d is not held", i*n/p.questions)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("ask for elements: %w", err)
		}

		took = append(took, time.Since(began)/time.Duration(p.questions))
	}

	take("asking for one of its elements, many at once, µs", flat, 1000*ms(stats.Quantile(took, 0.5)))
	return nil
}

func ms(d time.Duration) float64 { return d.Seconds() * 1000 }
