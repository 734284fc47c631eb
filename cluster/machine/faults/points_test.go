package faults_test

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

//go:noinline
func reachPoints() {
	faults.Probe("test/only-counts")
	faults.Pause("test/may-delay")
}

// make test runs this with the tag and without it.
func TestOnlyABuildWithTheTagContainsPoints(t *testing.T) {
	reachPoints()

	path, err := os.Executable()
	require.NoError(t, err)
	program, err := os.ReadFile(path)
	require.NoError(t, err)

	// The bars keep the test itself from bringing the names into the program.
	for _, name := range []string{"test/|only-counts", "test/|may-delay", "machine/faults.|notifyPoint"} {
		require.Equal(t, faults.Compiled, bytes.Contains(program, []byte(strings.ReplaceAll(name, "|", ""))), name)
	}
}

func TestAWatcherIsToldOfPoints(t *testing.T) {
	faults.Need(t)

	var reached []string
	faults.WatchPoints(func(name string, mayDelay bool) {
		reached = append(reached, strings.ToUpper(fmt.Sprint(name, " ", mayDelay)))
	})
	reachPoints()
	faults.WatchPoints(nil)
	reachPoints()

	require.Equal(t, []string{"TEST/ONLY-COUNTS FALSE", "TEST/MAY-DELAY TRUE"}, reached)
}

func TestPointsDoNotAllocate(t *testing.T) {
	require.Zero(t, testing.AllocsPerRun(100, reachPoints))
}
