package main

import (
	"context"
	"errors"
	"flag"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// This file has bench defaults, which measures what an application gets without directives and settings. defaults_build.go
// builds that application, and defaults_txn.go and defaults_calls.go have the parts.

const (
	// defaultsRelease is release 0.5, over which the bars require a gain.
	defaultsRelease = "630e351e"

	// defaultSettings and fixedSettings are fields of silo.Config, as the command shopsilo takes them.
	defaultSettings = `{}`
	fixedSettings   = `{"FixedPlacement": true}`
)

// defaultsPlan is how long bench defaults measures.
type defaultsPlan struct {
	txnPlan
	warmUp    time.Duration // of a cluster that may move its grains
	callTurn  time.Duration // of one-way calls
	httpCalls int           // per connection and turn
}

var (
	fullDefaults = defaultsPlan{
		txnPlan: txnPlan{rounds: 7, turn: 1500 * time.Millisecond, accounts: fullTxn.accounts},
		warmUp:  10 * time.Second, callTurn: 250 * time.Millisecond, httpCalls: 1000,
	}
	shortDefaults = defaultsPlan{txnPlan: shortTxn, warmUp: 500 * time.Millisecond, callTurn: 50 * time.Millisecond, httpCalls: 100}
)

// defaultsBench is one run of bench defaults.
type defaultsBench struct {
	*bench
	defaultsPlan
	programs [2]string // shopsilo without directives, by build
}

var defaultsBenchmark = report.Benchmark{
	Name: "bench defaults", Results: "defaults.json",
	About: "Measures an application without directives beside " + defaultsRelease +
		", PostgreSQL and FixedPlacement; eight minutes after --only build. It requires Linux.",
	Flags: func(flags *flag.FlagSet) {
		flags.DurationVar(&fullDefaults.turn, "turn", fullDefaults.turn, "how long a load of transactions is measured in each round")
		flags.IntVar(&fullDefaults.txnPlan.rounds, "rounds", fullDefaults.txnPlan.rounds, "rounds of each comparison")
		flags.DurationVar(&fullDefaults.warmUp, "warm-up", fullDefaults.warmUp, "how long a cluster may move its grains before the first round")
	},
	Parts: func(r *report.Run) []report.Part {
		b := &defaultsBench{bench: newBench(r), defaultsPlan: report.Plan(r, fullDefaults, shortDefaults)}
		return []report.Part{
			{Measure: b.prepare},
			{Name: "build"},
			b.part("transfers", b.transfers),
			b.part("purchases", b.purchases),
			b.part("clients", b.purchasesByClients),
			b.part("heavy", b.busiestSilo(silos, true)),
			b.part("four", b.busiestSilo(4, false)),
			b.part("six", b.busiestSilo(6, false)),
			b.part("ten", b.busiestSilo(10, false)),
			b.part("saga", b.loneSagas),
			b.part("one-way", b.oneWayCalls),
			b.part("http", b.httpCPU),
		}
	},
}

// part begins the names of a part's bars with the name of the part. It drops them if the part fails.
func (b *defaultsBench) part(name string, measure func(context.Context) error) report.Part {
	return report.Part{Name: name, Measure: func(ctx context.Context) error {
		first := len(b.Bars)
		if err := measure(ctx); err != nil {
			b.Bars = b.Bars[:first]
			return err
		}

		for i := first; i < len(b.Bars); i++ {
			b.Bars[i].Bar = name + ": " + b.Bars[i].Bar
		}

		return nil
	}}
}

func (b *defaultsBench) prepare(ctx context.Context) error {
	if b.txnPlan.rounds < 1 || b.warmUp <= 0 {
		return errors.New("--rounds and --warm-up must be positive")
	}

	return b.build(ctx)
}

// launch starts a silo of one build in a role of the command shopsilo.
func (b *defaultsBench) launch(build int, role, settings string) rig.Launch {
	return rig.Program([]string{b.programs[build], child.Serve}, role, settings)
}
