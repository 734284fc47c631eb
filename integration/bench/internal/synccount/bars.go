package synccount

import (
	"fmt"
	"io"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This file compares what silos send with the least that is possible, where each update reaches each other node exactly
// once. It does so for 50 silos that are all linked, and for partial meshes, without and with lost and doubled messages.

const (
	silos = 50
	// siloWrites is how often each of them writes, once a second. That spans two periodic comparisons of each pair.
	siloWrites = 25

	// What may be sent, in multiples of the least possible.
	mostEverywhere, mostReliable, mostFaulty = 1.1, 1.3, 1.6
)

// meshes are the published workloads on the published mesh, and one on a larger mesh.
var meshes = []experiment{
	{name: "counter, mesh of 15", overlay: "partialmesh-15", workload: counters},
	{name: "set, mesh of 15", overlay: "partialmesh-15", workload: sets},
	{name: "map, mesh of 15", overlay: "partialmesh-15", workload: registerMaps},
	{name: "set, mesh of 50", overlay: "partialmesh-50", workload: sets},
}

// Bars adds two sections to a report, and the bars of a variable that is Everywhere on 50 silos and of partial meshes. It
// writes a line to progress for each run. short runs the first of the partial meshes only.
func Bars(r *report.Report, short bool, progress io.Writer) error {
	t := newTables(r)
	fmt.Fprintf(progress, "Everywhere on %d silos\n", silos)

	for _, faults := range []float64{0, faulty} {
		if err := t.everywhere(faults); err != nil {
			return fmt.Errorf("%d silos: %w", silos, err)
		}
	}

	some := meshes
	if short {
		some = some[:1]
	}

	for i, e := range some {
		fmt.Fprintf(progress, "%s (%d of %d)\n", e.name, i+1, len(some))
		if err := t.mesh(e); err != nil {
			return fmt.Errorf("%s: %w", e.name, err)
		}
	}

	return nil
}

// tables is the part of a report that Bars fills.
type tables struct {
	*report.Report
	entries, messages *report.Section
}

func newTables(r *report.Report) tables {
	t := tables{r, &report.Section{
		Title:   "silos beside the least possible",
		Columns: report.Row{"experiment", "faults", "entries", "least", "announcements", "bytes of metadata"},
		Notes: []string{
			"Faults are the share of messages that are lost, and of those that arrive twice. Lost messages count as sent.",
			"Counts begin when the nodes first meet, so they include the making of the trees.",
		},
	}, &report.Section{
		Title:   "messages of silos, by what they carry",
		Columns: report.Row{"experiment", "faults", "all", "entries", "announcements", "acknowledgements", "notes", "hashes, digests"},
		Notes:   []string{"Notes graft, prune and settle. The rest of all are probes and the ends of comparisons."},
	}}

	r.Sections = append(r.Sections, t.entries, t.messages)
	return t
}

func (t tables) add(name string, net network, sent traffic) {
	faults := report.Percent(net.faults)
	t.entries.Rows = append(t.entries.Rows, report.Row{name, faults, sent.entries, sent.least, sent.announcements, sent.metadata})
	t.messages.Rows = append(t.messages.Rows, report.Row{name, faults, sent.messages, sent.carrying, sent.announcing, sent.acks, sent.notes, sent.comparisons})
}

// everywhere has all silos add to one set, and counts the messages that carry each element.
func (t tables) everywhere(faults float64) error {
	links := map[int]int{}
	most := 0
	w := sets
	w.updates = siloWrites

	w.carried = func(delta *crdt.GSet[int]) {
		for element := range delta.All() {
			links[element]++
			most = max(most, links[element])
		}
	}

	net := network{overlay: fullMesh(silos), faults: faults, seed: seed}
	sent, err := w.ours(net)
	if err != nil {
		return err
	}

	name := fmt.Sprintf("Everywhere on %d silos", silos)
	t.add(name, net, sent)
	if faults > 0 {
		t.Figure(fmt.Sprintf("%s, faults %s: links that a write crosses, mean", name, report.Percent(faults)), float64(sent.entries)/(silos*siloWrites))
		return nil
	}

	t.AtMost(fmt.Sprintf("%s: links that a write crosses, worst of %d", name, len(links)), float64(most), mostEverywhere*(silos-1))
	return nil
}

func (t tables) mesh(e experiment) error {
	o, err := sharedOverlay(e.overlay)
	if err != nil {
		return err
	}

	for _, run := range []struct{ faults, most float64 }{{0, mostReliable}, {faulty, mostFaulty}} {
		net := network{overlay: o, faults: run.faults, seed: seed}
		sent, err := e.workload.ours(net)
		if err != nil {
			return err
		}

		t.add(e.name, net, sent)
		t.AtMost(fmt.Sprintf("%s, faults %s: entries sent / least possible", e.name, report.Percent(net.faults)),
			float64(sent.entries)/float64(sent.least), run.most)
	}

	return nil
}
