package flowcluster

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// operators checks that a change passes five operators about as fast with many elements as with few. At each size it
// measures the latency of 1,000 changes a second, and the highest rates of large and of single writes. pipeline.go makes
// these loads.
func (b bench) operators(ctx context.Context) error {
	s := &report.Section{
		Title:   "five operators on three silos, from the start of a write on one to the view on another",
		Columns: report.Row{"elements", "p50 at 1,000/s, ms", "p99", "changes/s, 100 in a write", "one in a write"},
		Notes:   []string{"A change is one element that is added or removed. It counts when the view shows it."},
	}

	var latencies, rates, singles []float64
	err := b.withPipeline(ctx, func(ctx context.Context, p *pipeline) error {
		for _, n := range b.sizes {
			b.Say("five operators over %d elements", n)
			if err := p.fill(ctx, n); err != nil {
				return err
			}

			var took times
			var many, one []float64
			for range b.turns {
				if err := p.loads(ctx, b.turn, &took, &many, &one); err != nil {
					return err
				}
			}

			latencies, rates, singles = append(latencies, stats.Quantile(took, 0.5)), append(rates, stats.Median(many)), append(singles, stats.Median(one))
			s.Rows = append(s.Rows, report.Row{
				n,
				report.Number(stats.Quantile(took, 0.5)),
				report.Number(stats.Quantile(took, 0.99)),
				int(stats.Median(many)),
				int(stats.Median(one)),
			})
		}

		return nil
	})
	if err != nil {
		return err
	}

	b.Sections = append(b.Sections, s)
	b.Figure("five operators: p50 at 1,000 changes/s, ms, worst size", slices.Max(latencies))
	b.AtMost("five operators: that p50 / with the fewest elements", slices.Max(latencies)/latencies[0], mostNoise)
	b.Figure("five operators: changes/s, 100 in a write, worst size", slices.Min(rates))
	b.Figure("five operators: with the fewest elements / that rate (goal: 2)", rates[0]/slices.Min(rates))
	b.Figure("five operators: changes/s, one in a write, worst size", slices.Min(singles))

	return nil
}
