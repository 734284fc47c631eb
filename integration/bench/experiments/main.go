// Command experiments runs scenarios on many nodes, and writes tables, plots and a report. See README.md in this folder.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/martinelli-go/martinelli/integration/bench/internal/trial"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

func main() {
	trial.ServeIfNode()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	plan, err := parse(args, stderr)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return report.ExitMeasured
	case err != nil:
		fmt.Fprintf(stderr, "experiments: %v\nRun it with --help for the flags.\n", err)
		return report.ExitUsage
	}

	if err := plan.carryOut(ctx, stdout, stderr); err != nil {
		fmt.Fprintf(stderr, "experiments: %v\n", err)
		return report.ExitFailed
	}

	return report.ExitMeasured
}

func (p *plan) carryOut(ctx context.Context, stdout, stderr io.Writer) error {
	results, err := p.runAll(ctx, stderr)
	if err != nil {
		return err
	}
	if err := p.write(results); err != nil {
		return err
	}

	if p.json {
		if _, err := stdout.Write(resultsJSON(results)); err != nil {
			return err
		}
	} else {
		printTable(stdout, summary(results, p.against))
	}

	fmt.Fprintf(stderr, "The report is %s. Plots, CSV and JSON are beside it.\n", filepath.Join(p.out, "report.html"))
	for _, r := range results {
		if r.Failure != "" {
			err = errors.Join(err, fmt.Errorf("%s did not converge: %s", r.Name(), r.Failure))
		}
	}

	return err
}
