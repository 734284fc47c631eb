// Package programs searches for programs that break the rules of the programming model. README.md explains it.
package programs

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
)

// batchSize is how many programs share a cluster. Batches begin at multiples of it, so a seed always gets the same cluster.
const batchSize = 250

var (
	firstSeed = flag.Uint64("seed", 0, "the first seed")
	seeds     = flag.Uint64("seeds", 4*batchSize, "how many seeds to run; 0 means no limit")
	budget    = flag.Duration("time", 0, "stop after this much CPU time, and ignore the default of -seeds")
	without   = flag.String("without", "", fmt.Sprint("take back one fix, to see how soon the search fails: one of ", faults.Rules))
	omit      = flag.String("omit", "", "operations that programs do not use, separated by commas, such as go,parallel")
	failures  = flag.Int("failures", 1, "stop after this many different kinds of failure")
	shrinks   = flag.Bool("shrink", true, "shrink each failing program")
	prints    = flag.Bool("print", false, "print each program with its results")
)

func TestSearch(t *testing.T) {
	s := &search{first: *firstSeed, seeds: *seeds, budget: *budget, without: faults.Fault(*without), maxFindings: *failures, isVerbose: testing.Verbose()}
	if *budget > 0 && !isSet("seeds") {
		s.seeds = 0
	}
	for name := range strings.SplitSeq(*omit, ",") {
		s.omitted = append(s.omitted, program.Op(name))
	}

	for _, found := range s.run(t) {
		t.Error(s.explain(t, found))
	}

	if s.isVerbose {
		fmt.Print(s.statistics.String())
	}
}

func isSet(name string) (found bool) {
	flag.Visit(func(f *flag.Flag) { found = found || f.Name == name })
	return found
}

func TestTheSearchNoticesEachFixThatIsTakenBack(t *testing.T) {
	faults.Need(t)

	for _, fault := range faults.Rules {
		t.Run(string(fault), func(t *testing.T) {
			s := &search{seeds: 8 * batchSize, without: fault, maxFindings: 1}
			if len(s.run(t)) == 0 {
				t.Errorf("%d programs have passed without the fix", s.seeds)
			}
		})
	}
}

// search runs batches of programs, until it has found enough failures, or has used up its seeds or its budget.
type search struct {
	first, seeds uint64
	budget       time.Duration
	without      faults.Fault
	omitted      []program.Op
	maxFindings  int
	isVerbose    bool

	cpuTime    time.Duration
	statistics statistics
}

// run returns the first failure of each class.
func (s *search) run(t *testing.T) []finding {
	var findings []finding
	seen := map[string]bool{}
	var reported time.Duration

	for next := s.first; s.continuesAt(next) && len(findings) < s.maxFindings; {
		var batch []*program.Program
		for ; s.continuesAt(next) && (len(batch) == 0 || next%batchSize != 0); next++ {
			batch = append(batch, program.Generate(next, s.omitted))
		}

		for _, found := range s.check(t, batch, &s.statistics) {
			s.statistics.noteFailure(found.class)
			if !seen[found.class] && len(findings) < s.maxFindings {
				seen[found.class] = true
				findings = append(findings, found)
			}
		}

		if s.isVerbose && s.cpuTime-reported > 10*time.Second {
			reported = s.cpuTime
			fmt.Printf("seeds %d to %d: %.0f CPU seconds, %d kinds of failure\n", s.first, next-1, s.cpuTime.Seconds(), len(findings))
		}
	}

	if s.isVerbose {
		fmt.Printf("%d programs from seed %d took %.1f CPU seconds\n", s.statistics.programs, s.first, s.cpuTime.Seconds())
	}

	return findings
}

func (s *search) continuesAt(seed uint64) bool {
	return (s.seeds == 0 || seed < s.first+s.seeds) && (s.budget == 0 || s.cpuTime < s.budget)
}

// explain shrinks a failure, and describes it.
func (s *search) explain(t *testing.T, original finding) string {
	smallest := original
	if *shrinks {
		smallest = s.shrink(t, original)
	}

	seed := original.program.Seed

	var text strings.Builder
	fmt.Fprintf(&text, "seed %d: %s\n\n%s\n", seed, original.class, smallest.report)
	fmt.Fprintf(&text, "Repeat it with: %s\n", s.command(seed, 1))
	fmt.Fprintf(&text, "If it fails only beside other programs: %s\n", s.command(seed-seed%batchSize, batchSize))

	return text.String()
}

func (s *search) command(first, seeds uint64) string {
	arguments := fmt.Sprintf("-seed %d -seeds %d", first, seeds)
	if s.without != faults.None {
		arguments += " -without " + string(s.without)
	}
	if *omit != "" {
		arguments += fmt.Sprintf(" -omit '%s'", *omit)
	}

	return fmt.Sprintf("make search-programs ARGS=%q", arguments)
}

// shrink accepts only candidates that fail in the same way, so that it does not drift to another bug.
func (s *search) shrink(t *testing.T, smallest finding) finding {
	program.Shrink(smallest.program, func(candidates []*program.Program) int {
		for _, found := range s.check(t, candidates, &statistics{}) {
			if found.class == smallest.class {
				smallest = found
				return found.index
			}
		}

		return -1
	})

	return smallest
}
