// Package seeds provides the seeds of random histories, so that a single number, the seed of package rapid, reproduces a whole
// run. Set it with the flag -rapid.seed, or with RAPID_SEED in the environment. Without it, each run is different.
package seeds

import (
	"flag"
	"iter"
	"math/rand/v2"
	"runtime"
	"strconv"
	"testing"
)

// Of yields n seeds, or a tenth as many under -short and in WebAssembly, which is slow. If t fails, Of logs how to reproduce the
// run.
func Of(t testing.TB, n int) iter.Seq[uint64] {
	t.Helper()
	if testing.Short() || runtime.GOARCH == "wasm" {
		n = max(1, n/10)
	}
	return UpTo(t, n)
}

// UpTo yields n seeds, even under -short. It is for searches that stop at the first suitable seed.
func UpTo(t testing.TB, n int) iter.Seq[uint64] {
	t.Helper()

	base := base()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("run it again with -rapid.seed=%d", base)
		}
	})

	return func(yield func(uint64) bool) {
		r := rand.New(rand.NewPCG(base, 0))
		for range n {
			if !yield(r.Uint64()) {
				return
			}
		}
	}
}

func base() uint64 {
	if f := flag.Lookup("rapid.seed"); f != nil {
		if flagSeed, err := strconv.ParseUint(f.Value.String(), 10, 64); err == nil && flagSeed != 0 {
			return flagSeed
		}
	}

	return rand.Uint64()
}
