package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"embed"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// earlier is the commit that the five operators are held against.
const earlier = "c8c24dc"

// turnSource is compiled at that commit too, with the code that its grainc has generated for the same graph.
//
//go:embed fleet.go pipeline.go turn.go
var turnSource embed.FS

func buildEarlier(ctx context.Context) (string, error) {
	files := map[string][]byte{"main.go": []byte(`package main; import "os"; func main() { os.Exit(takeTurn()) }`)}
	all, _ := turnSource.ReadDir(".") // it is in memory
	for _, file := range all {
		b, _ := turnSource.ReadFile(file.Name())
		files[file.Name()] = bytes.ReplaceAll(b, []byte("bench/flowcluster/internal/graphs"), []byte("benchflowcluster/graphs"))
	}
	return releases.BuildOnce(ctx, earlier, "operators", sha256.Sum256(fmt.Append(nil, files)), func(checkout string) (string, error) {
		const pkg = "integration/operators"
		err := os.Mkdir(filepath.Join(checkout, pkg), 0o755)
		for name, b := range files {
			if err == nil {
				err = os.WriteFile(filepath.Join(checkout, pkg, name), b, 0o644)
			}
		}
		return pkg, err
	})
}

// besideEarlier lets this build and the earlier one take turns. Chance places the operators, and so decides how often a
// change goes from silo to silo. So the turns are many and short, and each has new silos.
func (b bench) besideEarlier(ctx context.Context) (err error) {
	var programs [2]string
	fmt.Fprintln(b.progress, "building", earlier)
	if programs[0], err = buildEarlier(ctx); err != nil {
		return err
	}
	if programs[1], err = os.Executable(); err != nil {
		return err
	}
	elements := b.largest() / 10
	var figures [3][2][]float64 // by load and program
	for turn := range 2 * b.pairs {
		which := (turn + turn/2) % 2 // each goes first in every other pair
		said, err := child.Run(ctx, b.results, programs[which], turnCommand, fmt.Sprintf("%d %d", elements, shortPlan.turn))
		if err != nil {
			return err
		}
		var got [3]float64
		_, line, _ := strings.Cut(said.Output, turnFigures)
		if _, err := fmt.Sscan(line, &got[0], &got[1], &got[2]); err != nil {
			return fmt.Errorf("%s: %w\n%s", programs[which], err, said.Output)
		}
		fmt.Fprintf(b.progress, "pair %d of %d, %s: %.2f\n", turn/2+1, b.pairs, []string{earlier, "this build"}[which], got)
		for i, v := range got {
			figures[i][which] = append(figures[i][which], v)
		}
	}
	s := &report.Section{
		Title:   fmt.Sprintf("five operators over %d elements, on %d clusters of each build: the median, the least and the most", elements, b.pairs),
		Columns: report.Row{"", earlier, "this build", "ratio ± 2 standard errors"},
		Notes:   []string{"A ratio is the geometric mean of those of neighbouring turns."},
	}
	b.Sections = append(b.Sections, s)
	for i, name := range []string{"p50 at 1,000 changes/s, ms", "changes/s, 100 in a write", "changes/s, one in a write"} {
		ratio, doubt := meanRatio(figures[i][1], figures[i][0])
		s.Rows = append(s.Rows, report.Row{name, span(figures[i][0]), span(figures[i][1]), fmt.Sprintf("%.2f to %.2f", ratio/doubt, ratio*doubt)})
		if name = "five operators ÷ " + earlier + ": " + name; i == 0 {
			b.AtMost(name, ratio, 1.1)
		} else {
			b.AtLeast(name, ratio, 0.9)
		}
	}
	return nil
}

// meanRatio returns the geometric mean of at least two ratios, and two standard errors as a factor.
func meanRatio(all, others []float64) (ratio, doubt float64) {
	var sum, squares float64
	for i := range all {
		l := math.Log(all[i] / others[i])
		sum, squares = sum+l, squares+l*l
	}
	n := float64(len(all))
	return math.Exp(sum / n), math.Exp(2 * math.Sqrt((squares-sum*sum/n)/(n-1)/n))
}

func span(all []float64) string {
	return fmt.Sprintf("%s (%s to %s)", report.Number(report.Median(all)), report.Number(slices.Min(all)), report.Number(slices.Max(all)))
}
