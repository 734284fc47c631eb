package omit

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/martinelli-go/martinelli/cluster/machine/sim"
)

// Check searches a scenario with the seeds 1, 2, …, in parallel subtests. A subtest fails if it finds a
// counterexample, or if Options.Runs does not suffice for Options.Size.
//
// SIM_SEEDS and SIM_SEED choose other seeds, as for sim.Run. OMIT=set runs that set alone, without a search.
func Check[M any](t *testing.T, seeds int, sc Scenario[M], o Options) {
	t.Helper()
	name := t.Name()
	for _, seed := range sim.Seeds(t, seeds) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()

			err := check(t, sc, seed, o)
			if c, ok := errors.AsType[*Counterexample](err); ok {
				t.Fatalf("%v\nlost:\n%s\nagain with: SIM_SEED=%d OMIT='%v' go test -run '^%s$'\n%s", c, strings.Join(c.Lost, "\n"), seed, c.Set, name, c.Trace)
			}
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}

func check[M any](t *testing.T, sc Scenario[M], seed uint64, o Options) error {
	if text, replay := os.LookupEnv("OMIT"); replay {
		set, err := Parse(text)
		if err != nil {
			return fmt.Errorf("OMIT: %w", err)
		}
		return Replay(sc, seed, set)
	}

	if o.Progress == nil {
		o.Progress = func(r Result) { t.Log(r) }
	}

	result, err := Search(sc, seed, o)
	switch {
	case err != nil:
		return err
	case result.Counterexample != nil:
		return result.Counterexample
	case result.Complete < cmp.Or(o.Size, defaultSize):
		return fmt.Errorf("the search is incomplete: %v. Raise Options.Runs, or lower Options.Size", result)
	}

	return nil
}
