// Command change measures what it costs to change an application that has data.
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
)

// part is one measurement. It adds its sections and bars to the report, and says on stderr what it is doing.
type part struct {
	name    string
	measure func(ctx context.Context, r *report.Report, short bool, stderr io.Writer) error
}

var parts = []part{
	{"sets", sets},
	{"backfill", backfills},
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	var names []string
	for _, p := range parts {
		names = append(names, p.name)
	}
	c := report.Command{
		Name: "bench/change", Results: "change.json", Parts: names,
		About: "It measures what it costs to change an application that has data, in a few minutes.",
	}
	c.Measure = func(ctx context.Context, short bool, _ string, stderr io.Writer) *report.Report {
		r := &report.Report{Environment: report.Machine() + "; parts: " + strings.Join(c.Parts, ", ")}
		for _, p := range parts {
			if !slices.Contains(c.Parts, p.name) {
				continue
			}
			if err := p.measure(ctx, r, short, stderr); err != nil {
				r.Failures = append(r.Failures, fmt.Errorf("%s: %w", p.name, err))
			}
		}
		return r
	}
	code := c.Run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}
