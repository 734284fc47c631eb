package main

import (
	"context"
	"path/filepath"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// generator measures how long grainc takes for samples/wine when everything that it loads has been built.
func (b *bench) generator(ctx context.Context) error {
	grainc := filepath.Join(b.Dir, "grainc")
	if err := child.Build(ctx, b.Root, "./codegen/grainc", grainc); err != nil {
		return err
	}

	var took []float64
	for round := range b.plan.rounds + 1 { // the first warms up
		b.Say("generator, round %d of %d", round, b.plan.rounds)
		began := time.Now()
		if _, err := child.Run(ctx, b.Root, grainc, "./samples/wine"); err != nil {
			return err
		}

		if round > 0 {
			took = append(took, time.Since(began).Seconds())
		}
	}

	b.Beside(report.Inserts(7), "grainc on samples/wine, warm", stats.Median(took)*1e9, 8.7)
	return nil
}
