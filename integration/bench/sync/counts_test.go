// Package sync compares the exact counts of bench sync with the recorded ones.
package sync

import (
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/bench/internal/synccount"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

var (
	exact   = flag.Bool("exact", false, "run all experiments and compare their counts")
	rewrite = flag.Bool("rewrite", false, "with -exact: record the counts in testdata")
)

func TestExactCounts(t *testing.T) {
	t.Parallel()
	if !*exact {
		t.Skip("make test-sync runs it")
	}

	for name, measure := range map[string]func(*report.Report, bool, io.Writer) error{"published": synccount.Published, "bars": synccount.Bars} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			r := &report.Report{}
			require.NoError(t, measure(r, false, io.Discard))
			file := filepath.Join("testdata", name+".txt")
			if *rewrite {
				require.NoError(t, os.WriteFile(file, []byte(counts(r)), 0o600))
			}

			want, err := os.ReadFile(file)
			require.NoError(t, err)
			require.Equal(t, string(want), counts(r), "if the change is meant, run this test with -exact -rewrite")

			for _, bar := range r.Bars {
				require.True(t, bar.OK, "%+v", bar)
			}
		})
	}
}

// counts returns the tables of a report.
func counts(r *report.Report) string {
	var b strings.Builder
	for _, s := range r.Sections {
		fmt.Fprintln(&b, "#", s.Title)
		for _, row := range append([]report.Row{s.Columns}, s.Rows...) {
			for _, cell := range row {
				fmt.Fprintf(&b, "| %v ", cell)
			}
			b.WriteString("|\n")
		}
	}

	return b.String()
}
