package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// switchSeeds is within how many seeds the lack of a safety check must be noticed.
const switchSeeds = 300

// plainCluster turns off the draws that cost time, and that no safety check needs.
const plainCluster = "theme=none workloads=0 faults=0 silos=3 ledgers=0 stretch=1 permanent=0 " +
	"age-s=0 snapshot-kb=0 short-timeouts=0 point-ms=0 lag-ms=0"

// steering has, for each safety check, the draws that need it, and the checkers that may notice its lack.
var steering = map[faults.Fault]struct{ draws, checkers string }{
	faults.Lease:     {"activations=1 partition=1 keys=8 lease-ms=1500 silence-ms=600 distant-zones=0 seconds=15", "activations"},
	faults.Wait:      {"activations=1 partition=1 keys=8 lease-ms=8000 silence-ms=600", "activations"},
	faults.Ownership: {"activations=1 one-way=1 stop=1 cut-client=1 keys=8", "activations"},
	faults.Epoch:     {"activations=1 one-way=1 keys=8 lease-ms=1500 silence-ms=600", "fencing"},
	faults.Reads:     {"transactions=1 one-way=1 keys=2 latency-us=10000", "serializability"},
	faults.Outcome:   {"transactions=1 slow-link=1 one-way=1 short-deadlines=1 latency-us=10000", "atomicity"},
	faults.Versions:  {"transactions=1 bursts=1 keys=2 latency-us=2000", "atomicity serializability"},
	faults.Order:     {"transactions=1 bursts=1 keys=2 sales=1 latency-us=2000", "variable-writes"},
	faults.Turn:      {"activations=1 sync-us=20000", "turns"},
	faults.TakeBack:  {"transactions=1 lent-turns=1 no-directive=1 bursts=1 keys=2 sales=0 latency-us=2000", "turns"},

	faults.ProcessInputs: {"inflation=1 crash=1 partition=1 slow-link=1 seconds=15 gap-ms=2000 latency-us=10000", "inflation"},
	faults.ProcessViews:  {"inflation=1 crash=1 partition=1 slow-link=1 seconds=15 gap-ms=2000 latency-us=10000", "inflation"},
	faults.ProcessWrites: {"inflation=1 silos=5 pause=1 seconds=15 gap-ms=2000 latency-us=10000", "late-outputs"},
	faults.Cause:         {"causes=1 silos=5 one-way=1 slow-link=1 latency-us=2000 sync-us=5000", "causes"},
	faults.OwnCommit:     {"transactions=1 sales=1 caller-begins=1 short-deadlines=0 cut=1 one-way=1 seconds=15 gap-ms=2000", "variable-reads"},
	faults.StepDown:      {"transactions=1 no-inbound=1 permanent=1 seconds=8", "availability"},
	faults.Permits:       {"workflows=1 partition=1 crash=1 long-queue=0 bursts=0 gap-ms=700 latency-us=10000", "permits"},
}

// testCheckers switches each safety check off in turn, or only that of --without, and searches until a seed fails.
func (r *runner) testCheckers(ctx context.Context, o options, results *report.Report) error {
	for _, check := range faults.All {
		if o.run.Without != "" && o.run.Without != string(check) {
			continue
		}

		progress("searching without the check %q", check)
		draws := plainCluster + " " + steering[check].draws + " " + o.run.Overrides
		isExpected := func(f finished) bool { return slices.Contains(strings.Fields(steering[check].checkers), f.Checker) }
		found, err := r.search(ctx, options{
			run: plan.Run{Without: string(check), Overrides: strings.TrimSpace(draws)}, from: o.from, seeds: switchSeeds, jobs: o.jobs,
		}, isExpected)
		if err != nil || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}

		noticed := slices.ContainsFunc(found.failures, isExpected)
		results.Require(fmt.Sprintf("seeds until the lack of %q is noticed", check), float64(found.seeds), fmt.Sprint("<= ", switchSeeds), noticed)
	}

	return nil
}

// engineSwitchSeeds is about how many seeds of the engine take a CPU minute.
const engineSwitchSeeds = 1000

// moveCheckers are the checkers of the engine that notice a lost or hidden write.
var moveCheckers = []string{"commits", "handovers", "level-one", "levels", "recovery"}

// testEngineCheckers is testCheckers for the simulator of the engine. Its draws need no steering.
func (r *runner) testEngineCheckers(ctx context.Context, o options, results *report.Report) error {
	for _, check := range faults.Moves {
		if o.run.Without != "" && o.run.Without != string(check) {
			continue
		}

		progress("searching without the check %q", check)
		run := o.run
		run.Without = string(check)
		isExpected := func(f finished) bool { return slices.Contains(moveCheckers, f.Checker) }
		found, err := r.search(ctx, options{run: run, from: o.from, seeds: engineSwitchSeeds, jobs: o.jobs}, isExpected)
		if err != nil || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}

		noticed := slices.ContainsFunc(found.failures, isExpected)
		results.Figure(fmt.Sprintf("seeds until the lack of %q is noticed", check), float64(found.seeds))
		results.Require(fmt.Sprintf("CPU seconds until the lack of %q is noticed", check), found.cpu.Seconds(), "<= 60", noticed && found.cpu <= time.Minute)
	}

	return nil
}
