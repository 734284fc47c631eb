// Command web measures Silo.API and the TypeScript client. It starts its own silos, on loopback.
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

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// run is one run of the command.
type run struct {
	*report.Report
	short bool
	dir   string // for programs and data
	root  string // of this checkout
}

var parts = []struct {
	name    string
	measure func(*run, context.Context) error
}{
	{"sizes", (*run).sizes},
	{"calls", (*run).calls},
	{"values", (*run).values},
	{"purchases", (*run).purchases},
	{"node", (*run).node},
	{"tabs", (*run).tabs},
}

func main() {
	if args := os.Args[1:]; len(args) == 4 && args[0] == siloRole {
		log.Fatal(serve(args[1], args[2], args[3]))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	c := report.Command{Name: "bench/web", Results: "web.json", About: "It measures Silo.API and the TypeScript client, in a few minutes."}
	for _, p := range parts {
		c.Parts = append(c.Parts, p.name)
	}
	c.Measure = func(ctx context.Context, short bool, _ string, stderr io.Writer) *report.Report {
		r := &run{Report: &report.Report{Environment: report.Machine() + "; parts: " + strings.Join(c.Parts, ", ")}, short: short}
		if err := r.measure(ctx, c.Parts, stderr); err != nil {
			r.Failures = append(r.Failures, err)
		}
		return r.Report
	}
	code := c.Run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

func (r *run) measure(ctx context.Context, names []string, stderr io.Writer) (err error) {
	if r.root, err = report.ModuleRoot(); err != nil {
		return err
	}
	if r.dir, err = os.MkdirTemp("", "benchweb"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.dir)) }()
	for _, p := range parts {
		if !slices.Contains(names, p.name) {
			continue
		}
		fmt.Fprintln(stderr, "measuring", p.name)
		if err := p.measure(r, ctx); err != nil {
			r.Failures = append(r.Failures, fmt.Errorf("%s: %w", p.name, err))
		}
	}
	return nil
}
