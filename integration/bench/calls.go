package main

import (
	"context"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/release/upgrade"
)

// This file lists the parts of bench calls. The other parts have files of their own. The part upgrade replaces the silos of
// a cluster one by one while clients call, by package upgrade.

var callsBenchmark = report.Benchmark{
	Name: "bench calls", Results: "calls.json", Roles: upgrade.Roles,
	About: "Measures calls, many idle grains, encoders, overload, the generator and a rolling upgrade; some ten minutes, 2 GB.",
	Parts: func(r *report.Run) []report.Part {
		b := newBench(r)
		return []report.Part{
			{Name: "local", Measure: b.local},
			{Name: "one-way", Measure: b.oneWay},
			{Name: "remote", Measure: b.remote},
			{Name: "tls", Measure: b.remoteTLS},
			{Name: "idle", Measure: b.idle},
			{Name: "uneven", Measure: b.uneven},
			{Name: "uneven-simulated", Measure: b.unevenSimulated},
			{Name: "encoders", Measure: b.encoders},
			{Name: "overload", Measure: b.overload},
			{Name: "generator", Measure: b.generator},
			{Name: "restart", Measure: b.restart},
			{Name: "upgrade", Measure: b.upgrade},
		}
	},
}

func (b *bench) upgrade(ctx context.Context) error {
	f, err := upgrade.Run(ctx, report.Plan(b.Run, upgrade.Full, upgrade.Short), b.Progress)
	if err == nil {
		f.Report(&b.Report)
	}
	return err
}
