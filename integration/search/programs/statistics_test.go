package programs

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
)

// statistics show what a search has covered. Its zero value is ready for use.
type statistics struct {
	programs                  int
	steps, outcomes, failures map[string]int
}

func increment(counts *map[string]int, name string) {
	if *counts == nil {
		*counts = map[string]int{}
	}

	(*counts)[name]++
}

func (s *statistics) noteFailure(class string) { increment(&s.failures, class) }

func (s *statistics) noteProgram(p *program.Program, traces []*program.Trace) {
	s.programs++

	steps := map[int]*program.Step{}
	for step := range p.All() {
		steps[step.ID] = step
	}

	for _, trace := range traces {
		s.noteExecution(steps, trace.Main)
		for _, hook := range trace.OnActivate {
			s.noteExecution(steps, hook)
		}
		for _, hook := range trace.OnDeactivate {
			s.noteExecution(steps, hook)
		}
	}
}

func (s *statistics) noteExecution(steps map[int]*program.Step, execution *program.Execution) {
	for _, record := range execution.Records {
		step := steps[record.Step]
		increment(&s.steps, step.Kind())

		for name := range strings.SplitSeq(record.Outcome.String(), " + ") {
			increment(&s.outcomes, name)
		}
		if record.Interleaved {
			increment(&s.outcomes, "another turn ran during a commit")
		}
		if len(record.Executions) > 1 {
			increment(&s.outcomes, "repeated "+string(step.Op))
		}

		for _, inner := range record.Executions {
			s.noteExecution(steps, inner)
		}
	}
}

func (s *statistics) String() string {
	return table("steps that have run", s.steps) + table("their outcomes", s.outcomes) + table("failing programs", s.failures)
}

func table(title string, counts map[string]int) string {
	if len(counts) == 0 {
		return ""
	}

	text := "\n" + title + "\n"
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		text += fmt.Sprintf("%10d  %s\n", counts[name], name)
	}

	return text
}
