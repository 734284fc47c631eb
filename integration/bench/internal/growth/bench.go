package growth

import (
	"context"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// Benchmark is bench growth.
var Benchmark = report.Benchmark{
	Name: "bench growth", Results: "growth.json",
	About: "Measures what operations cost with 10⁴, 10⁵ and 10⁶ keys; some ten minutes, 8 GB.",
	Parts: func(r *report.Run) []report.Part {
		return []report.Part{{Measure: func(ctx context.Context) error { return report.Plan(r, fullPlan, shortPlan).measure(ctx, r) }}}
	},
}

// plan is how much is measured.
type plan struct {
	sizes     []int         // ascending, each ten times the one before
	idle      time.Duration // for which silos have nothing to do in each round; they compare every ten seconds
	load      time.Duration // for which states change
	changes   int           // of each key that the process follows
	questions int           // for elements of a set, in each turn
	writes    int           // at least in each round, while a silo joins
	rounds    int           // of which the median is taken
}

var (
	fullPlan  = plan{[]int{1e4, 1e5, 1e6}, 11 * time.Second, 20 * time.Second, 30, 30_000, 140, 3}
	shortPlan = plan{[]int{1e3, 1e4}, time.Second, time.Second, 5, 500, 1, 1}
)

// kind is how a figure may depend on the size.
type kind int

const (
	grows    kind = iota // in proportion
	flat                 // not at all
	settling             // not at all, but the largest size still has work left from its writes, and so has only a goal
	share                // a percentage, at most mostShare
	bounded              // a wait in ms, at most mostWait times a million inserts into a map
)

// figure is one thing that is measured at each size.
type figure struct {
	name   string
	kind   kind
	values []float64
}

// The bars: what ten times as much may cost, what may change where nothing should, the largest share, and the longest wait.
const (
	mostGrowth = 13
	mostNoise  = 2
	mostShare  = 20
	mostWait   = 8.7
)

// note takes a figure down.
type note func(name string, k kind, value float64)

// inTurns measures one part at all sizes, round by round, because the speed of a shared machine changes within minutes. A figure
// is the median of the rounds, and a longest wait their maximum.
func (p plan) inTurns(rounds int, stderr io.Writer, part func(n int, take note) error) (all []*figure, err error) {
	taken := map[[2]int][]float64{} // by figure and size
	for range rounds {
		for size, n := range p.sizes {
			i := 0
			err := part(n, func(name string, k kind, value float64) {
				fmt.Fprintf(stderr, "%d: %s: %.3g\n", n, name, value)
				if i == len(all) {
					all = append(all, &figure{name, k, make([]float64, len(p.sizes))})
				}

				at := [2]int{i, size}
				taken[at] = append(taken[at], value)
				all[i].values[size] = stats.Median(taken[at])

				if k == bounded {
					all[i].values[size] = slices.Max(taken[at])
				}

				i++
			})
			if err != nil {
				return nil, fmt.Errorf("with %d: %w", n, err)
			}

			debug.FreeOSMemory()
		}
	}

	return all, nil
}

func (p plan) measure(ctx context.Context, r *report.Run) error {
	var all []*figure
	for _, part := range []struct {
		rounds int
		run    func(context.Context, int, string, note) error
	}{{p.rounds, p.variables}, {p.rounds, p.set}, {1, p.states}} {
		some, err := p.inTurns(max(part.rounds, 1), r.Progress, func(n int, take note) error { return part.run(ctx, n, r.Results, take) })
		if err != nil {
			return err
		}
		all = append(all, some...)
	}

	s := &report.Section{Title: "with so many keys, elements or states", Columns: report.Row{"measured"}}
	for _, n := range p.sizes {
		s.Columns = append(s.Columns, n)
	}

	for _, f := range all {
		row := report.Row{f.name}
		for _, v := range f.values {
			row = append(row, fmt.Sprintf("%.3g", v))
		}

		s.Rows = append(s.Rows, row)
		f.require(r)
	}

	r.Sections = append(r.Sections, s)
	return nil
}

// require adds the figure's bar.
func (f *figure) require(r *report.Run) {
	switch f.kind {
	case grows:
		most := 0.0
		for i, v := range f.values[1:] {
			most = max(most, v/f.values[i])
		}
		r.AtMost(f.name+": ten times as much costs, times", most, mostGrowth)
	case flat:
		r.AtMost(f.name+": the most / with the fewest", slices.Max(f.values)/f.values[0], mostNoise)
	case settling:
		smaller := f.values[:len(f.values)-1]
		r.AtMost(f.name+": the most below the largest size / with the fewest", slices.Max(smaller)/f.values[0], mostNoise)
		r.Figure(f.name+": the most / with the fewest (goal: 2)", slices.Max(f.values)/f.values[0])
	case share:
		r.AtMost(f.name+": the most", slices.Max(f.values), mostShare)
	case bounded:
		r.Beside(report.Inserts(6), strings.TrimSuffix(f.name, ", ms"), slices.Max(f.values)*1e6, mostWait)
	}
}
