package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// leastTuned is how many transactions a seed must commit with --tunings: the checkers need a history.
const leastTuned = 200

// choiceOf is what tuning.Set takes for --tunings and a seed.
func choiceOf(tunings string, seed uint64) string {
	words := strings.Fields(tunings)
	if i := slices.Index(words, "random"); i >= 0 {
		words[i] = fmt.Sprint("random=", seed)
	}
	return strings.Join(words, " ")
}

// tune gives the clients in this process the tunings of the run. Runs at once share those of the last.
func (r *run) tune() error {
	if r.tunings == "" {
		return nil
	}

	err := tuning.Set(r.tunings)
	r.say("%s: tunings %s: %+v", r.name, r.tunings, *tuning.Get())
	return err
}

// onlyCheckers turns the bars that are not about violations into figures. Other tunings may be as slow as they like.
func onlyCheckers(r *report.Report) {
	for i, b := range r.Bars {
		if !strings.Contains(b.Bar, "violations") {
			r.Bars[i].Required = report.None
			r.Bars[i].OK = true
		}
	}
}

func tuningsFlag(tunings string) string {
	if tunings == "" {
		return ""
	}
	return fmt.Sprintf(" --tunings %q", tunings)
}
