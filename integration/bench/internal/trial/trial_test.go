package trial

import (
	"errors"
	"flag"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/martinelli-go/martinelli/crdt/crdttest"
)

var rewrite = flag.Bool("rewrite", false, "write counts.txt anew")

func TestMain(m *testing.M) {
	ServeIfNode()
	os.Exit(m.Run())
}

func TestStandardCounts(t *testing.T) {
	t.Parallel()

	wines, err := LoadWines("../../../../" + WinesDir)
	if *rewrite || !errors.Is(err, fs.ErrNotExist) {
		require.NoError(t, err)
	}

	var got, want []string
	for _, s := range Standard() {
		if s.Scenario == "wine" && wines == nil {
			t.Logf("%s is skipped: %v", s.Name(), err)
			continue
		}

		r, err := Run(t.Context(), s, Options{Wines: wines})
		require.NoError(t, err)
		require.Empty(t, r.Failure, s.Name())

		got = append(got, r.Counts())
		want = append(want, Committed(s))
	}

	if *rewrite {
		require.NoError(t, os.WriteFile("counts.txt", []byte(strings.Join(got, "\n")+"\n"), 0o644))
		return
	}

	require.Equal(t, strings.Join(want, "\n"), strings.Join(got, "\n"),
		"make graphs shows the change. If it is meant, run: go test ./integration/bench/internal/trial -run TestStandardCounts -rewrite")
}

func TestTheSeedDecidesARun(t *testing.T) {
	t.Parallel()

	run := func(seed uint64) Result {
		s := Lasp(12)
		s.Scenario = "set"
		s.Duration = 80
		s.Loss = 10
		s.Seed = seed
		r, err := Run(t.Context(), s, Options{})
		require.NoError(t, err)
		require.Empty(t, r.Failure)
		require.Equal(t, 12*8, r.Changes)
		require.Positive(t, r.Samples[10].Divergence)
		require.Zero(t, r.Samples[len(r.Samples)-1].Divergence)

		r.Took = 0
		return r
	}
	require.Equal(t, run(1), run(1))
	require.NotEqual(t, run(1).Bytes, run(2).Bytes)
}

func TestProcessesConverge(t *testing.T) {
	t.Parallel()

	s := Setting{Scenario: "set", Membership: "hyparview", Sync: "tree", Nodes: 4, Period: 0.05, Interval: 0.05, Duration: 0.4, Processes: true}
	r, err := Run(t.Context(), s, Options{})
	require.NoError(t, err)
	require.Empty(t, r.Failure)
	require.Equal(t, 4*8, r.Changes)
	require.Greater(t, r.Bytes, r.SyncBytes)
}

func TestATreeSendsEachChangeOnceToEachNode(t *testing.T) {
	t.Parallel()
	for _, scenario := range []string{"counter", "set"} {
		s := Lasp(8)
		s.Scenario = scenario
		s.Membership = "static"
		s.Duration = 60
		r, err := Run(t.Context(), s, Options{})
		require.NoError(t, err)
		require.Equal(t, []int{8 * 6 * 7, 8 * 6 * 7}, []int{r.Least(), r.Entries}, scenario)
		require.Greater(t, r.Detected, r.Converged, scenario)
	}
}

func TestClaimsOfCompletionAreChecked(t *testing.T) {
	t.Parallel()

	good := reading{Seen: 5, SeenAtComplete: 5, Over: true, Hash: 7}
	require.Empty(t, judge([]reading{good, good}, 5))

	for failure, spoil := range map[string]func(*reading){
		"has 4 of 5":       func(r *reading) { r.Seen = 4 },
		"complete with 4":  func(r *reading) { r.SeenAtComplete = 4 },
		"differ":           func(r *reading) { r.Hash = 8 },
		"did not report":   func(r *reading) { r.Over = false },
		"node 1: too long": func(r *reading) { r.Fault = "too long" },
	} {
		bad := good
		spoil(&bad)
		require.Contains(t, judge([]reading{bad, good}, 5), failure)
	}
}

func TestTheRollIsALattice(t *testing.T) {
	crdttest.Laws(t, crdttest.Subject[*Roll]{
		New: func() *Roll { return &Roll{} },
		Begin: func() func(*rapid.T, int, *Roll) *Roll {
			return func(t *rapid.T, _ int, r *Roll) *Roll {
				return r.Join(rollOf(rapid.IntRange(0, 200).Draw(t, "node"),
					rapid.IntRange(0, 3).Draw(t, "changes"), stage(rapid.IntRange(0, 1).Draw(t, "stage"))))
			}
		},
		Append: func(b []byte, r *Roll) []byte { return r.Append(b) },
		Decode: DecodeRoll,
	})
}

func TestRecommendationsFollowSimilarUsers(t *testing.T) {
	t.Parallel()
	favourites := []uint64{pick(1, 10), pick(1, 11),
		pick(2, 10), pick(2, 20), pick(3, 10), pick(3, 11), pick(3, 30), pick(4, 40)}
	require.Equal(t, []uint64{pick(1, 30), pick(1, 20)}, recommend(favourites, 1))
}
