package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/integration/internal/register"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/search/chaos/internal/lists"
)

// This file exercises two optimisations of transactions in seeds. Colliders are callers whose transactions conflict, so that a
// silo switches to serial execution (the lane, in metrics and tunings). Raisers call a tally, to check that a turn with code
// after its transaction does not end when the transaction is submitted. run.disturb starts both.

const (
	// colliders begin at the same moment. Each makes so many transactions, over the hottest list and one of its neighbours.
	colliders, collisions, neighbours = 16, 2, 3
	// raisers call one tally at the same moment.
	raisers = 3
)

// Kinds of their operations.
const (
	collide register.Kind = "collide" // Steps over lists, in a transaction that a list begins without a plan
	raise   register.Kind = "raise"   // of a tally; Seen.Value is its answer
)

// placedIn reports whether a seed keeps lists, accounts and tallies with their ledgers.
func (o *options) placedIn(seed uint64) bool { return o.placed || !o.paced && seed%2 == 0 }

// siloTunings returns the tunings for the silos. With placed grains it lets a silo return to serial execution soon. The other
// callers' transactions switch that off, and it would usually stay off for most of a seed. Only a build with the tag faults can
// change tunings.
func (r *run) siloTunings() string {
	if r.placed && faults.Compiled {
		return "LaneBlocks=64 " + r.tunings
	}
	return r.tunings
}

// collide makes a few transactions between two rushes. Those of a rush wait for other nodes, which would end serial
// execution.
func (c *caller) collide() {
	for c.rest((untilBeat() + beat/2) % beat) {
		for range collisions {
			c.do(c.load.walks.drawCollision(c.random))
		}
	}
}

// drawCollision makes up a transaction that reads the hottest list and another one of its ledger, and appends to each after
// the read. The lists come in either order, so such transactions abort each other. That starts serial execution if the lists
// share a silo.
func (w *walks) drawCollision(r *rand.Rand) *operation {
	ledger := w.ledgerOf(w.key(hottest, 0))
	var near []int
	for at := firstCold; at < allPlaces && len(near) < neighbours; at++ {
		if w.ledgerOf(w.key(at, 0)) == ledger {
			near = append(near, at)
		}
	}

	places := []int{hottest, near[r.IntN(len(near))]}
	if r.IntN(2) == 0 {
		slices.Reverse(places)
	}

	o := &operation{Kind: collide}
	for _, at := range places {
		key := w.key(at, 1)
		o.Steps = append(o.Steps, lists.Step{Key: key}, lists.Step{Key: key, Append: 1})
	}

	o.Key = string(o.Steps[0].Key)
	return o
}

// raise calls the tally with each rush.
func (c *caller) raise() {
	for c.rest(untilBeat()) {
		c.do(&operation{Kind: raise, Key: "tally"})
	}
}

// raiseUntil lets raisers call for a moment and, where a check is off, until that is noticed.
func (r *run) raiseUntil(ctx context.Context) error {
	r.load.addCallers(r.seed, raisers, (*caller).raise)
	defer r.load.end()

	for begin := time.Now(); time.Since(begin) < time.Minute && ctx.Err() == nil; {
		hold(ctx, 2*time.Second)
		if r.mutate == "" || len(earlyTurns(r.history.ended())) > 0 {
			break
		}
	}

	return context.Cause(ctx)
}

// earlyTurns checks that a tally has kept each turn to its end. A tally answers from the memory of one activation, and only after
// a commit. So neither a move, nor a transaction in doubt, nor an old replica can cause a violation.
func earlyTurns(ops []*operation) (bad []violation) {
	for _, o := range ops {
		if o.Kind == raise && o.Outcome == done && o.Seen.Value != 0 && len(bad) < mostAnomalies {
			bad = append(bad, foundAt(o.Return, checkTurns, "%s: %d other turns began before operation %d had ended its own", o.Key, o.Seen.Value, o.ID))
		}
	}

	return bad
}

// reportSerial runs in a silo's process until ctx ends. Each second it prints how many further attempts ran serially. It
// does not wait for the end, because the silo may be killed at any time.
func reportSerial(ctx context.Context, metrics http.Handler, stdout io.Writer) {
	for told := 0.0; backoff.Sleep(ctx, time.Second); {
		page := httptest.NewRecorder()
		metrics.ServeHTTP(page, httptest.NewRequestWithContext(ctx, http.MethodGet, "/metrics", nil))
		_, rest, _ := strings.Cut(page.Body.String(), "\nmartinelli_block_lane_total ")
		var n float64
		if _, err := fmt.Sscan(rest, &n); err != nil {
			continue // the silo joins again
		}

		if n > told {
			fmt.Fprintf(stdout, "%s%.0f\n", saysInLane, n-told)
		}

		told = n
	}
}

// hear adds up what reportSerial says.
func (s *member) hear(line []byte) {
	if text, ok := strings.CutPrefix(string(line), saysInLane); ok {
		n, _ := strconv.ParseInt(text, 10, 64) // 0 misses a bar
		s.inLane.Add(n)
	}
}

// sumEarly requires that the check of turns had something to check, and that seeds with placed grains ran transactions serially.
func sumEarly(r *report.Report, o *options, results []*result) {
	requireOfEach(r, "turns of the tally that were checked", results, o.share(shapesPerMinute), func(res *result) int { return res.Raised })
	placed := slices.DeleteFunc(slices.Clone(results), func(res *result) bool { return !o.placedIn(res.Seed) })
	r.Figure("seeds with grains that are placed with their ledgers", float64(len(placed)))

	if len(placed) > 0 {
		requireOfEach(r, "attempts in the lane, with placed grains", placed, o.share(shapesPerMinute), func(res *result) int { return res.InLane })
	}
}
