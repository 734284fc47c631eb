package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/martinelli-go/martinelli/cluster"
)

// maxListedTurns is how many of the longest turns of all silos are printed. The output of --json includes more.
const maxListedTurns = 10

// printTurns prints the calls that have run for the longest, if any run.
func printTurns(w io.Writer, r *cluster.Report) {
	type turn struct {
		cluster.LongTurn
		silo string
	}

	var all []turn
	hidden := false
	for _, s := range r.Silos {
		for _, t := range s.Turns {
			all = append(all, turn{t, s.Addr})
			hidden = hidden || t.KeyHidden
		}
	}

	if len(all) == 0 {
		return
	}

	slices.SortStableFunc(all, func(a, b turn) int { return cmp.Compare(b.Seconds, a.Seconds) })
	t := newTable("longest turns", "method", "silo", "runs for", "since")
	for _, longTurn := range all[:min(len(all), maxListedTurns)] {
		grain := longTurn.Kind + "/" + longTurn.Key
		if longTurn.KeyHidden {
			grain = longTurn.Kind + "/…"
		}

		t.AppendRow(table.Row{
			printable(grain),
			printable(longTurn.Method),
			printable(longTurn.silo),
			fmt.Sprintf("%.1f s", longTurn.Seconds),
			longTurn.Began.UTC().Format(time.DateTime + "Z"),
		})
	}

	render(w, t)
	if hidden {
		fmt.Fprintln(w, "Keys of grains are shown to administrators (Config.Operators).")
	}
}
