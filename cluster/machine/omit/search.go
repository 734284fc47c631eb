package omit

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// The search is breadth-first. It runs the scenario twice without omissions, to check that it is deterministic. Each run that
// passes yields hypotheses with one more omitted message, taken from the lineage of its outcomes (lineage.go). The first run that
// fails is shrunk to a smallest failing subset.

// Options bound a search.
type Options struct {
	// Size is the largest number of messages that one run omits. Default 2.
	Size int
	// Runs ends the search after this many runs. Default 10,000.
	Runs int
	// Wide tries every message that happened before any outcome, and not only the lineages.
	Wide bool
	// Progress, if set, is called when all sets of a size have passed.
	Progress func(Result)
}

const defaultSize, defaultRuns = 2, 10_000

// Result reports the progress of a search.
type Result struct {
	Messages int // the number of messages in the first run that could have been omitted
	Needed   int // how many of those messages the first run's outcomes depended on
	Runs     int
	// Complete is the size up to which all sets that the search considers have passed.
	Complete int
	// Counterexample is nil if no set broke the assertion. Its set is minimal: each proper subset was run, and passes.
	Counterexample *Counterexample
}

func (r Result) String() string {
	text := fmt.Sprintf("%d runs; the outcomes depend on %d of %d messages", r.Runs, r.Needed, r.Messages)
	if r.Counterexample != nil {
		return text + "; " + r.Counterexample.Error()
	}
	return text + fmt.Sprintf("; sets of up to %d pass", r.Complete)
}

// Errors of scenarios that cannot be searched.
var (
	ErrNoLineage = errors.New("no outcome depends on a message that may be omitted: call Run.Reached where a node learns something, and check Run.Lossy")
	ErrUnsteady  = errors.New("two runs of one seed differ: the scenario keeps state between runs, reads a clock, or iterates over a map")
)

// hypothesis is a set of messages whose omission is meant to prevent some outcomes.
type hypothesis struct {
	set     Set
	targets []outcome
}

// level holds the hypotheses of one size, in the order in which they were found.
type level struct {
	all    []*hypothesis
	byName map[string]*hypothesis
}

func (l *level) add(set Set, target outcome) {
	name := set.String()
	h := l.byName[name]
	if h == nil {
		h = &hypothesis{set: set}
		l.all = append(l.all, h)
		l.byName[name] = h
	}

	if !slices.Contains(h.targets, target) {
		h.targets = append(h.targets, target)
	}
}

// Search looks for the smallest set of omissions that breaks a scenario with a seed. The same arguments give the same
// result. Errors: [ErrNoLineage], [ErrUnsteady].
func Search[M any](sc Scenario[M], seed uint64, o Options) (Result, error) {
	if o.Size < 0 || o.Runs < 0 {
		return Result{}, fmt.Errorf("omit: Size is %d and Runs is %d: neither may be negative", o.Size, o.Runs)
	}

	o.Size, o.Runs = cmp.Or(o.Size, defaultSize), cmp.Or(o.Runs, defaultRuns)
	first := sc.play(seed, nil)
	result := Result{Runs: 1}
	if first.err != nil {
		result.Counterexample = first.counterexample()
		return result, nil
	}

	if again := sc.play(seed, nil); again.err != nil || !slices.Equal(first.history.Events, again.history.Events) {
		return result, ErrUnsteady
	}

	next := &level{byName: map[string]*hypothesis{}}
	first.extend(first.order, o.Wide, next)

	for _, omittable := range first.omittable {
		if omittable {
			result.Messages++
		}
	}

	result.Needed = len(next.all)
	if result.Needed == 0 {
		return result, ErrNoLineage
	}

	for size := 1; size <= o.Size; size++ {
		current := next
		next = &level{byName: map[string]*hypothesis{}}
		for _, h := range current.all {
			if result.Runs >= o.Runs {
				return result, nil
			}

			r := sc.play(seed, h.set)
			result.Runs++
			if r.err != nil {
				result.Counterexample = sc.shrink(r, &result.Runs).counterexample()
				return result, nil
			}

			if size < o.Size && len(next.all) <= o.Runs { // further hypotheses would never be run
				r.extend(h.targets, o.Wide, next)
			}
		}

		result.Complete = size
		if o.Progress != nil {
			o.Progress(result)
		}
	}

	return result, nil
}

// extend adds the hypotheses that follow from a run that has passed.
func (r *Run[M]) extend(targets []outcome, wide bool, next *level) {
	if wide {
		for _, m := range r.causalPast() {
			next.add(r.set.with(m), outcome{})
		}
		return
	}

	for _, o := range targets {
		for _, m := range r.lineage(o) {
			next.add(r.set.with(m), o)
		}
	}
}

// shrink returns the run of the smallest subset of the failed run's omissions that also fails.
func (sc Scenario[M]) shrink(failed *Run[M], runs *int) *Run[M] {
	lost := failed.lost()
	for size := 1; size < len(lost); size++ {
		for _, set := range lost.subsets(size) {
			*runs++
			if r := sc.play(failed.Seed(), set); r.err != nil {
				return r
			}
		}
	}

	return failed
}
