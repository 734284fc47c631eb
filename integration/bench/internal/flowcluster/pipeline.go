package flowcluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/integration/bench/internal/flowcluster/graphs"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// This file has the loads of the part operators. A change is written to graphs.Numbers on the first silo, and passes five
// operators. It is over when a watch of graphs.Result on the third silo reports it.

const (
	// perKey is how many numbers a variable has at first, and a large write.
	perKey = 100
	// swing is how many numbers the steady load adds before it removes them again.
	swing = 250
	// fresh is above all numbers that stay.
	fresh = 1 << 32
)

// pipeline writes on one silo, and watches the result on another.
type pipeline struct {
	fleet
	keys int

	mu      sync.Mutex
	awaited map[int64]chan struct{} // closed when the view gains the number n, for the key n, or loses it, for the key -n
}

// withPipeline calls use with an empty pipeline on three new silos.
func (b bench) withPipeline(ctx context.Context, use func(context.Context, *pipeline) error) error {
	return b.withFleet(ctx, 3, silo.Config{}, func(f fleet) error {
		var watcher sync.WaitGroup
		defer watcher.Wait()

		ctx, fail := context.WithCancelCause(ctx)
		defer fail(nil)

		p := &pipeline{fleet: f, awaited: map[int64]chan struct{}{}}
		watcher.Go(func() { fail(p.watch(ctx)) })
		if err := graphs.Known.On(f.silos[0]).Add(ctx, consecutive(0, graphs.Classes)...); err != nil {
			return err
		}

		return use(ctx, p)
	})
}

// loads gives each load one turn: the steady one, large writes and single ones.
func (p *pipeline) loads(ctx context.Context, turn time.Duration, took *times, many, one *[]float64) error {
	return errors.Join(p.steady(ctx, turn, took), p.flood(ctx, turn, 32, perKey, many), p.flood(ctx, turn, 2048, 1, one))
}

// consecutive returns n consecutive numbers, of which from is the first.
func consecutive(from, n int) []int64 {
	all := make([]int64, n)
	for i := range all {
		all[i] = int64(from + i)
	}
	return all
}

func (p *pipeline) watch(ctx context.Context) error {
	arrived := func(all []int64, sign int64) {
		p.mu.Lock()
		defer p.mu.Unlock()

		for _, n := range all {
			if c, ok := p.awaited[sign*n]; ok {
				close(c)
				delete(p.awaited, sign*n)
			}
		}
	}

	for c, err := range dataflow.On(p.silos[2], graphs.Result).Watch(ctx) {
		if err != nil {
			return err
		}
		arrived(c.Born, +1)
		arrived(c.Died, -1)
	}

	return nil
}

// change adds or removes numbers in one write, and returns when the view shows that.
func (p *pipeline) change(ctx context.Context, key int, numbers []int64, add bool) error {
	set := graphs.Numbers.At(p.silos[0], int64(key))
	shown := make(chan struct{})
	write := set.Add
	awaited := numbers[0]
	if !add {
		write = set.Remove
		awaited = -awaited
	}

	p.mu.Lock()
	p.awaited[awaited] = shown
	p.mu.Unlock()

	if err := write(ctx, numbers...); err != nil {
		return err
	}

	select {
	case <-shown:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// fill brings the view up to n elements.
func (p *pipeline) fill(ctx context.Context, n int) error {
	had := p.keys
	p.keys = n / perKey
	err := rig.Each(ctx, p.keys-had, 32, func(ctx context.Context, i int) error {
		return p.change(ctx, had+i, consecutive((had+i)*perKey+1, perKey), true)
	})
	if err != nil {
		return err
	}
	if got, err := dataflow.On(p.silos[2], graphs.Result).Len(ctx); err != nil || got != n {
		return errors.Join(fmt.Errorf("the view has %d elements, not %d", got, n), err)
	}

	return nil
}

// steady starts a change every millisecond, and notes how long each takes.
func (p *pipeline) steady(ctx context.Context, last time.Duration, took *times) error {
	start := time.Now()
	return rig.Each(ctx, swing, swing, func(ctx context.Context, i int) error {
		key := rand.IntN(p.keys)
		for n := 0; n%2 == 1 || time.Since(start) < last-swing*time.Millisecond; n++ {
			time.Sleep(time.Until(start.Add(time.Duration(n*swing+i) * time.Millisecond)))
			began := time.Now()
			if err := p.change(ctx, key, consecutive(fresh+i, 1), n%2 == 0); err != nil {
				return err
			}

			p.mu.Lock()
			took.since(began)
			p.mu.Unlock()
		}

		return nil
	})
}

// flood has writers add and remove so many numbers at a time, as fast as the view follows. It notes the changes a second.
func (p *pipeline) flood(ctx context.Context, last time.Duration, writers, size int, rates *[]float64) error {
	var changes atomic.Int64
	start := time.Now()
	err := rig.Each(ctx, writers, writers, func(ctx context.Context, i int) error {
		for numbers := consecutive(fresh+i*size, size); time.Since(start) < last; changes.Add(int64(2 * size)) {
			key := rand.IntN(p.keys)
			for _, add := range []bool{true, false} {
				if err := p.change(ctx, key, numbers, add); err != nil {
					return err
				}
			}
		}

		return nil
	})

	*rates = append(*rates, float64(changes.Load())/time.Since(start).Seconds())
	return err
}
