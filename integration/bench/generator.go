package main

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// generator measures how long grainc takes for samples/wine when everything that it loads has been built.
func (b *bench) generator(ctx context.Context, r *report.Report, c callsPlan) error {
	root, err := report.ModuleRoot()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "bench-grainc-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	grainc := filepath.Join(dir, "grainc")
	if err := child.Build(ctx, root, "./codegen/grainc", grainc); err != nil {
		return err
	}
	var took []float64
	for round := range c.rounds + 1 { // the first warms up
		b.progress("generator, round %d of %d", round, c.rounds)
		began := time.Now()
		if _, err := child.Run(ctx, root, grainc, "./samples/wine"); err != nil {
			return err
		}
		if round > 0 {
			took = append(took, time.Since(began).Seconds())
		}
	}
	r.Beside(report.Inserts(7), "grainc on samples/wine, warm", report.Median(took)*1e9, 8.7)
	return nil
}
