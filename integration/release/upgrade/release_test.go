package upgrade

import (
	"errors"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
)

// theatreCommand, as the first argument, makes this test the command of package theatre.
const theatreCommand = "theatre"

// oneUpgrade lets upgrades take turns, because the builds and the clients of each use all processors.
var oneUpgrade sync.Mutex

// turn skips a test that may not build releases, and else waits until it has the processors.
func turn(t *testing.T) {
	if !releases.Wanted() {
		t.Skip(releases.NotWanted)
	}

	t.Parallel()

	oneUpgrade.Lock()
	t.Cleanup(oneUpgrade.Unlock)
}

// commandOf returns the theatre command of a release.
func commandOf(t *testing.T, commit string) []string {
	exe, err := releases.Build(t.Context(), commit)
	if errors.Is(err, releases.ErrNoHistory) && os.Getenv("CI") == "" {
		t.Skip(err)
	}

	require.NoError(t, err)

	// A release cannot be fixed, so the race detector reports only on this build.
	return []string{"env", "GORACE=report_bugs=0 atexit_sleep_ms=0", exe}
}

// thisBuild returns the theatre command of this build, with the code that the first release has generated.
func thisBuild(t *testing.T) []string {
	exe, err := os.Executable()
	require.NoError(t, err)
	return []string{exe, theatreCommand}
}

// Silos of the last release are replaced by this build while an old and a new client call. One goes back in between: until all
// are new, nothing is written that the release does not know. Then a silo of this build opens what this build has written since
// all know its format. The application's code is regenerated too.
func TestUpgradeFromTheLastRelease(t *testing.T) {
	turn(t)
	release := commandOf(t, releases.Release)
	newCode, err := releases.Regenerated(t.Context(), t.TempDir())
	require.NoError(t, err)
	began := time.Now()

	require.NoError(t, RunRelease(t.Context(), ReleasePlan{
		Release: release, This: []string{newCode}, OldCode: thisBuild(t), OlderFormat: releases.Format < view.Format,
		Steps:   []Step{{Silo: 0}, {Silo: 0, Back: true}, {Silo: 1, OldCode: true}, {Silo: 2}, {Silo: 0}, {Silo: 1}},
		Between: 100,
	}, t.Output()))

	t.Log("the upgrade took", time.Since(began))
}

func TestOnlyCallsThatAReleaseCutsOffAreExcused(t *testing.T) {
	t.Parallel()

	const (
		lost      = "theatre: old1-0, round 2, after 2s: filling: silo 127.0.0.1:7000: the peer is gone\n"
		miscounts = "old1-0, round 10, after 1ms: a purse: 1 coins after 2 were put in\n"
		load      = "theatre.(*Load).call()"
		client    = "cluster.(*Client).Close()"
	)

	race := func(write, read string) string {
		return "WARNING: DATA RACE\nWrite at 0x28 by goroutine 26:\n  " + write +
			"\n      a.go:77\n\nPrevious read at 0x28 by goroutine 29:\n  " + read + "\n      a.go:79\n\n"
	}

	for log, excused := range map[string]bool{
		lost:                                     true,
		lost + miscounts:                         true,
		miscounts:                                false,
		"panic: oh":                              false,
		strings.Replace(lost, "7000", "7010", 1): false,
		lost + strings.Replace(miscounts, "old1-0", "old1-1", 1):        false,
		lost + "old1-0, round 3, after 20s: a payment: not executed \n": false,
		lost + "panic: oh":                           false,
		race(load, load) + lost:                      true,
		race(load, client) + lost:                    false,
		race(client, load) + race(load, load) + lost: false,
	} {
		require.Equal(t, excused, onlyCutOff(log, "127.0.0.1:7000"), log)
	}
}
