// Command bench measures calls and purchases beside what others reach, side by side in one run, and ends
// with a table of bars.
//
//	go run ./integration/bench [--short] [--json]
//	go run ./integration/bench calls [--short] [--json]
//	go run ./integration/bench txn [--short] [--json]
//	go run ./integration/bench txn-peers [--only PARTS] [--short] [--json]
//	go run -tags faults ./integration/bench tunings [--only NAMES] [--short] [--json]
//
// `bench calls` measures local and remote calls, with TLS too, many idle grains, encoders, overload, the generator and a
// rolling upgrade. `bench txn` measures atomic blocks, and `bench txn-peers` compares them with PostgreSQL and etcd.
// `bench tunings` measures what each tuning gains. README.md has the bars and the methods.
//
// Without a subcommand it has three sections. The competitors take turns in several rounds, so that whatever else happens
// on the machine happens to all of them. Every figure is the median of the rounds, and every ratio the median of the
// rounds' ratios:
//
//	local     a typed grain call beside a mutex-guarded method, protoactor-go's RequestFuture and its
//	          cluster.Request, in one process
//	remote    the same and unary gRPC between two processes over loopback TCP, 100 bytes each way
//	purchase  an atomic block over two grains and a variable on three silo processes that fsync
//
// It also has blocks get in each other's way, and looks for times in which none commits.
//
// `bench sagas` measures sagas beside DBOS, and how soon silos follow a commit. `bench placement` measures grains that are placed
// with the ledger, and serial execution. `bench idle` measures idle silos.
//
// It exits 0 when it could measure, even if a bar is missed, and says so plainly; 1 when it could not; 2
// for flags that it does not know. The bars are written to
// integration/results too, to bench.json, calls.json, txn.json, txn-peers.json or tunings.json.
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
	"github.com/martinelli-go/martinelli/integration/internal/upgrade"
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
			fmt.Fprintln(stderr, "bench", args[1:], err)
			return report.ExitFailed
		}
		return report.ExitMeasured
	}
	if len(args) > 0 && args[0] == upgrade.ServeCommand {
		if err := upgrade.Serve(ctx, args[1:], stdin, stdout, stderr); err != nil {
			fmt.Fprintln(stderr, "bench", args[1:], err)
			return report.ExitFailed
		}
		return report.ExitMeasured
	}
	if len(args) > 0 && args[0] == callsCommand {
		return runCalls(ctx, args[1:], stdout, stderr)
	}
	if len(args) > 0 && args[0] == peersCommand {
		return runPeers(ctx, args[1:], stdout, stderr)
	}
	if len(args) > 0 && args[0] == txnCommand {
		return runTxn(ctx, args[1:], stdout, stderr)
	}
	if len(args) > 0 && args[0] == placementCommand {
		return runPlacement(ctx, args[1:], stdout, stderr)
	}
	if len(args) > 0 && args[0] == tuningsCommand {
		return runTunings(ctx, args[1:], stdout, stderr)
	}
	if len(args) > 0 && args[0] == restCommand {
		return runRest(ctx, args[1:], stdout, stderr)
	}
	if len(args) > 0 && args[0] == sagasCommand {
		return runSagas(ctx, args[1:], stdout, stderr)
	}
	if len(args) > 0 && args[0] == diskCommand {
		return runDisk(ctx, args[1:], stdout, stderr)
	}
	command := report.Command{
		Name:    "bench",
		About:   "Measures calls and purchases beside what others reach; some minutes.",
		Results: "bench.json",
		Measure: func(ctx context.Context, short bool, results string, stderr io.Writer) *report.Report {
			b := &bench{plan: fullPlan, results: results, stderr: stderr}
			if short {
				b.plan = shortPlan
			}
			return b.measureAll(ctx)
		},
	}
	return command.Run(ctx, args, stdout, stderr)
}

// plan is how much is measured. A round gives each rival its turn.
type plan struct {
	localRounds    int
	local          time.Duration // of a turn
	remoteRounds   int
	remote         time.Duration
	purchaseRounds int
	purchase       time.Duration
}

var (
	fullPlan  = plan{9, 150 * time.Millisecond, 9, 700 * time.Millisecond, 3, 6 * time.Second}
	shortPlan = plan{3, 30 * time.Millisecond, 3, 100 * time.Millisecond, 1, time.Second}
)

// bench is one run.
type bench struct {
	plan    plan
	results string // the directory for what is written
	stderr  io.Writer
}

// progress says what is going on.
func (b *bench) progress(format string, args ...any) { fmt.Fprintf(b.stderr, format+"\n", args...) }

// measureAll measures every section. One that fails does not keep the others from being measured.
func (b *bench) measureAll(ctx context.Context) *report.Report {
	r := &report.Report{Environment: b.environment()}
	for _, s := range []struct {
		name    string
		measure func(context.Context, *report.Report) error
	}{
		{"local", b.local}, {"remote", b.remote}, {"purchase", b.purchases}, {"contention", b.contention},
	} {
		if err := s.measure(ctx, r); err != nil {
			r.Failures = append(r.Failures, fmt.Errorf("%s: not measured: %w", s.name, err))
		}
	}
	return r
}
