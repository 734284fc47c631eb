package main

import (
	"flag"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

var exact = flag.Bool("exact", false, "run all experiments and compare their counts")

func TestExactCounts(t *testing.T) {
	t.Parallel()
	if !*exact {
		t.Skip("make test-sync runs it")
	}
	// Entries sent by the five algorithms, then by silos without faults and with them.
	want := map[string][]int{
		"counter, mesh": {90_040, 90_040, 89_951, 89_828, 68_871, 63_692, 65_307},
		"set, mesh":     {4_549_000, 4_549_000, 4_537_612, 89_828, 68_871, 63_692, 65_333},
		"set, tree":     {2_188_700, 2_173_700, 21_000, 41_996, 21_000, 21_000, 23_059},
		"map, mesh":     {5_691_540, 5_691_540, 5_684_002, 628_796, 482_097, 445_844, 457_316},
	}
	for _, e := range experiments {
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			r := &report.Report{}
			require.NoError(t, measure(r, []experiment{e}, io.Discard))
			var got []int
			for _, s := range r.Sections {
				for _, row := range s.Rows {
					got = append(got, row[2].(int))
				}
			}
			require.Equal(t, want[e.name], got)
			for _, bar := range r.Bars {
				require.True(t, bar.OK, "%+v", bar)
			}
		})
	}
}

func TestAnUpdateCrossesEachLinkOfALineOnce(t *testing.T) {
	t.Parallel()
	const nodes, links = 3, 2
	line := network{overlay: overlay{{1}, {0, 2}, {1}}, seed: seed}
	theirs, err := sets.published(line, best)
	require.NoError(t, err)
	require.Equal(t, nodes*updates*links, theirs.entries)
	ours, err := sets.ours(line)
	require.NoError(t, err)
	require.Equal(t, theirs.entries, ours.entries)
}

func TestNodesThatDivergeHaveNoCount(t *testing.T) {
	t.Parallel()
	_, err := counters.ours(network{overlay: overlay{{1}, {0}, {}}, seed: seed})
	require.ErrorIs(t, err, errDiverged)
}

func TestABadOverlayIsRefused(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]string{
		`{"other": [[]]}`:   `no overlay "a"`,
		`{"a": [[1], []]}`:  "no link back",
		`{"a": [[7], [0]]}`: "neighbour 7",
		`{"a": `:            "unexpected end",
	} {
		file := filepath.Join(t.TempDir(), "overlays.json")
		require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		_, err := readOverlay(file, "a")
		require.ErrorContains(t, err, want)
	}
}
