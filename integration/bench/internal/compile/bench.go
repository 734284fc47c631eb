package compile

import (
	"context"
	"os"
	"path/filepath"

	"github.com/martinelli-go/martinelli/integration/internal/releases"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// release is the last that compiled an engine for each variable.
const release = "811117a"

// comparison is two checkouts: that of the release, and this one.
type comparison struct {
	*report.Run
	roots [2]string
	work  string // a directory that lasts, so that the build cache serves the next run
}

// Benchmark is bench compile.
var Benchmark = report.Benchmark{
	Name: "bench compile", Results: "compile.json",
	About: "Measures compile times, and variables and operators at run time, beside " + release + "; three minutes once both are built. " +
		"It reads " + tripsSource + ".",
	Parts: func(r *report.Run) []report.Part {
		c := &comparison{Run: r}
		return []report.Part{
			{Measure: c.checkOut},
			{Name: "packages", Measure: c.packages},
			{Name: "edit", Measure: c.edit},
			{Name: "handles", Measure: c.handles},
		}
	},
}

// checkOut finds the release's source, and creates the working directory.
func (c *comparison) checkOut(ctx context.Context) error {
	released, err := releases.Source(ctx, release, handlesProgram)
	if err != nil {
		return err
	}

	c.roots = [2]string{released, c.Root}

	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}

	c.work = filepath.Join(cache, "martinelli", "bench-compile")
	return os.MkdirAll(c.work, 0o755)
}

// figures has the figures of the release and of this checkout, turn by turn.
type figures [2][]float64

// inTurns calls f with 0 for the release and with 1 for this checkout. Each goes first in every other turn.
func (c *comparison) inTurns(turns int, f func(which int) error) error {
	for turn := range 2 * report.Plan(c.Run, turns, 1) {
		if err := f((turn + turn/2) % 2); err != nil {
			return err
		}
	}

	return nil
}

// ratio is the median of this checkout's figure over the release's.
func (f figures) ratio() float64 { return stats.Ratio(f[1], f[0]) }

func (f figures) row(name string) report.Row {
	return report.Row{name, report.Number(stats.Median(f[0])), report.Number(stats.Median(f[1]))}
}

func (c *comparison) section(title string, notes ...string) *report.Section {
	return c.Section(title, report.Row{"", release, "this build"}, notes...)
}
