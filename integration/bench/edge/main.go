// Command edge measures edge nodes against three silo processes, and ends with a table of bars.
//
//	go run ./integration/bench/edge [--only page,device,back,away,crowd,lost,friends] [--short] [--json]
//
// Each part starts silos of its own, with data directories. They serve devices over TLS on the loopback interface.
//
//	page    the size of the WebAssembly; its first output and its writes in Chromium
//	device  writes and reads of a native node
//	back    how soon changes that were made offline are at all silos
//	away    the bytes for a device that has missed a few changes of much data
//	crowd   what many devices cost one silo
//	lost    offline increments whose answers are lost
//	friends signed changes between friends, beside unsigned ones between peers
//
// It exits 0 when it could measure, even if a bar is missed, and says so; 1 when it could not; 2 for flags that it does
// not know. The bars are written to integration/results/edge.json too, and the heap of the silo with many devices to
// edge-heap.pprof beside it.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// part is what --only can name.
type part struct {
	name    string
	measure func(*bench, context.Context) error
}

var parts = []part{
	{"page", (*bench).page}, {"device", (*bench).device}, {"back", (*bench).back},
	{"away", (*bench).away}, {"crowd", (*bench).crowd}, {"lost", (*bench).lost}, {"friends", (*bench).friends},
}

// partTime bounds one part, so that a fault ends it.
const partTime = 10 * time.Minute

func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	if len(args) > 0 && args[0] == serveCommand {
		if err := serve(ctx, args[1:], stdin, stdout); err != nil {
			fmt.Fprintln(stderr, err)
			return report.ExitFailed
		}
		return report.ExitMeasured
	}
	chosen, args, err := choose(args)
	if err != nil {
		fmt.Fprintln(stderr, "bench/edge:", err)
		return report.ExitUsage
	}
	command := report.Command{
		Name: "bench/edge",
		About: "Measures edge nodes, natively and in Chromium, against three silo processes; six minutes.\n" +
			"  -only parts\n    \twhat to measure, separated by commas: " + partNames() + " (default all)",
		Results: "edge.json",
		Measure: func(ctx context.Context, short bool, results string, stderr io.Writer) *report.Report {
			if short {
				return shortPlan.measure(ctx, chosen, results, stderr)
			}
			return fullPlan.measure(ctx, chosen, results, stderr)
		},
	}
	return command.Run(ctx, args, stdout, stderr)
}

func partNames() string {
	var names []string
	for _, p := range parts {
		names = append(names, p.name)
	}
	return strings.Join(names, ", ")
}

// choose takes --only out of the arguments, and returns the parts that it names.
func choose(args []string) (chosen []part, rest []string, err error) {
	for i := 0; i < len(args); i++ {
		flag, names, joined := strings.Cut(args[i], "=")
		if flag != "--only" && flag != "-only" {
			rest = append(rest, args[i])
			continue
		}
		if !joined && i+1 < len(args) {
			i++
			names = args[i]
		}
		for name := range strings.SplitSeq(names, ",") {
			at := slices.IndexFunc(parts, func(p part) bool { return p.name == name })
			if at < 0 {
				return nil, nil, fmt.Errorf("--only: there is no part %q. Choose from %s", name, partNames())
			}
			chosen = append(chosen, parts[at])
		}
	}
	if chosen == nil {
		chosen = parts
	}
	return chosen, rest, nil
}

// plan is how much is measured.
type plan struct {
	page    pagePlan
	device  devicePlan
	back    backPlan
	away    awayPlan
	crowd   crowdPlan
	lost    lostPlan
	friends friendsPlan
}

var (
	fullPlan = plan{
		pagePlan{quality: 11, loads: 5, rounds: 3, writes: 500, rest: time.Second, age: time.Minute},
		devicePlan{rounds: 5, writes: 1000, elements: 10_000, pending: 1000, reads: 100_000},
		backPlan{rounds: 7, changes: 1000, variables: 50, outage: 1500 * time.Millisecond},
		awayPlan{elements: 1_000_000, sets: 1000, changes: 100, still: 500 * time.Millisecond},
		crowdPlan{devices: 1000, keys: 50, rounds: 9, window: 6 * time.Second, rest: 2 * time.Second},
		lostPlan{devices: 100, waves: 4, increments: 25, rest: time.Second},
		friendsPlan{rounds: 9, writes: 500},
	}
	shortPlan = plan{
		pagePlan{quality: 1, loads: 1, rounds: 1, writes: 10},
		devicePlan{rounds: 1, writes: 10, elements: 100, pending: 10, reads: 100},
		backPlan{rounds: 2, changes: 30, variables: 5, outage: 10 * time.Millisecond},
		awayPlan{elements: 200, sets: 20, changes: 8, still: 20 * time.Millisecond},
		crowdPlan{devices: 5, keys: 3, rounds: 1, window: 100 * time.Millisecond},
		lostPlan{devices: 3, waves: 2, increments: 5},
		friendsPlan{rounds: 1, writes: 10},
	}
)

// bench is one part while it is measured.
type bench struct {
	plan    plan
	report  *report.Report
	stderr  io.Writer
	name    string
	dir     string // is deleted afterwards
	results string // the directory for what stays
	silos   *silos
}

func (b *bench) say(format string, args ...any) {
	fmt.Fprintf(b.stderr, "%s: %s\n", b.name, fmt.Sprintf(format, args...))
}

func (b *bench) section(title string, columns report.Row, notes ...string) *report.Section {
	s := &report.Section{Title: title, Columns: columns, Notes: notes}
	b.report.Sections = append(b.report.Sections, s)
	return s
}

func (p plan) measure(ctx context.Context, chosen []part, results string, stderr io.Writer) *report.Report {
	r := &report.Report{Environment: report.Machine()}
	for _, one := range chosen {
		b, began := &bench{plan: p, report: r, stderr: stderr, name: one.name, results: results}, time.Now()
		if err := b.run(ctx, one); err != nil {
			r.Failures = append(r.Failures, fmt.Errorf("%s was not measured: %w", one.name, err))
		}
		if b.say("ended after %v", time.Since(began).Round(time.Second)); ctx.Err() != nil {
			break
		}
	}
	return r
}

func (b *bench) run(ctx context.Context, p part) (err error) {
	ctx, cancel := context.WithTimeout(ctx, partTime)
	defer cancel()
	if b.dir, err = os.MkdirTemp("", "benchedge"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.dir)) }()
	if b.silos, err = startSilos(ctx, b.dir); err != nil {
		return err
	}
	defer func() { b.silos.all.Kill() }()
	return p.measure(b, ctx)
}
