package sim

import (
	"fmt"
	"os"
	"strconv"
	"testing"
)

// Run calls f with a simulation for each of the given number of seeds, 1, 2, …, in parallel subtests
// named after the seed. A subtest that fails or panics logs its seed and the last events.
//
// Environment variables override the seeds: SIM_SEEDS=n tries n seeds, SIM_SEED=n that seed alone.
func Run[M any](t *testing.T, seeds int, cfg Config[M], f func(t *testing.T, s *Sim[M])) {
	t.Helper()
	for _, seed := range Seeds(t, seeds) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()

			s := New(seed, cfg)
			finished := false
			defer func() { // a panic or a FailNow passes through here, too
				if t.Failed() || !finished && !t.Skipped() {
					t.Logf("again with: SIM_SEED=%d go test -run '^%s$'\n%s", seed, parentTestName(t.Name()), s.Trace())
				}
			}()

			f(t, s)
			finished = true
		})
	}
}

// Seeds returns the seeds that Run tries: 1 to n, unless SIM_SEED or SIM_SEEDS is set.
func Seeds(t *testing.T, n int) (seeds []uint64) {
	t.Helper()

	if seed, ok := envNumber(t, "SIM_SEED"); ok {
		return []uint64{seed}
	}

	if count, ok := envNumber(t, "SIM_SEEDS"); ok {
		n = int(count)
	}

	for i := range n {
		seeds = append(seeds, uint64(i)+1)
	}

	return seeds
}

// parentTestName returns the name of the test that called Run, without the seed.
func parentTestName(name string) string {
	for i := len(name) - 1; i > 0; i-- {
		if name[i] == '/' {
			return name[:i]
		}
	}

	return name
}

func envNumber(t *testing.T, name string) (uint64, bool) {
	text := os.Getenv(name)
	if text == "" {
		return 0, false
	}

	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		t.Fatalf("%s=%q is not a number: %v", name, text, err)
	}

	return n, true
}
