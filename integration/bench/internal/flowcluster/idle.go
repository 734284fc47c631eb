package flowcluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bench/internal/flowcluster/graphs"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// inUse says that every hundredth variable stays in use.
const inUse = 100

// idleVariables checks that unused variables leave a silo's memory. It writes many variables, keeps writing one in a hundred
// until the others are unloaded, and measures the heap. Then it times the first read and the first write of unloaded ones.
func (b bench) idleVariables(ctx context.Context) error {
	n := b.largest()
	b.Say("%d variables on one silo", n)

	return b.withFleet(ctx, 1, silo.Config{IdleAfter: b.idle}, func(f fleet) error {
		s := f.silos[0]
		items := []string{"bread", "cheese", "olives"}
		write := func(ctx context.Context, i int) error { return graphs.Carts.At(s, int64(i)).Add(ctx, items...) }

		read := func(i int) error {
			got, err := graphs.Carts.At(s, int64(i)).Len(ctx)
			if err == nil && got != len(items) {
				err = fmt.Errorf("variable %d has %d elements, not %d", i, got, len(items))
			}
			return err
		}

		if err := rig.Each(ctx, n, 256, write); err != nil {
			return err
		}

		// The first variables in use were made among all others, and keep the pages of the heap in use that those have left.
		var heap [2]runtime.MemStats
		for offset := range heap {
			err := until(ctx, "only the variables in use are in memory", b.idle/4, func(ctx context.Context) (bool, error) {
				err := rig.Each(ctx, n/inUse, 256, func(ctx context.Context, i int) error { return write(ctx, i*inUse+offset) })
				return s.Stats().ActiveVariables[graphs.Carts.Name] == n/inUse, err
			})
			if err != nil {
				return err
			}

			runtime.GC()
			runtime.ReadMemStats(&heap[offset])
		}

		b.AtMost(fmt.Sprintf("%d variables, 1 %% in use: live heap of the process, MB", n), float64(max(heap[0].HeapAlloc, heap[1].HeapAlloc))/1e6, 200)
		b.Figure("its pages in use, right after all variables were made, MB", float64(heap[0].HeapInuse)/1e6)
		b.AtMost("its pages in use, when another 1 % is in use, MB", float64(heap[1].HeapInuse)/1e6, 200)

		order := rand.Perm(n / inUse)
		for offset, use := range []struct {
			name string
			do   func(int) error
			bare report.Bare
			most float64
		}{{"read", read, report.Inserts(4), 4.3}, {"write", func(i int) error { return write(ctx, i) }, report.Fsync(b.Results), 6.7}} {
			took, err := timed(min(b.samples, len(order)), func(i int) error { return use.do(order[i]*inUse + len(heap) + offset) })
			if err != nil {
				return err
			}

			b.Beside(use.bare, "first "+use.name+" of an idle variable: p50", stats.Quantile(took, 0.5)*1e6, use.most)
			b.Figure("first "+use.name+" of an idle variable: p99, ms", stats.Quantile(took, 0.99))
		}

		return nil
	})
}
