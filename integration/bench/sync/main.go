// Command sync counts what replicas send each other until all have every update, and ends with a table of bars.
//
//	go run ./integration/bench/sync [--short] [--json]
//
// It runs five published algorithms in the simulator, and compares their counts with the published ones. Then it runs
// the synchronisation of silos beside the best of them, on a reliable network and on one that loses and duplicates
// messages. It holds what silos send against the least possible, on partial meshes and on a full mesh of 50.
// Counts are exact: they depend on the seed alone. The overlays are read from ../shared/data/overlays.json.
//
// It exits 0 when it could measure, even if a bar is missed, and says so; 1 when it could not; 2 for flags that it does
// not know. The bars are written to integration/results/sync.json too.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/synccount"
)

func main() { os.Exit(command.Run(context.Background(), os.Args[1:], os.Stdout, os.Stderr)) }

var command = report.Command{
	Name:    "bench/sync",
	About:   "Counts what replicas send each other, beside five published algorithms; one minute.",
	Results: "sync.json",
	Measure: func(_ context.Context, short bool, _ string, stderr io.Writer) *report.Report {
		r := &report.Report{Environment: report.Machine()}
		if err := errors.Join(synccount.Published(r, short, stderr), synccount.Bars(r, short, stderr)); err != nil {
			r.Failures = append(r.Failures, fmt.Errorf("not measured: %w", err))
		}
		return r
	},
}
