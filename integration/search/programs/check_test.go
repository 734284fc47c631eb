package programs

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/martinelli-go/martinelli/integration/search/programs/internal/interpreter"
	"github.com/martinelli-go/martinelli/integration/search/programs/internal/model"
	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
)

// finding is a program that has failed.
type finding struct {
	program *program.Program
	// index is the program's position in its batch.
	index int
	// class is the same for similar failures.
	class  string
	report string
}

// setupOf gives the batches four kinds of cluster in turn. With several ledgers, transactions use two-phase commit.
func setupOf(seed uint64) interpreter.Setup {
	setups := []interpreter.Setup{{}, {Ledgers: 3}, {Moves: true}, {FixedPlacement: true}}

	return setups[seed/batchSize%uint64(len(setups))]
}

// check runs programs on one cluster, and returns those that fail, in their order.
func (s *search) check(t *testing.T, batch []*program.Program, counts *statistics) []finding {
	result := s.execute(t, batch)

	var findings []finding
	for i, traces := range result.traces {
		p := batch[i]
		counts.noteProgram(p, traces)

		if *prints {
			for _, trace := range traces {
				fmt.Printf("seed %d, %s:\n%s\n", p.Seed, trace.Placement, p.Annotate(trace, nil))
			}
		}

		violations := model.Check(p, traces)
		if len(violations) > 0 {
			findings = append(findings, finding{program: p, index: i, class: violations[0].Class, report: describe(p, traces, violations)})
		}
	}

	// A program that hangs also keeps the cluster from stopping.
	isExplained := slices.ContainsFunc(findings, func(f finding) bool { return f.class == model.Hang })
	if result.crash != "" && !isExplained {
		findings = append(findings, s.blame(t, batch, result.crash))
	}

	return findings
}

// blame bisects a batch whose process has crashed or hung, to find the first program that causes it.
func (s *search) blame(t *testing.T, batch []*program.Program, crash string) finding {
	first := 0

	for len(batch) > 1 {
		half := len(batch) / 2

		again := s.execute(t, batch[:half]).crash
		if again != "" {
			batch = batch[:half]
			crash = again
		} else {
			batch = batch[half:]
			first += half
		}
	}

	found := finding{program: batch[0], index: first, class: "the process has crashed or hung"}
	if s.execute(t, batch).crash == "" {
		found.class += ", but not with a single program"
	}
	found.report = fmt.Sprintf("%v\n%s\n", batch[0], crash)

	return found
}

// describe prints the run that has the first violation.
func describe(p *program.Program, traces []*program.Trace, violations []model.Violation) string {
	placement := violations[0].Placement
	trace := traces[slices.Index(program.Placements, placement)]

	notes := map[*program.Record][]string{}
	var failing []string
	for _, violation := range violations {
		failing = append(failing, string(violation.Placement))
		if violation.Placement == placement {
			notes[violation.Record] = append(notes[violation.Record], violation.Text)
		}
	}

	var text strings.Builder
	fmt.Fprintf(&text, "It fails %s. This is its run %s:\n\n", strings.Join(slices.Compact(failing), ", and "), placement)
	text.WriteString(p.Annotate(trace, notes))
	for _, note := range notes[nil] {
		fmt.Fprintf(&text, "^^^ %s\n", note)
	}

	return text.String()
}
