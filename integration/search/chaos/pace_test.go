package main

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/search/chaos/internal/lists"
)

// Even if nothing commits while a fault lasts, nor for a second after it.
func TestThePaceMakesUpForFaults(t *testing.T) {
	t.Parallel()
	p := newPace(pacedRun)
	for seed := range uint64(50) {
		faults := brisk.plan(seed, pacedRun, silos+1)
		committed := 0.0
		for at := time.Duration(0); at < pacedRun; at += dealEvery {
			if !slices.ContainsFunc(faults, func(f fault) bool { return f.At <= at && at < f.At+f.occupies()+time.Second }) {
				committed += p.rate(at, int64(committed)) * dealEvery.Seconds()
			}
		}

		require.InDelta(t, 1.14*pacedTxns, committed, 0.09*pacedTxns, "seed %d", seed)
	}
}

func TestThePacedBar(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		seeds, transactions, violations int
		lasts                           time.Duration
		ok                              []bool
	}{
		{20, 50_000, 0, pacedRun, []bool{true, true, true}},
		{20, 50_000, 1, pacedRun, []bool{false, true, true}},
		{20, 49_999, 0, pacedRun, []bool{true, false, true}},
		{19, 50_000, 0, pacedRun, []bool{true, true, false}},
		{20, 50_000, 0, wholeRun, []bool{true, true, false}},
	} {
		results := slices.Repeat([]*result{{InTime: 60_000}}, c.seeds)
		results[3] = &result{InTime: c.transactions, Violations: make([]violation, c.violations)}
		r := &report.Report{}
		sumPaced(r, &options{duration: c.lasts}, results)

		for i, b := range r.Bars[len(r.Bars)-3:] {
			require.Equal(t, c.ok[i], b.OK, "%+v: %s", c, b.Bar)
		}
	}
}

func TestRushesPassThroughTheHottestList(t *testing.T) {
	t.Parallel()

	w := &walks{ledgers: 6}
	r := rand.New(rand.NewPCG(1, 2))
	drawn := map[shape]int{}
	spans := map[int]int{}
	for range 1000 {
		hot := w.key(hottest, 0)
		did := ""
		o := w.drawRush(r)
		for _, s := range o.Steps {
			if s.Key == hot {
				did += string("rw"[s.Append])
			}
		}

		require.LessOrEqual(t, len(o.Steps), mostSteps)
		require.Equal(t, o.Shape == shapes[4].name, o.declines())

		switch o.Shape {
		case shapes[0].name:
			require.Equal(t, "w", did)
		case shapes[1].name:
			require.Equal(t, "rw", did)
		case shapes[2].name:
			require.True(t, strings.HasPrefix(did, "ww"), did)
		case shapes[3].name:
			require.Empty(t, strings.Trim(did, "r"))
		default:
			require.True(t, strings.HasSuffix(did, "w"), did)
		}

		drawn[o.Shape]++
		if slices.ContainsFunc(o.Steps, func(s lists.Step) bool { return s.Key != hot }) {
			spans[min(w.span(o), 2)]++
		}
	}

	require.Len(t, drawn, len(shapes))
	require.Greater(t, min(spans[1], spans[2]), 200, "within its ledger, and beyond")
}
