package main

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file turns the results of all seeds into the report. measure calls sumSeeds once. Besides zero violations, the bars
// require enough operations and faults of each kind, so that a seed cannot pass by doing little.

// What is required of a minute; shorter and longer runs are held against their part of it.
const (
	checkedPerMinute = 20_000
	walkedPerMinute  = 2_500
	shapesPerMinute  = 30 // of each shape in rushes, and over each number of ledgers
	leastGoodput     = 0.5
	takeoverShare    = 0.99
	takeoverAtMost   = 5 * time.Second
)

// newReport is a report of nothing yet.
func newReport(o *options) *report.Report {
	r := &report.Report{
		Environment: fmt.Sprintf("%s; %d silo processes, %d callers of %d clients; seeds from %d on, %v each",
			report.Machine(), silos, clients*callersPerClient, clients, o.seed, o.duration),
	}

	if o.ledgers > 0 {
		r.Environment += fmt.Sprintf("; %d ledgers, and a fourth silo in seeds", o.ledgers)
	}
	if o.zoned() {
		r.Environment += "; four silos in three zones in seeds"
	}
	if o.paced {
		r.Environment += fmt.Sprintf("; paced, %d seeds at once", min(o.together, o.seeds))
	}
	if o.placed {
		r.Environment += "; grains placed with their ledgers in all seeds"
	}
	if o.tunings != "" {
		r.Environment += "; tunings: " + o.tunings
	}
	if o.mutate != "" {
		r.Environment += "; WITHOUT A SAFETY CHECK: " + o.mutate
	}

	return r
}

// sumSeeds holds what all seeds have shown against what is required.
func sumSeeds(r *report.Report, o *options, results []*result) {
	r.Sections = append(r.Sections, seedsOf(o, results))
	sumViolations(r, results)
	sumOperations(r, o, results)
	sumSpans(r, o, results)
	sumShapes(r, o, results)
	sumEarly(r, o, results)
	sumFaults(r, o, results)
	sumGoodput(r, results)
	sumTakeover(r, o, results)

	if o.paced {
		sumPaced(r, o, results)
	} else if o.whole() {
		requireRecovery(r, "stalled disk, among other faults", afterStall, results...)
		requireRecovery(r, "lost zone, among other faults", afterZone, results...)
	}
}

// share is what is required of a seed, where so much is of a minute.
func (o *options) share(perMinute float64) float64 {
	return math.Floor(perMinute * o.duration.Minutes())
}

// requireOfEach requires a count of every seed.
func requireOfEach(r *report.Report, what string, results []*result, need float64, of func(*result) int) {
	least := 0
	for i, res := range results {
		if n := of(res); i == 0 || n < least {
			least = n
		}
	}

	r.Require(what+", the least of a seed", float64(least), fmt.Sprintf(">= %.0f", need), len(results) > 0 && float64(least) >= need)
}

// shownViolations is how many of a seed are printed; the rest is in its files.
const shownViolations = 8

// seedsOf lists what each seed has shown.
func seedsOf(o *options, results []*result) *report.Section {
	s := &report.Section{
		Title: "seeds: what was made, answered and found",
		Columns: report.Row{
			"seed", "operations", "ok", "refused", "unknown", "faults", "transactions",
			"quiet/s", "goodput", "takeover 99 %", "slowest", "stalled", "violations",
		},
	}

	s.Notes = append(s.Notes,
		"Goodput is that of the worst 5 s away from faults, beside the quiet one; stalled is how long the machine did not let the clients' process run.")
	for _, res := range results {
		faults := 0
		for _, n := range res.Faults {
			faults += n
		}

		took := slices.Concat(res.Takeover["silo"], res.Takeover["leader"])
		s.Rows = append(s.Rows, report.Row{
			res.Seed, res.Operations, res.Checked, res.Outcomes[refused], res.Outcomes[unknown], faults, res.Walked,
			report.Number(res.Goodput.Quiet), report.Number(res.Goodput.Worst), stats.NearestRank(took, takeoverShare).Round(time.Millisecond),
			res.Slowest.Round(time.Millisecond), res.Stalled.Round(time.Millisecond), len(res.Violations),
		})

		for _, m := range res.Missed {
			s.Notes = append(s.Notes, fmt.Sprintf("seed %d: a fault could not be made: %s", res.Seed, m))
		}

		for i, v := range res.Violations {
			if i == shownViolations {
				s.Notes = append(s.Notes, fmt.Sprintf("seed %d: and %d more", res.Seed, len(res.Violations)-i))
				break
			}
			s.Notes = append(s.Notes, fmt.Sprintf("seed %d: VIOLATION: %s:\n    %s", res.Seed, v.Check, v.Detail))
		}

		if len(res.Violations) > 0 || res.Dir != "" {
			s.Notes = append(s.Notes, fmt.Sprintf("seed %d: histories, journals and logs are in %s; once more: %s", res.Seed, res.Dir, again(o, res.Seed)))
		}
	}

	return s
}

// again is the command that runs a seed again.
func again(o *options, seed uint64) string {
	parts := []string{
		"go run -tags faults ./integration/search/chaos", "--only", random, "--seed", strconv.FormatUint(seed, 10), "--duration", o.duration.String(),
	}
	if o.mutate != "" {
		parts = append(parts, "--mutate", o.mutate)
	}
	if o.paced {
		parts = append(parts, "--paced")
	}
	if o.follow {
		parts = append(parts, "--follow")
	}
	if o.placed {
		parts = append(parts, "--placed")
	}

	return strings.Join(parts, " ") + ledgersFlag(o.ledgers) + tuningsFlag(o.tunings)
}

func sumViolations(r *report.Report, results []*result) {
	for _, c := range checks {
		n := 0
		for _, res := range results {
			for _, v := range res.Violations {
				if v.Check == c {
					n++
				}
			}
		}

		r.Require("violations: "+string(c), float64(n), "0", n == 0 && len(results) > 0)
	}
}

func sumOperations(r *report.Report, o *options, results []*result) {
	requireOfEach(r, "successful checked operations", results, o.share(checkedPerMinute), func(res *result) int { return res.Checked })
	all := 0
	for _, res := range results {
		all += res.Checked
	}

	r.Figure("successful checked operations", float64(all))
	sumTransactions(r, o, results)
}

// sumTransactions counts those over lists, and what became of silos whose files were changed.
func sumTransactions(r *report.Report, o *options, results []*result) {
	walked, restores := 0, 0
	var flips []*flip
	for _, res := range results {
		walked += res.Walked
		restores += len(res.Restores)
		flips = append(flips, res.Flips...)
	}

	need := math.Floor(walkedPerMinute * o.duration.Minutes() * float64(max(1, o.seeds)))
	r.Require("transactions over lists that were checked", float64(walked), fmt.Sprintf(">= %.0f", need), len(results) > 0 && float64(walked) >= need)
	r.Figure("starts with an older copy of a directory that were refused", float64(restores))
	r.Figure("silos that refused to serve because a byte was changed, and were replaced", float64(refusals(flips)))
}

// whole: a seed is long enough for every kind of fault.
func (o *options) whole() bool { return o.duration >= wholeRun }

// zoned: the silos of a seed have zones, and one is lost.
func (o *options) zoned() bool { return o.whole() && !o.paced }

// sumFaults wants every kind of fault once for each seed, and in each a pause in the middle of a turn that is
// longer than a lease.
func sumFaults(r *report.Report, o *options, results []*result) {
	paused := 0
	for _, k := range kinds {
		if none := slices.IndexFunc(results, func(res *result) bool { return k == powerCut && res.NoPower != "" }); none >= 0 {
			r.Figure("faults: "+string(k)+", skipped: "+results[none].NoPower, 0)
			continue
		}

		n := 0
		for _, res := range results {
			n += res.Faults[k]
			if k == pausedTurn && res.Faults[k] > 0 {
				paused++
			}
		}

		if !o.whole() || o.paced && k.ofWholeRuns() {
			r.Figure("faults: "+string(k), float64(n))
			continue
		}

		r.Require("faults: "+string(k), float64(n), fmt.Sprintf(">= %d", max(1, len(results))), n >= max(1, len(results)))
	}

	r.Require("seeds with a pause in the middle of a turn for longer than a lease",
		float64(paused), fmt.Sprintf(">= %d", max(1, len(results))), paused >= max(1, len(results)))
}

func sumGoodput(r *report.Report, results []*result) {
	worst := math.Inf(1)
	windows := 0
	all := len(results) > 0
	for _, res := range results {
		all = all && res.Goodput.Windows > 0
		windows += res.Goodput.Windows
		if res.Goodput.Windows > 0 {
			worst = min(worst, res.Goodput.Worst)
		}
	}

	r.Require("goodput of the worst 5 s, beside the quiet one", worst, fmt.Sprintf(">= %v", leastGoodput), all && worst >= leastGoodput)
	r.Figure("windows of goodput", float64(windows))
}

func sumTakeover(r *report.Report, o *options, results []*result) {
	for _, who := range []string{"silo", "leader"} {
		var took []time.Duration
		for _, res := range results {
			took = append(took, res.Takeover[who]...)
		}

		if o.whole() || len(took) > 0 {
			requireTakeover(r, "killed "+who+", among other faults", took)
		}
	}
}
