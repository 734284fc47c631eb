package actor

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"regexp"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHugePagesAreAskedForOnlyWhereThatIsRequiredAndAllowed(t *testing.T) {
	t.Parallel()
	require.True(t, mayAskForHugePages([]byte("always [madvise] never\n"), "madvdontneed=1"))
	require.False(t, mayAskForHugePages([]byte("always [madvise] never\n"), "madvdontneed=1,disablethp=1"))
	for _, mode := range []string{"[always] madvise never\n", "always madvise [never]\n", ""} {
		require.False(t, mayAskForHugePages([]byte(mode), ""), mode)
	}
}

func TestASilosHeapGetsHugePages(t *testing.T) {
	t.Setenv("GOGC", "")
	mode, _ := os.ReadFile(hugeModeFile)
	if raceDetector || debug.SetMemoryLimit(-1) != math.MaxInt64 || !mayAskForHugePages(mode, os.Getenv("GODEBUG")) {
		t.Skip("huge pages are not given on request here")
	}
	start(t, Config{Addr: "127.0.0.1:0", Silo: true})
	mappings, err := os.ReadFile("/proc/self/smaps")
	require.NoError(t, err)
	require.True(t, regexp.MustCompile(`VmFlags:.* hg\b`).Match(mappings), "no mapping has the advice; see proc_pid_smaps(5)")
}

func TestAskingForHugePagesTakesNoMemory(t *testing.T) { // not in parallel: other tests take some
	if raceDetector {
		t.Skip("the race detector takes memory of its own")
	}
	resident := func() int {
		b, err := os.ReadFile("/proc/self/statm")
		require.NoError(t, err)
		var all, pages int
		_, err = fmt.Sscan(string(b), &all, &pages)
		require.NoError(t, err)
		return pages * os.Getpagesize()
	}
	debug.FreeOSMemory()
	runtime.KeepAlive(bytes.Repeat([]byte{1}, hugeBytes/4)) // a program has loaded something, and dropped it
	runtime.GC()
	before := resident()
	adviseHeap()
	require.Less(t, resident()-before, hugeBytes/4)
}
