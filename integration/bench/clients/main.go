// Command clients has 1,000 clients at a time come and go for ten minutes, in processes of which half are killed, and
// measures what each of three silos keeps of them. It ends with a table of bars.
//
//	go run ./integration/bench/clients [--short] [--json]
//
// The first ninety seconds are not counted: they fill caches and pools. Then the silos say how much memory they use when
// all clients are gone, before the ten minutes and after them. Each has returned its garbage to the system. Heap profiles
// of these moments are left in integration/results, so that what was kept can be found: go tool pprof -diff_base.
// They require GODEBUG=memprofilerate=4096. The profiler is off otherwise, because its own tables grow for as long as it runs.
//
// It exits 0 when it could measure, even if a bar is missed, and says so; 1 when it could not; 2 for flags that it does
// not know. The bars are written to integration/results/soak-clients.json too.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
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

// run is main with its surroundings passed in.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	if len(args) > 0 && args[0] == serveCommand {
		if err := serve(ctx, args[1:], stdin, stdout, stderr); err != nil {
			fmt.Fprintln(stderr, "bench/clients", args[1:], err)
			return report.ExitFailed
		}
		return report.ExitMeasured
	}
	return command.Run(ctx, args, stdout, stderr)
}

var command = report.Command{
	Name:    "bench/clients",
	About:   "Measures what silos keep of 1,000 clients that come and go, half of them killed; 13 minutes, 4 GB.",
	Results: "soak-clients.json",
	Measure: func(ctx context.Context, short bool, results string, stderr io.Writer) *report.Report {
		p := fullPlan
		if short {
			p = shortPlan
		}
		r := &report.Report{Environment: report.Machine()}
		if err := p.measure(ctx, r, results, stderr); err != nil {
			r.Failures = append(r.Failures, fmt.Errorf("not measured: %w", err))
		}
		return r
	},
}

// plan is how many clients there are, and for how long.
type plan struct {
	processes, clients int           // at a time, and clients of each process
	warm, load         time.Duration // for which clients come and go, before and after the first look
	stay               time.Duration // of a process, at least; three times that at most
	settle             time.Duration // from the end of the last client to a look
}

var (
	fullPlan  = plan{processes: 40, clients: 25, warm: 90 * time.Second, load: 10 * time.Minute, stay: 30 * time.Second, settle: 20 * time.Second}
	shortPlan = plan{processes: 4, clients: 5, warm: 5 * time.Second, load: 20 * time.Second, stay: 2 * time.Second, settle: 12 * time.Second}
)

const (
	silos = 3
	// mostGrowth is what a silo may use afterwards, relative to before.
	mostGrowth = 1.1
)
