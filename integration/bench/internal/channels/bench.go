// Package channels measures what large transfers do to small calls: three processes on this machine,
// small calls between all pairs, and with them nothing, transfers of 64 MiB between all pairs on their own
// channel, or the same transfers on the connections of the calls. It ends with a table of bars.
//
//	go run ./integration/bench channels [--short] [--json]
//
// The three take turns, so that whatever else happens on the machine happens to all of them; every figure is
// the median of the rounds, every ratio the median of the rounds' ratios. Each process makes a call of 100
// bytes to each other one, waits for the answer and for a millisecond, and again, and notes how long each
// answer took, until the last transfer has ended. Transfers follow each other without pause; on their
// channel they have the default rate, on shared connections there is none.
package channels

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// Benchmark is bench channels.
var Benchmark = report.Benchmark{
	Name: "bench channels", Results: "channels.json", Roles: child.Roles{role: serve},
	About: "Measures small calls beside transfers of 64 MiB; some minutes, 2 GB.",
	Parts: func(r *report.Run) []report.Part {
		p := report.Plan(r, plan{processes: 3, rounds: 7, phase: 5 * time.Second}, plan{processes: 3, rounds: 1, phase: 2 * time.Second})
		return []report.Part{{Measure: func(ctx context.Context) error { return measure(ctx, r, p) }}}
	},
}

type plan struct {
	processes, rounds int
	phase             time.Duration
}

// The phases of a round.
const (
	quiet    = "quiet"
	channels = "channels"
	shared   = "shared"
)

var phases = []string{quiet, channels, shared}

// figures of one phase, for each round: times of calls in nanoseconds, and MiB a second in all.
type figures struct{ p50, p99, rate []float64 }

func measure(ctx context.Context, r *report.Run, p plan) error {
	rounds := map[string]*figures{quiet: {}, channels: {}, shared: {}}
	if err := run(ctx, r, p, rounds); err != nil {
		return err
	}

	s := &report.Section{
		Title:   fmt.Sprintf("Calls of 100 B between all pairs of %d processes, medians of %d rounds", p.processes, p.rounds),
		Columns: report.Row{"beside", "p50", "p99", "transfers, MiB/s in all"},
		Notes:   []string{"shared: one message of 64 MiB after the other on the connections of the calls"},
	}

	for _, phase := range phases {
		f := rounds[phase]
		s.Rows = append(s.Rows, report.Row{phase, report.Nanos(stats.Median(f.p50)), report.Nanos(stats.Median(f.p99)), report.Number(stats.Median(f.rate))})
	}

	r.Sections = append(r.Sections, s)
	apart := rounds[channels]
	r.Beside(report.RoundTrip(1<<20), "transfers on their channel: time for 1 MiB", 1e9/stats.Median(apart.rate), 17)
	r.AtMost("p99 of calls beside them / quiet p99", stats.Ratio(apart.p99, rounds[quiet].p99), 4)
	r.AtMost("p99 of calls beside them / p99 on shared connections", stats.Ratio(apart.p99, rounds[shared].p99), 0.25)

	return nil
}
