// Command text measures crdt.Text and its variables, beside Yjs and Loro. integration/bench/README.md has the method.
// It starts its own silos, on loopback.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// Directories, seen from the module's root.
const (
	home      = "integration/bench/text"
	tracesDir = "../shared/data/traces"
)

// patience bounds each part.
const patience = 15 * time.Minute

// plan says how much is measured.
type plan struct {
	transactions int // of each trace; 0 for all
	rounds       int
	small, large int // characters of the texts that are typed into
	keystrokes   int // in each turn
	histories    int
	quality      int // of brotli
}

var (
	fullPlan  = plan{rounds: 5, small: 10_000, large: 1_000_000, keystrokes: 300, histories: 100_000, quality: 11}
	shortPlan = plan{transactions: 1000, rounds: 1, small: 1000, large: 10_000, keystrokes: 50, histories: 100, quality: 4}
)

// run is one run of the command.
type run struct {
	*report.Report
	plan
	dir      string // for programs and data
	root     string // of this checkout
	progress io.Writer
}

var parts = []struct {
	name    string
	measure func(*run, context.Context) error
}{
	{"traces", (*run).traces},
	{"peers", (*run).peers},
	{"devices", (*run).devices},
	{"typing", (*run).typing},
	{"model", (*run).model},
	{"page", (*run).page},
}

func main() {
	if args := os.Args[1:]; len(args) == 4 && args[0] == siloRole {
		log.Fatal(serve(args[1], args[2], args[3]))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	c := report.Command{
		Name: "bench/text", Results: "text.json",
		About: "It measures texts that merge, beside Yjs and Loro, in some minutes. It reads " + tracesDir + ".",
	}
	for _, p := range parts {
		c.Parts = append(c.Parts, p.name)
	}
	c.Measure = func(ctx context.Context, short bool, _ string, stderr io.Writer) *report.Report {
		r := &run{Report: &report.Report{Environment: report.Machine() + "; parts: " + strings.Join(c.Parts, ", ")}, plan: fullPlan, progress: stderr}
		if short {
			r.plan = shortPlan
		}
		if err := r.measure(ctx, c.Parts); err != nil {
			r.Failures = append(r.Failures, err)
		}
		return r.Report
	}
	code := c.Run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

func (r *run) measure(ctx context.Context, names []string) (err error) {
	if r.root, err = report.ModuleRoot(); err != nil {
		return err
	}
	if r.dir, err = os.MkdirTemp("", "benchtext"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.dir)) }()
	for _, p := range parts {
		if !slices.Contains(names, p.name) || ctx.Err() != nil {
			continue
		}
		fmt.Fprintln(r.progress, "measuring", p.name)
		bounded, cancel := context.WithTimeout(ctx, patience)
		if err := p.measure(r, bounded); err != nil {
			r.Failures = append(r.Failures, fmt.Errorf("%s: %w", p.name, err))
		}
		cancel()
	}
	return ctx.Err()
}

func (r *run) say(format string, args ...any) { fmt.Fprintf(r.progress, "  "+format+"\n", args...) }

func (r *run) section(title string, columns ...any) *report.Section {
	s := &report.Section{Title: title, Columns: columns}
	r.Sections = append(r.Sections, s)
	return s
}

// exactly adds a bar that only one value meets.
func (r *run) exactly(name string, value, want int) {
	r.Require(name, float64(value), fmt.Sprint("= ", want), value == want)
}
