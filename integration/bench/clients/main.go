package main

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

func main() { program.Main() }

var program = report.Program{{
	Name: "bench/clients", Results: "soak-clients.json", Roles: roles,
	About: "Measures what silos keep of 1,000 clients that come and go, half of them killed; 13 minutes, 4 GB.",
	Parts: func(r *report.Run) []report.Part {
		return []report.Part{{Measure: func(ctx context.Context) error { return report.Plan(r, fullPlan, shortPlan).measure(ctx, r) }}}
	},
}}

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
