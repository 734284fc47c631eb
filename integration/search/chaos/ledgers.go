package main

import (
	"fmt"
	"math/rand/v2"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/search/chaos/internal/lists"
)

// This file draws transactions that span a chosen number of ledgers, for --ledgers and --paced. It also requires that each
// seed has committed some of each span.

// mostLedgers is over how many ledgers a transaction reads and appends.
const mostLedgers = mostSteps - 1

func (w *walks) ledgerOf(key lists.Key) int {
	return view.Ledgers{Count: w.ledgers}.Of(wire.NewID("lists.List", string(key)))
}

// drawAcross makes up a transaction whose lists are all in one ledger, or all in different ones. It takes the first
// places that fit. It reads the first list, reads each other one or appends to it, and appends to the first then. One in
// four only reads.
func (w *walks) drawAcross(r *rand.Rand, places []int, span int) *operation {
	o := &operation{Kind: walk, Own: r.IntN(2) == 0}
	changes := r.IntN(4) > 0
	used := map[int]bool{}
	for i, at := range places {
		step := lists.Step{Key: w.key(at, 0)}
		ledger := w.ledgerOf(step.Key)
		fits := !used[ledger] && len(used) < span
		if span == 1 && i > 0 {
			fits = used[ledger] && len(o.Steps) < mostLedgers
		}

		if !fits {
			continue
		}

		if i > 0 && changes && r.IntN(2) == 0 {
			w.appended[at].Add(1)
			step.Append = 1
		}

		o.Steps = append(o.Steps, step)
		used[ledger] = true
	}

	if changes {
		w.appended[places[0]].Add(1)
		o.Steps = append(o.Steps, lists.Step{Key: o.Steps[0].Key, Append: 1})
	}

	o.Key = string(o.Steps[0].Key)
	return o
}

// span counts the ledgers of a transaction's lists. One that changes a set has ledger 0 too.
func (w *walks) span(o *operation) int {
	used := map[int]bool{}
	for _, s := range o.Steps {
		used[w.ledgerOf(s.Key)] = true
	}

	if o.Kind == mark {
		used[0] = true
	}

	return len(used)
}

// sumSpans requires that each seed has committed transactions over each number of ledgers.
func sumSpans(r *report.Report, o *options, results []*result) {
	for span := 1; span <= min(o.ledgers, mostLedgers); span++ {
		requireOfEach(r, fmt.Sprintf("committed transactions over %d of the ledgers", span), results, o.share(shapesPerMinute),
			func(res *result) int { return res.Spans[span] })
	}
}

// ledgersFlag is what a command needs to run with as many ledgers again.
func ledgersFlag(ledgers int) string {
	if ledgers == 0 {
		return ""
	}
	return fmt.Sprint(" --ledgers ", ledgers)
}
