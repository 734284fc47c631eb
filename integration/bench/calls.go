package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/upgrade"
)

// callsCommand, as the first argument, measures calls alone, with the bars that they are held against.
const callsCommand = "calls"

// runCalls is that command.
func runCalls(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	command := report.Command{
		Name:    "bench calls",
		About:   "Measures calls beside what others reach, many idle grains, encoders, overload, the generator and a rolling\nupgrade, each against its bar; some ten minutes.",
		Results: "calls.json",
	}
	for _, p := range new(bench).callsParts(fullCalls) {
		command.Parts = append(command.Parts, p.name)
	}
	command.Measure = func(ctx context.Context, short bool, results string, stderr io.Writer) *report.Report {
		b := &bench{plan: fullPlan, results: results, stderr: stderr}
		c := fullCalls
		if short {
			b.plan, c = shortPlan, shortCalls
		}
		return b.measureCalls(ctx, c, command.Parts)
	}
	return command.Run(ctx, args, stdout, stderr)
}

// callsPlan is how much of what only runCalls measures.
type callsPlan struct {
	rounds  int
	idle    int // grains
	upgrade upgrade.Plan
}

var (
	fullCalls  = callsPlan{rounds: 5, idle: 1_000_000, upgrade: upgrade.Full}
	shortCalls = callsPlan{rounds: 1, idle: 10_000, upgrade: upgrade.Short}
)

type callsPart struct {
	name    string
	measure func(context.Context, *report.Report) error
}

func (b *bench) callsParts(c callsPlan) []callsPart {
	return []callsPart{
		{"local", b.local},
		{"one-way", b.oneWay},
		{"remote", b.remote},
		{"tls", b.remoteTLS},
		{"idle", func(ctx context.Context, r *report.Report) error { return b.idle(ctx, r, c) }},
		{"uneven", b.uneven},
		{"uneven-simulated", b.unevenSimulated},
		{"encoders", func(ctx context.Context, r *report.Report) error { return b.encoders(ctx, r, c) }},
		{"overload", func(ctx context.Context, r *report.Report) error { return b.overload(ctx, r, c) }},
		{"generator", func(ctx context.Context, r *report.Report) error { return b.generator(ctx, r, c) }},
		{"restart", func(ctx context.Context, r *report.Report) error { return b.restart(ctx, r, c) }},
		{"upgrade", func(ctx context.Context, r *report.Report) error {
			f, err := upgrade.Run(ctx, c.upgrade, b.stderr)
			if err == nil {
				f.Report(r)
			}
			return err
		}},
	}
}

// measureCalls measures the named parts. One that fails does not keep the others from being measured.
func (b *bench) measureCalls(ctx context.Context, c callsPlan, only []string) *report.Report {
	r := &report.Report{Environment: b.environment()}
	for _, s := range b.callsParts(c) {
		if !slices.Contains(only, s.name) {
			continue
		}
		if err := s.measure(ctx, r); err != nil {
			r.Failures = append(r.Failures, fmt.Errorf("%s: not measured: %w", s.name, err))
		}
	}
	return r
}
