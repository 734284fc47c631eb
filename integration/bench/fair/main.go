// Command fair measures how far one principal slows the others, and what rules cost. It starts its own silos, on loopback.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// serverProgram is the program of the silos. It builds in the last release too.
const serverProgram = "integration/bench/fair/server"

// run is one run of the command.
type run struct {
	*report.Report
	short  bool
	dir    string // for programs and data
	root   string // of this checkout
	server string // its build of serverProgram
	stderr io.Writer
}

var parts = []struct {
	name    string
	measure func(*run, context.Context) error
}{
	{"fair", (*run).fair},
	{"rules", (*run).rules},
}

func main() {
	switch args := os.Args[1:]; {
	case len(args) == 1 && args[0] == "burn":
		burn()
		return
	case len(args) > 2 && args[0] == "flood":
		flood(args[1], args[2:])
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	c := report.Command{
		Name: "bench/fair", Results: "fair.json",
		About: "It measures how far one principal slows the others, and what rules cost, in under five minutes.",
	}
	for _, p := range parts {
		c.Parts = append(c.Parts, p.name)
	}
	c.Measure = func(ctx context.Context, short bool, _ string, stderr io.Writer) *report.Report {
		r := &run{Report: &report.Report{Environment: report.Machine() + "; parts: " + strings.Join(c.Parts, ", ")}, short: short, stderr: stderr}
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
	if r.root, err = releases.Root(); err != nil {
		return err
	}
	if r.dir, err = os.MkdirTemp("", "benchfair"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.dir)) }()
	r.server = filepath.Join(r.dir, "server")
	if err := child.Build(ctx, r.root, "./"+serverProgram, r.server); err != nil {
		return err
	}
	for _, p := range parts {
		if !slices.Contains(names, p.name) {
			continue
		}
		if err := p.measure(r, ctx); err != nil {
			r.Failures = append(r.Failures, fmt.Errorf("%s: %w", p.name, err))
		}
	}
	return nil
}
