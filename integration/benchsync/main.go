// Command benchsync counts what 15 replicas send each other until all have every update, and ends with a table of bars.
//
//	go run ./integration/benchsync [--short] [--json]
//
// It runs five published algorithms in the simulator, and compares their counts with the published ones. Then it runs
// the synchronisation of silos beside the best of them, on a reliable network and on one that loses and duplicates
// messages. Counts are exact: they depend on the seed alone. The overlays are read from ../shared/data/overlays.json.
//
// It exits 0 when it could measure, even if a bar is missed, and says so; 1 when it could not; 2 for flags that it does
// not know. The bars are written to integration/results/sync.json too.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

func main() { os.Exit(command.Run(context.Background(), os.Args[1:], os.Stdout, os.Stderr)) }

var command = report.Command{
	Name:    "benchsync",
	About:   "Counts what replicas send each other, beside five published algorithms; one minute.",
	Results: "sync.json",
	Measure: func(_ context.Context, short bool, _ string, stderr io.Writer) *report.Report {
		some := experiments
		if short {
			some = some[:1]
		}
		r := &report.Report{Environment: report.Machine()}
		if err := measure(r, some, stderr); err != nil {
			r.Failures = append(r.Failures, fmt.Errorf("not measured: %w", err))
		}
		return r
	},
}

// experiment is a workload on an overlay.
type experiment struct {
	name, overlay string
	workload      interface {
		published(network, algorithm) (traffic, error)
		ours(network) (traffic, error)
	}
	baseline [len(algorithms)]int // entries sent, by Enes et al.
}

var experiments = []experiment{
	{"counter, mesh", "partialmesh-15", counters, [...]int{90_224, 90_208, 90_174, 89_920, 68_649}},
	{"set, mesh", "partialmesh-15", sets, [...]int{4_735_324, 4_601_128, 4_585_703, 89_944, 68_919}},
	{"set, tree", "tree-15", sets, [...]int{2_187_255, 2_149_624, 21_000, 42_000, 21_000}},
	{"map, mesh", "partialmesh-15", registerMaps, [...]int{5_481_460, 5_513_412, 5_525_416, 629_388, 482_454}},
}

const (
	mostDeviation = 10   // per cent of a published count
	faulty        = 0.05 // see network.faults
	seed          = 1
)

func measure(r *report.Report, some []experiment, stderr io.Writer) error {
	root, err := report.ModuleRoot()
	if err != nil {
		return err
	}
	theirs := &report.Section{Title: "published algorithms: entries sent", Columns: report.Row{"experiment", "algorithm", "here", "published"}}
	ours := &report.Section{
		Title:   "silos beside " + best.name + " on the same network",
		Columns: report.Row{"experiment", "faults", "entries", best.name, "messages", best.name, "bytes of metadata"},
		Notes: []string{
			"Faults are the share of messages that are lost, and of those that arrive twice. Lost messages count as sent.",
			"Silos send each change at once. The published algorithms send once a second.",
		},
	}
	r.Sections = append(r.Sections, theirs, ours)
	for i, e := range some {
		fmt.Fprintf(stderr, "%s (%d of %d)\n", e.name, i+1, len(some))
		o, err := readOverlay(filepath.Join(root, "..", "shared", "data", "overlays.json"), e.overlay)
		if err != nil {
			return err
		}
		reliable := network{overlay: o, seed: seed}
		if err := errors.Join(e.reproduce(r, theirs, reliable), e.compare(r, ours, reliable), e.compare(r, ours, network{o, faulty, seed})); err != nil {
			return fmt.Errorf("%s: %w", e.name, err)
		}
	}
	return nil
}

// reproduce runs the published algorithms.
func (e experiment) reproduce(r *report.Report, s *report.Section, net network) error {
	deviation := 0.0
	for i, a := range algorithms {
		sent, err := e.workload.published(net, a)
		if err != nil {
			return fmt.Errorf("%s: %w", a.name, err)
		}
		s.Rows = append(s.Rows, report.Row{e.name, a.name, sent.entries, e.baseline[i]})
		deviation = max(deviation, 100*math.Abs(float64(sent.entries)/float64(e.baseline[i])-1))
	}
	r.AtMost(e.name+": largest deviation from a published count, %", deviation, mostDeviation)
	return nil
}

// compare runs silos and the best published algorithm.
func (e experiment) compare(r *report.Report, s *report.Section, net network) error {
	theirs, err := e.workload.published(net, best)
	if err != nil {
		return fmt.Errorf("%s: %w", best.name, err)
	}
	ours, err := e.workload.ours(net)
	if err != nil {
		return fmt.Errorf("silos: %w", err)
	}
	faults := report.Percent(net.faults)
	s.Rows = append(s.Rows, report.Row{e.name, faults, ours.entries, theirs.entries, ours.messages, theirs.messages, ours.metadata})
	r.AtMost(fmt.Sprintf("%s, faults %s: entries that silos send", e.name, faults), float64(ours.entries), float64(theirs.entries))
	return nil
}
