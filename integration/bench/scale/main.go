// Command scale measures overlays and synchronisation at up to 10,000 nodes, and ends with a table of bars.
//
//	go run ./integration/bench/scale [--only PART,PART] [--short] [--json]
//
// The parts are:
//
//	lasp       Lasp's counter scenario at 32 to 1,024 simulated nodes
//	large      a shorter form of it at 10,000
//	churn      samples/adcounter on 1,024 simulated nodes, of which 10 % are replaced each minute
//	interest   what nodes store and receive that want 1 % of 10,000 variables
//	broadcast  broadcasts over HyParView at 1,024 nodes, before and after 30 % of them die
//	processes  64 processes that run nothing but the overlay
//	sync       what silos send each other for variables (requires ../shared/data/overlays.json)
//	counts     the standard scenarios twice, against the committed counts (requires ../shared/data/xwines)
//
// It exits 0 when it could measure, even if a bar is missed, and says so; 1 when it could not; 2 for flags that it does
// not know. The bars are written to integration/results/scale.json too; with --only, to scale-PART.json.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/synccount"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// bench is what the parts share.
type bench struct {
	*report.Report
	short  bool
	stderr io.Writer
}

type part struct {
	name    string
	measure func(b *bench, ctx context.Context) error
}

var parts = []part{
	{"lasp", (*bench).lasp},
	{"large", (*bench).large},
	{"churn", (*bench).churn},
	{"interest", (*bench).interest},
	{"broadcast", (*bench).broadcast},
	{"processes", (*bench).processes},
	{"sync", func(b *bench, _ context.Context) error { return synccount.Bars(b.Report, b.short, b.stderr) }},
	{"counts", (*bench).counts},
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	var names []string
	for _, p := range parts {
		names = append(names, p.name)
	}
	command := report.Command{
		Name: "bench/scale",
		About: "Measures overlays and synchronisation at up to 10,000 nodes; about 15 minutes, 7 GB.\n\n" +
			"  -only list\n    \tmeasure only these parts: " + strings.Join(names, ", "),
		Results: "scale.json",
	}
	only, args := cutOnly(args)
	for _, name := range only {
		if !slices.Contains(names, name) {
			fmt.Fprintf(stderr, "bench/scale: --only: unknown part %q: choose from %s\n", name, strings.Join(names, ", "))
			return report.ExitUsage
		}
	}
	if only != nil {
		command.Results = "scale-" + strings.Join(only, "-") + ".json"
	}
	command.Measure = func(ctx context.Context, short bool, _ string, stderr io.Writer) *report.Report {
		b := &bench{&report.Report{Environment: report.Machine()}, short, stderr}
		for _, p := range parts {
			if only != nil && !slices.Contains(only, p.name) {
				continue
			}
			err := context.Cause(ctx)
			if err == nil {
				err = p.measure(b, ctx)
			}
			if err != nil {
				b.Failures = append(b.Failures, fmt.Errorf("%s is not measured: %w", p.name, err))
			}
		}
		return b.Report
	}
	return command.Run(ctx, args, stdout, stderr)
}

// cutOnly takes the flag --only out of the arguments, because report.Command does not know it.
func cutOnly(args []string) (only, rest []string) {
	for i := 0; i < len(args); i++ {
		name, list, joined := strings.Cut(args[i], "=")
		if name != "--only" && name != "-only" {
			rest = append(rest, args[i])
			continue
		}
		if !joined && i+1 < len(args) {
			i++
			list = args[i]
		}
		only = append(only, strings.Split(list, ",")...)
	}
	return only, rest
}

func (b *bench) sayf(format string, args ...any) { fmt.Fprintf(b.stderr, format+"\n", args...) }

// all adds a bar that is met if all of some cases hold.
func (b *bench) all(name string, held, cases int) {
	b.Require(name, float64(held), fmt.Sprintf("= %d", cases), held == cases)
}
