package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/martinelli-go/martinelli/cluster"
)

// This file has the flags and the tables of the command flow, which shows the running dataflow graph. program.runReadCommand gets
// the graph from cluster.Inspect, as Report.Flow. flow_svg.go draws the same graph for --svg.

const flowHelp = `The first table lists the sources, the operators with the sizes of their outputs, and the copies that readers
on silos use. Readers in clients are not shown. An operator starts when it is first read.

  NAME (2/4)    one partition of a node that is split by key; a node of the kind gather combines the partitions
  NAME (local)  the silo computes it from its own replicas, for readers that are cut off
  NAME (copy)   the copy of the output that the readers on the silo share
  NAME@CODE     the running builds compute the node differently; each CODE identifies one version

The second table lists the edges. The silos are sampled twice, --interval apart.

  rate          elements added or removed per second, excluding snapshots
  lag           the time from the arrival of the last change at the receiver's silo until it was applied;
                0 if the edge is idle; if it is behind, the time since it was last known to be up to date

States other than running:

  starting      it has no output yet
  behind        it was last known to be up to date more than a second ago
  cut off       an upstream node is unreachable; detected only if all sources are Everywhere
  failed        it has failed and is being retried; its incoming edges are closed
  absent        it has been requested, but is not running on its silo
  unknown       its silo did not report it

The exit code is 1 if a node has failed or is cut off. The error of a failed node may quote an element, so it is
shown only to the administrators in Config.Operators. It never appears in the picture.

`

// flowInterval is the default time between the two samples.
const flowInterval = time.Second

// flowFlags adds the flags that only the command flow has.
func flowFlags(f *flag.FlagSet, interval *time.Duration, svg *string) {
	f.Func("interval", fmt.Sprintf("`duration` between the two samples (default %v)", flowInterval), func(text string) (err error) {
		*interval, err = time.ParseDuration(text)
		if err != nil || *interval <= 0 {
			return errors.New("a positive number with a unit is needed: 500ms, 5s")
		}
		return nil
	})

	f.Func("svg", "also draw the graph into this `file`, which is overwritten if it exists", func(path string) error {
		*svg = path
		if path == "" || path[0] == '-' {
			return errors.New("the name of a file is needed: flow.svg")
		}
		return nil
	})
}

func printFlow(w io.Writer, r *cluster.Report) {
	if len(r.Flow.Nodes) > 0 {
		t := newTable("node", "kind", "silo", "elements", "state")
		for _, n := range r.Flow.Nodes {
			elements := noValue
			if n.Elements != nil {
				elements = strconv.FormatUint(*n.Elements, 10)
			}
			t.AppendRow(table.Row{printable(n.Label()), orNone(n.Kind), orNone(n.Silo), elements, n.State})
		}

		render(w, t)
	}

	if len(r.Flow.Edges) > 0 {
		t := newTable("from", "to", "on silo", "rate", "lag", "state")
		for _, e := range r.Flow.Edges {
			t.AppendRow(table.Row{printable(e.From.Label()), printable(e.To.Label()), printable(e.To.Silo), rateText(e), lagText(e), e.State})
		}
		render(w, t)
	}

	for _, note := range flowNotes(r) {
		fmt.Fprintln(w, printable(note))
	}
}

// flowNotes returns notes that explain what the graph lacks and, if it is empty, why.
func flowNotes(r *cluster.Report) (notes []string) {
	for _, s := range r.Silos {
		switch {
		case s.Silent != "": // Silent is the reason why the silo did not answer
			notes = append(notes, fmt.Sprintf("Silo %s is not shown: it does not answer.", s.Addr))
		case s.OlderBuild:
			notes = append(notes, fmt.Sprintf("Silo %s is not shown: its build is older.", s.Addr))
		}
	}

	empty := "No operator runs"
	if len(notes) > 0 {
		empty += " on the other silos"
	}

	switch {
	case len(r.Flow.Nodes) > 0 || len(notes) == len(r.Silos):
		return notes
	case r.Flow.Declared == 0:
		return append(notes, empty+": Config.Grains has none.")
	}

	return append(notes, fmt.Sprintf("%s (%d declared). An operator starts at its first reader.", empty, r.Flow.Declared))
}

func orNone(s string) string { return cmp.Or(printable(s), noValue) }

func rateText(e cluster.FlowEdge) string {
	switch {
	case e.Rate == nil:
		return noValue
	case *e.Rate < 10:
		return fmt.Sprintf("%.2g/s", *e.Rate)
	}

	return fmt.Sprintf("%.0f/s", *e.Rate)
}

func lagText(e cluster.FlowEdge) string {
	switch {
	case e.State == cluster.FlowClosed:
		return noValue
	case e.Lag >= 1:
		return fmt.Sprintf("%.1f s", e.Lag)
	case e.Lag == 0 || e.Lag >= 0.01:
		return fmt.Sprintf("%.0f ms", 1000*e.Lag)
	}

	return fmt.Sprintf("%.2f ms", 1000*e.Lag)
}
