package flowcluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/integration/bench/internal/flowcluster/graphs"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

const pageSize = 50

// queries measures an ordered view over the indexed states of more and more grains. At each size it times the read of a
// first page, and how long a grain's change takes to show in a page.
func (b bench) queries(ctx context.Context) error {
	s := &report.Section{
		Title:   fmt.Sprintf("open orders of a shop, newest first: the first page of %d, from a client of three silos, ms", pageSize),
		Columns: report.Row{"grains", "p50", "p99", "from a call until a page shows it, p50"},
	}

	var pages, lags []float64
	err := b.withFleet(ctx, 3, silo.Config{}, func(f fleet) error {
		had := 0
		for _, n := range b.sizes {
			b.Say("a query over %d grains", n)
			err := rig.Each(ctx, n-had, 256, func(ctx context.Context, i int) error {
				return graphs.GetOrder(f.client, int64(had+i)).Set(ctx, true, int64(had+i))
			})
			had = n

			if err != nil {
				return err
			}

			var lag times
			for i := range b.samples {
				if err := f.reorder(ctx, int64(rand.IntN(n)), int64(n)*fresh+int64(i), &lag); err != nil {
					return err
				}
			}

			took, err := timed(b.samples, func(i int) error {
				page, err := dataflow.In(f.client, graphs.Newest, int64(i%graphs.Shops)).Page(ctx, "", pageSize)
				if want := n / graphs.Shops; err == nil && (page.Total != want || len(page.Items) != min(want, pageSize)) {
					err = fmt.Errorf("a page has %d of %d orders, and the shop has %d", len(page.Items), page.Total, want)
				}
				return err
			})
			if err != nil {
				return err
			}

			pages, lags = append(pages, stats.Quantile(took, 0.5)), append(lags, stats.Quantile(lag, 0.5))
			s.Rows = append(s.Rows, report.Row{
				n,
				report.Number(stats.Quantile(took, 0.5)),
				report.Number(stats.Quantile(took, 0.99)),
				report.Number(stats.Quantile(lag, 0.5)),
			})
		}

		return nil
	})
	if err != nil {
		return err
	}

	b.Sections = append(b.Sections, s)
	b.Beside(report.RoundTrip(100), "query: first page, p50, worst size", slices.Max(pages)*1e6, 220)
	b.AtMost("query: a change until a page shows it, worst size / with the fewest grains", slices.Max(lags)/lags[0], mostNoise)

	return nil
}

// reorder makes an order the newest of its shop, and notes how long it takes from the call until a page shows that.
func (f fleet) reorder(ctx context.Context, order, placed int64, took *times) error {
	defer took.since(time.Now())

	if err := graphs.GetOrder(f.client, order).Set(ctx, true, placed); err != nil {
		return err
	}

	return until(ctx, "a page shows a change", 0, func(ctx context.Context) (bool, error) {
		page, err := dataflow.In(f.client, graphs.Newest, order%graphs.Shops).Page(ctx, "", 1)
		return len(page.Items) > 0 && page.Items[0].Placed == placed, err
	})
}
