package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/integration/bench/flowcluster/internal/graphs"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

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
	awaited map[int64]chan struct{} // closed when the view gains the number, or loses its negative
}

func (b bench) operators(ctx context.Context) error {
	s := &report.Section{
		Title:   "five operators on three silos, from the start of a write on one to the view on another",
		Columns: report.Row{"elements", "p50 at 1,000/s, ms", "p99", "changes/s, 100 in a write", "one in a write"},
		Notes:   []string{"A change is one element that is added or removed. It counts when the view shows it."},
	}
	var latencies, rates, singles []float64
	err := b.withFleet(ctx, 3, silo.Config{}, func(f fleet) error {
		var watcher sync.WaitGroup
		defer watcher.Wait()
		ctx, fail := context.WithCancelCause(ctx)
		defer fail(nil)
		p := &pipeline{fleet: f, awaited: map[int64]chan struct{}{}}
		watcher.Go(func() { fail(p.watch(ctx)) })
		if err := graphs.Known.On(f.silos[0]).Add(ctx, run(0, graphs.Classes)...); err != nil {
			return err
		}
		for _, n := range b.sizes {
			fmt.Fprintf(b.progress, "five operators over %d elements\n", n)
			if err := p.fill(ctx, n); err != nil {
				return err
			}
			var took times
			var many, one []float64
			for range b.turns {
				if err := errors.Join(p.steady(ctx, b.turn, &took), p.flood(ctx, b.turn, 32, perKey, &many), p.flood(ctx, b.turn, 2048, 1, &one)); err != nil {
					return err
				}
			}
			latencies, rates, singles = append(latencies, took.percentile(50)), append(rates, report.Median(many)), append(singles, report.Median(one))
			s.Rows = append(s.Rows, report.Row{n, report.Number(took.percentile(50)), report.Number(took.percentile(99)), int(report.Median(many)), int(report.Median(one))})
		}
		return nil
	})
	if err != nil {
		return err
	}
	b.Sections = append(b.Sections, s)
	b.AtMost("five operators: p50 at 1,000 changes/s, ms, worst size", slices.Max(latencies), 2)
	b.AtMost("five operators: that p50 / with the fewest elements", slices.Max(latencies)/latencies[0], mostNoise)
	b.AtLeast("five operators: changes/s, 100 in a write, worst size", slices.Min(rates), 50_000)
	b.AtMost("five operators: with the fewest elements / that rate", rates[0]/slices.Min(rates), mostNoise)
	b.Figure("five operators: changes/s, one in a write, worst size", slices.Min(singles))
	return nil
}

// run returns n numbers from one on.
func run(from, n int) []int64 {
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
	set, shown := graphs.Numbers.At(p.silos[0], int64(key)), make(chan struct{})
	write, awaited := set.Add, numbers[0]
	if !add {
		write, awaited = set.Remove, -awaited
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
	err := each(ctx, p.keys-had, 32, func(ctx context.Context, i int) error {
		return p.change(ctx, had+i, run((had+i)*perKey+1, perKey), true)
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
	return each(ctx, swing, swing, func(ctx context.Context, i int) error {
		key := rand.IntN(p.keys)
		for n := 0; n%2 == 1 || time.Since(start) < last-swing*time.Millisecond; n++ {
			time.Sleep(time.Until(start.Add(time.Duration(n*swing+i) * time.Millisecond)))
			began := time.Now()
			if err := p.change(ctx, key, run(fresh+i, 1), n%2 == 0); err != nil {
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
	err := each(ctx, writers, writers, func(ctx context.Context, i int) error {
		for numbers := run(fresh+i*size, size); time.Since(start) < last; changes.Add(int64(2 * size)) {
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
