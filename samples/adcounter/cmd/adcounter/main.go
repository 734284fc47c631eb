// Command adcounter measures the over-delivery of package samples/adcounter against the synchronisation period, the number of
// phones and their time offline. It prints tables and writes plots; adcounter --help lists the flags. With --mesh it
// runs the phones as processes on a mesh without silos.
//
// It exits with 0 if all runs met their guarantees, 1 if a run did not or could not be completed, and 2 for an invalid argument.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/martinelli-go/martinelli/samples/adcounter/experiment"
	"github.com/martinelli-go/martinelli/samples/adcounter/internal/crowd"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) (code int) {
	o, err := parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		usage(stdout)
		return 0
	case err != nil:
		fmt.Fprintf(stderr, "adcounter: %v\nadcounter --help lists the flags.\n", err)
		return 2
	}

	if err := measure(ctx, o, stdout, stderr); err != nil {
		if ctx.Err() != nil {
			err = errors.New("interrupted")
		}
		fmt.Fprintln(stderr, "adcounter:", err)
		return 1
	}

	return 0
}

func measure(ctx context.Context, o options, stdout, stderr io.Writer) error {
	if o.node != "" {
		return crowd.Serve(ctx, o.node, os.Stdin, stdout)
	}
	if err := os.MkdirAll(o.out, 0o755); err != nil {
		return fmt.Errorf("--out must name a directory for the plots: %w", err)
	}
	if o.mesh > 0 {
		return measureMesh(ctx, o, stdout)
	}

	sweep := experiment.Around(o.Setting)
	advance, end := progress(stderr, len(sweep.Results()))
	err := sweep.Measure(ctx, advance)
	end()

	if err != nil {
		return err
	}

	var violations error
	for _, r := range sweep.Results() {
		violations = errors.Join(violations, r.Check())
	}

	plots, err := writePlots(o.out, sweep)
	r := report{violations == nil, o.Setting, sweep, plots}
	return errors.Join(violations, err, r.print(stdout, o.json))
}
