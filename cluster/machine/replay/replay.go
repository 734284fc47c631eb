package replay

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"
	_ "unsafe" // for go:linkname
)

// This file runs in the test process. It shares seven variables with the patched runtime: see internal/patch/replay.go.txt.
// With Go's own runtime they are ordinary variables.

//go:linkname begin runtime.replayBegin
var begin func(seed, memoryLimit uint64, outOfMemory string)

// The runtime cannot import syscall. This variable is initialized statically, so it is set before any package starts.
//
//go:linkname getenv runtime.replayGetenv
var getenv = syscall.Getenv

//go:linkname preemptOneIn runtime.replayOneIn
var preemptOneIn uint64

//go:linkname preemptPause runtime.replayPause
var preemptPause time.Duration

//go:linkname steps runtime.replaySteps
var steps uint64

//go:linkname heapLimit runtime.replayMemoryLimit
var heapLimit uint64

//go:linkname heapLimitMessage runtime.replayOutOfMemory
var heapLimitMessage string

// Command switches the collector off from the start, so TestMain and a test's setup need a bound too. Under Go's own runtime, the
// collector is that bound. A process that Command has not started is not affected.
func init() {
	if limit, message := memoryLimit(); Exact() {
		heapLimit = limit
		heapLimitMessage = message
	} else if limit > 0 {
		debug.SetGCPercent(100)
	}
}

// memoryLimit returns the limit of this process in bytes, or zero for none, and the line to print when it is exceeded.
func memoryLimit() (bytes uint64, message string) {
	mib, _ := strconv.ParseUint(os.Getenv(memoryVariable), 10, 64)
	return mib << 20, fmt.Sprintf("%s of %d MiB", OutOfMemory, mib)
}

// longestPauseEver bounds how long a preempted goroutine may still sleep.
var longestPauseEver time.Duration

// Exact reports whether the process has the patched runtime, and was started by [Command].
func Exact() bool { return begin != nil }

// Test seeds the scheduler, maps, math/rand and crypto/rand, and runs f as synctest.Test does. No other test may run
// concurrently, and a later call in the process depends on the earlier ones. Unless the process is [Exact], nothing is seeded.
func Test(t *testing.T, seed uint64, f func(*testing.T)) {
	t.Helper()

	limit, outOfMemory := memoryLimit()
	if !Exact() {
		if limit > 0 {
			go watchMemory(t, limit, outOfMemory)
		}
		synctest.Test(t, f)
		return
	}

	isolateTempDir(t)

	// SetGlobalRandom refuses a parallel test, even if it is the only one. It needs its T only for that check and to undo the seeding.
	cryptotest.SetGlobalRandom(new(testing.T), seed)
	begin(seed, limit, outOfMemory)

	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() {
			Preempt(0, 0)
			time.Sleep(longestPauseEver) // synctest would report a paused goroutine as a leak
		})
		f(t)
	})
}

// Preempt makes the running goroutine yield at one in oneIn [Steps], chosen by the seed. Zero switches that off, which is
// the default. At most one step in 2,000 also pauses its goroutine, for up to longestPause of simulated time.
// Preempt may be called at any time. It does nothing unless the process is [Exact].
func Preempt(oneIn int, longestPause time.Duration) {
	if Exact() {
		preemptOneIn = uint64(max(oneIn, 0))
		preemptPause = longestPause
		longestPauseEver = max(longestPauseEver, longestPause)
	}
}

// Steps counts the allocations of objects, sends, closes and selects in the bubble so far. Two runs that diverge almost
// always differ in it. It is zero unless the process is [Exact].
func Steps() uint64 { return steps }

// tempDirLength is the length to which the path of the temporary directory is padded.
const tempDirLength = 200

// isolateTempDir gives the test an empty temporary directory. In a shared one, two runs of a seed would draw the same
// file names. The path has a fixed length, because the size of a string shifts the addresses of later allocations.
func isolateTempDir(t *testing.T) {
	dir := filepath.Join(os.TempDir(), fmt.Sprintf("martinelli-seed-%010d-%d", os.Getpid(), time.Now().UnixNano()))
	dir += strings.Repeat("_", max(tempDirLength-len(dir), 0))
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })

	for _, name := range []string{"TMPDIR", "TMP", "GOTMPDIR"} {
		before := os.Getenv(name)
		_ = os.Setenv(name, dir) // t.Setenv refuses a parallel test
		t.Cleanup(func() { _ = os.Setenv(name, before) })
	}
}

// watchMemory enforces the memory limit under Go's own runtime, until the test ends.
func watchMemory(t *testing.T, limit uint64, message string) {
	used := []metrics.Sample{{Name: "/memory/classes/total:bytes"}}
	for t.Context().Err() == nil {
		metrics.Read(used)
		if used[0].Value.Uint64() > limit {
			fmt.Fprintln(os.Stderr, message)
			os.Exit(2)
		}

		time.Sleep(50 * time.Millisecond)
	}
}
