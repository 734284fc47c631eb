package main

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

func main() { report.Program{command}.Main() }

var command = report.Benchmark{
	Name: "bench/flow", Results: "flow.json",
	About: "Measures operators beside a bare map and a recomputation from scratch; some minutes.",
	Parts: func(r *report.Run) []report.Part {
		return []report.Part{{Measure: func(ctx context.Context) error { return measure(ctx, r, report.Plan(r, fullPlan, shortPlan)) }}}
	},
}

// plan is how much is measured.
type plan struct {
	sizes   []int // ascending; the bars are of the last, and compare it with the first
	rounds  int
	changes int // of a turn
}

var (
	fullPlan  = plan{[]int{1e3, 1e4, 1e5, 1e6}, 7, 2e4}
	shortPlan = plan{[]int{1e3, 1e4}, 5, 2e3}
)

// measure measures the chain and each operator.
func measure(ctx context.Context, r *report.Run, p plan) error {
	found := map[string][]*result{} // by name, then by size
	for _, make := range subjects {
		s := section(make(p.sizes[0]).name)
		r.Sections = append(r.Sections, s)

		for _, n := range p.sizes {
			subject := make(n)
			r.Say("%s, %d elements", subject.name, n)
			res, err := subject.measure(ctx, p)
			if err != nil {
				return fmt.Errorf("%s, %d elements: %w", subject.name, n, err)
			}

			s.Rows = append(s.Rows, res.row(n))
			found[subject.name] = append(found[subject.name], res)
		}
	}

	least, most := p.sizes[0], p.sizes[len(p.sizes)-1]
	ends := func(name string) (small, large *result) { return found[name][0], found[name][len(p.sizes)-1] }
	small, large := ends(chainName)
	r.Beside(report.Inserts(2), fmt.Sprintf("%s, %d elements: a change", chainName, most), large.change.Median(report.Time), 1.3)
	r.Require(fmt.Sprintf("%s: counted work of a change, %d elements / %d", chainName, most, least), large.steps/small.steps, "= 1", large.steps == small.steps)
	r.AtMost(fmt.Sprintf("%s: time of a change / of an insert into a bare map, %d elements / %d", chainName, most, least), large.ratio()/small.ratio(), 2)

	for _, name := range []string{joinName, productName} {
		small, large := ends(name)
		r.Require(fmt.Sprintf("%s: counted work of a change, %d elements / %d", name, most, least), large.steps/small.steps, "= 1", large.steps == small.steps)
		r.AtMost(fmt.Sprintf("%s: counted work for each element that comes in or goes out, %d elements", name, most), large.stepsPerElement, 2)
	}

	return nil
}
