// Command compile measures what an edit costs the compiler, and what encoded elements cost at run time.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/integration/internal/releases"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// release is the last that compiled an engine for each variable.
const release = "811117a"

// comparison is two checkouts: that of the release, and this one.
type comparison struct {
	roots  [2]string
	work   string // a directory that lasts, so that the build cache serves the next run
	short  bool
	report *report.Report
	stderr io.Writer
}

var parts = []struct {
	name    string
	measure func(*comparison, context.Context) error
}{
	{"packages", (*comparison).packages},
	{"edit", (*comparison).edit},
	{"handles", (*comparison).handles},
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	c := report.Command{
		Name: "bench/compile", Results: "compile.json",
		About: "It measures compile times, and variables and operators at run time, beside " + release + ". It takes three minutes once both are built.",
	}
	for _, p := range parts {
		c.Parts = append(c.Parts, p.name)
	}
	c.Measure = func(ctx context.Context, short bool, _ string, stderr io.Writer) *report.Report {
		r := &report.Report{Environment: report.Machine() + "; parts: " + strings.Join(c.Parts, ", ")}
		both := &comparison{short: short, report: r, stderr: stderr}
		if err := both.checkOut(ctx); err != nil {
			r.Failures = append(r.Failures, err)
			return r
		}
		for _, p := range parts {
			if !slices.Contains(c.Parts, p.name) {
				continue
			}
			if err := p.measure(both, ctx); err != nil {
				r.Failures = append(r.Failures, fmt.Errorf("%s: %w", p.name, err))
			}
		}
		return r
	}
	code := c.Run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// checkOut puts the release into the user's cache, unless it is there.
func (c *comparison) checkOut(ctx context.Context) (err error) {
	if c.roots[1], err = releases.Root(); err != nil {
		return err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	c.work = filepath.Join(cache, "martinelli", "bench-compile")
	c.roots[0] = filepath.Join(c.work, release)
	if _, err := os.Stat(c.roots[0]); err == nil {
		return nil
	}
	partial := c.roots[0] + ".partial"
	if err := os.MkdirAll(partial, 0o755); err != nil {
		return err
	}
	if err := releases.Checkout(ctx, release, releases.Format, partial); err != nil {
		return err
	}
	return os.Rename(partial, c.roots[0])
}

// figures has the figures of the release and of this checkout, turn by turn.
type figures [2][]float64

// inTurns calls f with 0 for the release and with 1 for this checkout. Each goes first in every other turn.
func (c *comparison) inTurns(turns int, f func(which int) error) error {
	if c.short {
		turns = 1
	}
	for turn := range 2 * turns {
		if err := f((turn + turn/2) % 2); err != nil {
			return err
		}
	}
	return nil
}

// ratio is the median of this checkout's figure over the release's.
func (f figures) ratio() float64 {
	ratios := make([]float64, len(f[0]))
	for turn := range ratios {
		ratios[turn] = f[1][turn] / f[0][turn]
	}
	return report.Median(ratios)
}

func (f figures) row(name string) report.Row {
	return report.Row{name, report.Number(report.Median(f[0])), report.Number(report.Median(f[1]))}
}

func (c *comparison) section(title string, notes ...string) *report.Section {
	s := &report.Section{Title: title, Columns: report.Row{"", release, "this build"}, Notes: notes}
	c.report.Sections = append(c.report.Sections, s)
	return s
}
