package actor

import (
	"os"
	"regexp"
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
	if raceDetector || !mayAskForHugePages(mode, os.Getenv("GODEBUG")) {
		t.Skip("huge pages are not given on request here")
	}
	start(t, Config{Addr: "127.0.0.1:0", Silo: true})
	mappings, err := os.ReadFile("/proc/self/smaps")
	require.NoError(t, err)
	require.True(t, regexp.MustCompile(`VmFlags:.* hg\b`).Match(mappings), "no mapping has the advice; see proc_pid_smaps(5)")
}
