package synccount

import (
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This file compares silos with the published algorithms. It first checks that the algorithms, as published.go has them,
// give the paper's counts within 10 %. Then silos must send no more entries than the best of them, on the same network.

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

// Published runs five published algorithms and compares their counts with the published ones. Then it runs silos beside the
// best of them. It takes a minute; short runs the first workload only.
func Published(r *report.Report, short bool, progress io.Writer) error {
	some := experiments
	if short {
		some = some[:1]
	}

	theirs := &report.Section{Title: "published algorithms: entries sent", Columns: report.Row{"experiment", "algorithm", "here", "published"}}
	ours := &report.Section{
		Title:   "silos beside " + best.name + " on the same network",
		Columns: report.Row{"experiment", "faults", "entries", best.name, "messages", best.name},
		Notes: []string{
			"Faults are the share of messages that are lost, and of those that arrive twice. Lost messages count as sent.",
			"Silos send each change at once. The published algorithms send once a second.",
		},
	}

	r.Sections = append(r.Sections, theirs, ours)
	for i, e := range some {
		fmt.Fprintf(progress, "%s (%d of %d)\n", e.name, i+1, len(some))
		o, err := sharedOverlay(e.overlay)
		if err != nil {
			return err
		}

		reliable := network{overlay: o, seed: seed}
		if err := errors.Join(e.reproduce(r, theirs, reliable), e.compare(r, ours, reliable),
			e.compare(r, ours, network{overlay: o, faults: faulty, seed: seed})); err != nil {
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
	s.Rows = append(s.Rows, report.Row{e.name, faults, ours.entries, theirs.entries, ours.messages, theirs.messages})
	r.AtMost(fmt.Sprintf("%s, faults %s: entries that silos send", e.name, faults), float64(ours.entries), float64(theirs.entries))

	return nil
}
