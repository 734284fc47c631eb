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

func TestUpgradeFromTheLastRelease(t *testing.T) { upgradeFrom(t, releases.Release) }

func TestUpgradeFromEarlierReleases(t *testing.T) {
	t.Parallel()
	for commit := range releases.Releases {
		if commit != releases.Release {
			t.Run(commit, func(t *testing.T) { upgradeFrom(t, commit) })
		}
	}
}

// Silos of a release are replaced by this build while an old and a new client call. One goes back in between:
// until all are new, nothing is written that the release does not know. Then a silo of this build opens what this build
// has written since all know its format. After the last release, the application's code is generated anew too.
func upgradeFrom(t *testing.T, commit string) {
	t.Parallel()
	oneUpgrade.Lock()
	defer oneUpgrade.Unlock()
	release, err := releases.Build(t.Context(), commit)
	if errors.Is(err, releases.ErrNoHistory) && os.Getenv("CI") == "" {
		t.Skip(err)
	}
	require.NoError(t, err)
	// A release cannot be mended, so the race detector reports only on this build.
	unreported := []string{"env", "GORACE=report_bugs=0 atexit_sleep_ms=0", release}
	this, err := os.Executable()
	require.NoError(t, err)
	oldCode := []string{this, theatreCommand}
	newCode := oldCode
	if commit == releases.Release {
		exe, err := releases.Regenerated(t.Context(), t.TempDir())
		require.NoError(t, err)
		newCode = []string{exe}
	}
	began := time.Now()
	require.NoError(t, RunRelease(t.Context(), ReleasePlan{
		Release: unreported, This: newCode, OldCode: oldCode, OlderFormat: releases.Releases[commit] < view.Format,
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
		return "WARNING: DATA RACE\nWrite at 0x28 by goroutine 26:\n  " + write + "\n      a.go:77\n\nPrevious read at 0x28 by goroutine 29:\n  " + read + "\n      a.go:79\n\n"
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
