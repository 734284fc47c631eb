package scale

import (
	"context"
	"fmt"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/martinelli-go/martinelli/integration/bench/internal/trial"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This file has the parts lasp, large and counts, which run experiments of package trial in the simulator. In the first two,
// all nodes increment one counter, and the parts report traffic, memory and convergence. counts checks that the standard
// experiments repeat exactly.

// published is what Lasp sent in this scenario over HyParView, by the figures of its authors.
var published = map[int]string{32: "89", 64: "255", 128: "809", 256: "2900", 512: "11000", 1024: "41900"}

// counter runs a setting, and adds a row to the section.
func (b *bench) counter(ctx context.Context, s trial.Setting, section *report.Section) (trial.Result, error) {
	b.Say("counter: %d nodes for %v", s.Nodes, s.Duration)
	last := time.Now()
	r, err := trial.Run(ctx, s, trial.Options{Memory: true, Progress: func(share float64) {
		if time.Since(last) > 15*time.Second {
			b.Say("  %.0f %%", 100*share)
			last = time.Now()
		}
	}})
	if err != nil {
		return r, err
	}

	lasp := report.None
	if s == trial.Lasp(s.Nodes) {
		lasp = published[s.Nodes]
	}

	section.Columns = report.Row{"nodes", "MB sent", "Lasp's MB", "MB of the overlay", "messages", "× least", "s to converge", "KB a node", "real s"}
	section.Rows = append(section.Rows, report.Row{s.Nodes, report.Number(float64(r.Bytes) / 1e6), lasp,
		report.Number(float64(r.Bytes-r.SyncBytes) / 1e6), r.Messages, fmt.Sprintf("%.3f", r.Overhead()),
		report.Number(float64(r.Converged)), report.Number(float64(r.Memory) / 1e3), report.Number(float64(r.Took))})

	if r.Failure != "" {
		section.Notes = append(section.Notes, fmt.Sprintf("%d nodes did NOT converge: %s.", s.Nodes, r.Failure))
	}

	return r, nil
}

func (b *bench) lasp(ctx context.Context) error {
	sizes := []int{32, 64, 128, 256, 512, 1024}
	duration := trial.Lasp(0).Duration
	if b.Short {
		sizes = sizes[:3]
		duration = 60
	}

	section := &report.Section{
		Title: fmt.Sprintf("Lasp's counter over HyParView: each node adds 1 every 10 s and synchronises every 5 s, for %v", duration),
		Notes: []string{
			"Each is a node of package mesh with a variable.GCounter. Bytes are encoded packets, from the first join on, without the headers of TCP and IP.",
			"Memory is the greatest live heap of all samples, the simulator's included.",
		},
	}

	b.Sections = append(b.Sections, section)
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // the live heap is small, and each batch leaves garbage

	var last trial.Result
	var took trial.Seconds
	converged, memory := 0, 0
	for _, nodes := range sizes {
		s := trial.Lasp(nodes)
		s.Duration = duration
		r, err := b.counter(ctx, s, section)
		if err != nil {
			return err
		}

		if r.Failure == "" {
			converged++
		}

		last = r
		took = took + r.Took
		memory = max(memory, r.Memory)
	}

	b.Exactly("counter: sizes that converge", converged, len(sizes))
	b.AtMost(fmt.Sprintf("counter, %d nodes, %v: GB sent in all", last.Nodes, duration), float64(last.Bytes)/1e9, 1)
	b.AtMost("counter: KB of memory a node, at the worst size", float64(memory)/1e3, 200)
	b.Beside(report.Inserts(9), "counter: real time of the series", float64(took.Duration()), 26)

	return nil
}

func (b *bench) large(ctx context.Context) error {
	s := trial.Lasp(10_000)
	s.Duration = 20
	if b.Short {
		s.Nodes = 500
	}

	// By default the heap would grow to twice the states. They hold few pointers, so collecting often is cheap.
	defer debug.SetGCPercent(debug.SetGCPercent(25))
	defer debug.FreeOSMemory()

	section := &report.Section{Title: fmt.Sprintf("The same counter for %v", s.Duration)}
	b.Sections = append(b.Sections, section)
	r, err := b.counter(ctx, s, section)
	if err != nil {
		return err
	}

	converged := s.Nodes
	if r.Failure != "" {
		converged = 0
	}

	b.Exactly(fmt.Sprintf("counter, %d nodes, %v: nodes that converge", s.Nodes, s.Duration), converged, s.Nodes)
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	section.Notes = append(section.Notes, fmt.Sprintf("The process has taken %.1f GB from the system.", float64(m.Sys)/1e9))

	return nil
}

func (b *bench) counts(ctx context.Context) error {
	wines, err := trial.LoadWines(filepath.Join(b.Root, trial.WinesDir))
	if err != nil {
		return err
	}

	settings := trial.Standard()
	if b.Short {
		settings = settings[:7]
	}

	b.Say("counts: %d standard scenarios, twice", len(settings))
	repeated, committed := 0, 0
	for _, s := range settings {
		var counts [2]string
		for i := range counts {
			r, err := trial.Run(ctx, s, trial.Options{Wines: wines})
			if err != nil {
				return err
			}
			counts[i] = r.Counts()
		}

		if counts[0] == counts[1] {
			repeated++
		}

		if counts[0] == trial.Committed(s) {
			committed++
		} else {
			b.Say("  now:       %s\n  committed: %s", counts[0], trial.Committed(s))
		}
	}

	b.Exactly("standard scenarios with the same counts in two runs", repeated, len(settings))
	b.Exactly("standard scenarios with the committed counts", committed, len(settings))
	return nil
}
