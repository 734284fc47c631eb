package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/martinelli-go/martinelli/samples/adcounter/experiment"
)

type report struct {
	OK    bool               `json:"ok"`
	Base  experiment.Setting `json:"base"`
	Sweep experiment.Sweep   `json:"series"`
	Plots []string           `json:"plots"`
}

func (r report) print(out io.Writer, asJSON bool) error {
	if asJSON {
		e := json.NewEncoder(out)
		e.SetIndent("", "  ")
		return e.Encode(r)
	}

	var b strings.Builder
	s := r.Base
	fmt.Fprintf(&b, "Impressions %v; %d phones, period %d, online %d, offline %d, allowance %d.\n",
		(*numbers)(&s.Impressions), s.Phones, s.Period, s.Online, s.Offline, s.Allowance)

	for _, series := range r.Sweep {
		fmt.Fprintf(&b, "\n%s\n%s\n", series.Label, tableOf(series))
	}

	b.WriteString("Over: shown beyond the order. Under: missing when plain counters had filled the order.\n\n")
	if r.OK {
		replies := 0
		for _, result := range r.Sweep.Results() {
			replies += result.LostReplies
		}
		fmt.Fprintf(&b, "%d replies were lost. Every impression was counted once, and every run kept its bound.\n", replies)
	}

	for _, file := range r.Plots {
		fmt.Fprintln(&b, "wrote", file)
	}

	_, err := io.WriteString(out, b.String())
	return err
}

func tableOf(s experiment.Series) string {
	const plain, bounded = "plain counters", "bounded counters"
	percent := func(p float64) string { return fmt.Sprintf("%.1f %%", p) }
	t := table.NewWriter()
	t.SetStyle(table.StyleLight)
	t.Style().Format.RowAlign = text.AlignRight
	t.AppendHeader(table.Row{"", plain, plain, plain, plain, bounded, bounded, bounded, bounded}, table.RowConfig{AutoMerge: true})
	t.AppendHeader(table.Row{s.Name, "shown", "counted", "over", "bound", "shown", "counted", "over", "under"})

	for _, p := range s.Points {
		t.AppendRow(table.Row{
			p.Value,
			p.Plain.Shown, p.Plain.Counted, percent(p.Plain.OverPercent), percent(p.Plain.BoundPercent),
			p.Bounded.Shown, p.Bounded.Counted, percent(p.Bounded.OverPercent), percent(p.Bounded.UnderPercent),
		})
	}

	return t.Render()
}
