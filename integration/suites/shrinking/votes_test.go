package shrinking_test

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/suites/shrinking"
	"github.com/martinelli-go/martinelli/txn"
)

const notices = 30

func (f *fleet) writeAtAll(text string) {
	f.t.Helper()
	ctx := variable.WithLevel(f.t.Context(), variable.All)
	for key := range int64(notices) {
		require.NoError(f.t, shrinking.Notices.At(f.silos[0], key).Set(ctx, text), "key %d", key)
	}
}

func (f *fleet) requireAtAll(want string) {
	f.t.Helper()
	ctx := variable.WithLevel(f.t.Context(), variable.All)
	for key := range int64(notices) {
		text, _, err := shrinking.Notices.At(f.silos[0], key).Value(ctx)
		require.NoError(f.t, err, "key %d", key)
		require.Equal(f.t, want, text, "key %d", key)
	}
}

// voters returns one letter for each silo that votes in the membership log or in ledger 0: its zone, or else v.
func (f *fleet) voters() string {
	f.t.Helper()
	var zones []string
	for _, s := range f.status().Silos {
		switch {
		case s.Log != cluster.LogVoter:
		case s.Zone == "":
			zones = append(zones, "v")
		default:
			zones = append(zones, s.Zone)
		}
	}
	slices.Sort(zones)

	return strings.Join(zones, "")
}

// requireVoters requires that only running silos vote, and that the result of voters is one of want. If the two logs have different
// leaders, each may have taken the vote of the other's leader. The status then shows one more voter than either log has.
func (f *fleet) requireVoters(want []string) {
	f.t.Helper()
	for i, running := range f.silos {
		if running == nil {
			require.NotEqual(f.t, cluster.LogVoter, f.role(i), "silo %d", i)
		}
	}

	voters := f.voters()
	possible := []string{voters}
	if status := f.status(); status.Leader != status.LedgerLeader {
		for i := range voters {
			possible = append(possible, voters[:i]+voters[i+1:])
		}
	}

	isWanted := func(voters string) bool { return slices.Contains(want, voters) }
	require.True(f.t, slices.ContainsFunc(possible, isWanted), "the voters are %s, and should be one of %v", voters, want)
}

func TestTheSmallerClusterBecomesWhole(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		silos  int
		zones  string
		config silo.Config
		steps  [][]int // the silos that stop together
		voters []string
	}{
		"five to four":                {silos: 5, steps: [][]int{{4}}, voters: []string{"vvv"}},
		"six to four at once":         {silos: 6, steps: [][]int{{4, 5}}, voters: []string{"vvv"}},
		"six to three, one at a time": {silos: 6, steps: [][]int{{5}, {4}, {3}}, voters: []string{"vvv"}},
		"eight to three at once":      {silos: 8, steps: [][]int{span(3, 8)}, voters: []string{"vvv"}},
		"three to one at once":        {silos: 3, steps: [][]int{{1, 2}}, voters: []string{"v"}},
		"ledgers with five replicas":  {silos: 5, config: silo.Config{Ledgers: 2, LedgerReplicas: 5}, steps: [][]int{{4}}, voters: []string{"vvv"}},
		"each zone keeps a voter":     {silos: 5, zones: "abcab", steps: [][]int{{4}}, voters: []string{"abc"}},
		"a zone departs":              {silos: 5, zones: "aabbc", steps: [][]int{{4}}, voters: []string{"aab", "abb"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			backup := filepath.Join(t.TempDir(), "backup")
			synctest.Test(t, func(t *testing.T) {
				f := startFleet(t, test.silos, test.zones, test.config)
				f.writeAtAll("before")

				for _, step := range test.steps {
					f.stop(step...)
				}

				f.pass(6 * time.Minute)

				f.requireVoters(test.voters)
				require.Empty(t, f.status().Problems)
				f.requireAtAll("before")
				f.writeAtAll("after")
				_, err := f.operator.Backup(t.Context(), backup, cluster.BackupOptions{})
				require.NoError(t, err)
			})
		})
	}
}

// Five voters with one of them departed and three voters both survive one failure. This also checks the voters of ledger 0.
func TestFourSilosSurviveACrashAndGrowAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := startFleet(t, 5, "", silo.Config{})
		f.stop(4)
		f.pass(6 * time.Minute)

		f.kill(3)
		time.Sleep(15 * time.Second)
		require.NotEmpty(t, f.status().LedgerLeader)
		require.Equal(t, "vvv", f.voters())

		f.start(3, 4)
		time.Sleep(15 * time.Second)
		require.Equal(t, "vvvvv", f.voters())
		require.Empty(t, f.status().Problems)
	})
}

// Four of seven nodes shut down, and take the quorum with them: https://github.com/nats-io/nats-streaming-server/issues/1166.
func TestThreeSilosThatRemainOfSevenSurviveACrash(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := startFleet(t, 7, "", silo.Config{})
		commit := func(text string) error {
			return txn.Atomic(t.Context(), f.silos[6], func(ctx context.Context) error { return shrinking.Notices.At(f.silos[6], 0).Set(ctx, text) })
		}

		f.stop(0, 1, 2, 3)
		require.NoError(t, commit("three silos"))

		f.pass(6 * time.Minute)
		f.kill(4)
		time.Sleep(10 * time.Second)
		require.NoError(t, commit("two silos"))
	})
}

func TestRestartsLoseNoVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := startFleet(t, 5, "", silo.Config{})
		for range 2 { // the two absences do not add up
			f.stop(4)
			f.pass(4 * time.Minute)
			require.Equal(t, "vvvvv", f.voters())
			f.start(4)
		}
	})
}

func TestVotesThatAreStillNeededStay(t *testing.T) {
	t.Parallel()
	t.Run("a crashed silo", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := startFleet(t, 5, "", silo.Config{})
			f.kill(4)
			f.pass(10 * time.Minute)
			require.Equal(t, "vvvvv", f.voters())
		})
	})

	t.Run("the third voter", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := startFleet(t, 3, "", silo.Config{})
			f.stop(2)
			f.pass(10 * time.Minute)

			f.kill(1)
			f.start(2)
			time.Sleep(10 * time.Second)
			require.NotEmpty(t, f.status().LedgerLeader)
		})
	})
}

func TestElectionsDoNotDelayTheRemovalOfASilo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := startFleet(t, 4, "", silo.Config{})
		f.kill(3)
		for range 5 {
			f.pass(11 * time.Minute)
			f.restartLeader()
		}
		require.NotEqual(t, cluster.LogNone, f.role(3), "it was removed before an hour had passed")

		f.pass(8 * time.Minute)
		require.Equal(t, cluster.LogNone, f.role(3))
	})
}

func TestAnOutageDoesNotCountAsAbsence(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := startFleet(t, 5, "", silo.Config{})
		f.kill(4)
		f.pass(40 * time.Minute)
		f.kill(0, 1, 2, 3)
		time.Sleep(24 * time.Hour)

		f.start(0, 1, 2)
		f.pass(15 * time.Minute)
		require.NotEqual(t, cluster.LogNone, f.role(4), "it has been absent for 55 minutes of the cluster's time")

		f.pass(10 * time.Minute)
		require.Equal(t, cluster.LogNone, f.role(4), "the 40 minutes before the outage still count")

		f.start(3)
		time.Sleep(10 * time.Second)
		require.Empty(t, f.status().Problems)
	})
}
