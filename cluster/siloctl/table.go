package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/martinelli-go/martinelli/cluster"
)

// This file prints a cluster.Report as the tables of the commands status, members, grains and slots. It also has the helpers for
// tables that all commands use. Every string that comes from a silo goes through printable. SiloReport.Silent is the reason why a
// silo did not answer, and is empty if it did.

func printStatus(w io.Writer, r *cluster.Report) {
	health := "healthy"
	switch {
	case !r.Healthy():
		health = "not healthy, " + pluralize(len(r.Problems), "problem")
	case r.Degraded():
		health = "degraded"
	}

	if r.Degraded() {
		health += ", " + pluralize(len(r.Troubles), "trouble")
	}

	leader := "nobody"
	if r.Leader != "" {
		leader = fmt.Sprintf("%s, term %d", printable(r.Leader), r.Term)
	}

	ledger := "nobody"
	if r.LedgerLeader != "" {
		ledger = printable(r.LedgerLeader)
	}
	if r.UnreachedLeader != "" {
		leader = printable(r.UnreachedLeader) + ", which does not answer"
	}
	if r.UnreachedLedgerLeader != "" {
		ledger = printable(r.UnreachedLedgerLeader) + ", which does not answer"
	}

	fmt.Fprintf(w, "cluster     %s\nhealth      %s\nmembership  %d\nleader      %s\nledger      %s\n%s\n",
		printable(r.Cluster), health, r.View, leader, ledger, undeclaredLine(r))
	hasZones := slices.ContainsFunc(r.Silos, func(s cluster.SiloReport) bool { return s.Zone != "" })
	hasCallRates := slices.ContainsFunc(r.Silos, func(s cluster.SiloReport) bool { return s.CallRate > 0 })
	withOptional := func(row table.Row, zone string, rate any) table.Row {
		if hasCallRates {
			row = append(row, rate)
		}

		if hasZones {
			return slices.Insert(row, 1, any(zone))
		}

		return row
	}

	t := newTable(withOptional(table.Row{"silo", "state", "answers", "membership", "applied", "slots", "disk", "version"}, "zone", "calls/s")...)
	for _, s := range r.Silos {
		row := table.Row{printable(s.Addr), printable(s.State), "yes", s.View, s.Applied, s.Slots, diskUsageText(s.Disk), printable(s.Version)}
		if s.Silent != "" {
			row = table.Row{printable(s.Addr), printable(s.State), "no", noValue, noValue, s.Slots, noValue, noValue}
		}
		t.AppendRow(withOptional(row, printable(cmp.Or(s.Zone, noValue)), s.CallRate))
	}

	render(w, t)
	if len(r.Ledgers) > 0 {
		printLedgers(w, r.Ledgers)
	}
	if len(r.Relocations) > 0 {
		printRelocations(w, r.Relocations)
	}
	if r.Region != nil {
		printRegion(w, r.Region)
	}
}

func pluralize(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func printRelocations(w io.Writer, all []cluster.Relocation) {
	t := newTable("kind", "moved", "membership", "because")
	for _, r := range all {
		moved := "back to all silos"
		if r.WithLedger {
			moved = "to its ledger's leader"
		}

		t.AppendRow(table.Row{printable(r.Kind), moved, r.Since, printable(r.Because)})
	}

	render(w, t)
}

func printLedgers(w io.Writer, all []cluster.LedgerReport) {
	t := newTable("ledger", "leader", "term", "applied", "prepares", "replicas")
	for _, l := range all {
		var replicas []string
		for _, m := range l.Replicas {
			name := printable(cmp.Or(m.Addr, string(m.ID)))
			switch {
			case !m.Voter:
				name += " (no vote)"
			case !m.Current && l.Leader != "":
				name += " (behind)"
			}

			replicas = append(replicas, name)
		}

		t.AppendRow(table.Row{l.Number, printable(cmp.Or(l.Leader, "unknown")), l.Term, l.Applied, l.Prepares, cmp.Or(strings.Join(replicas, ", "), noValue)})
	}

	render(w, t)
}

// diskUsageText formats the share of a silo's disk that is used.
func diskUsageText(d *cluster.Disk) string {
	if d == nil {
		return noValue
	}
	return fmt.Sprintf("%.0f %%", math.Floor(100*d.Full()))
}

func printMembers(w io.Writer, r *cluster.Report) {
	t := newTable("silo", "state", "since", "log", "incarnation", "labels", "remarks", "store id")
	for _, s := range r.Silos {
		log := s.Log
		if s.Leads {
			log += ", leads"
		}
		if s.LeadsLedger {
			log += ", leads the ledger"
		}

		incarnation, since := noValue, noValue
		if s.Since != 0 {
			since = fmt.Sprintf("membership %d", s.Since)
		}
		if s.Incarnation != 0 {
			incarnation = strconv.FormatUint(s.Incarnation, 10)
		}

		t.AppendRow(table.Row{printable(s.Addr), printable(s.State), since, printable(log), incarnation, labels(s), remarks(s), printable(string(s.ID))})
	}

	render(w, t)
}

func labels(s cluster.SiloReport) string {
	var all []string
	for _, name := range sortedKeys(s.Labels) {
		all = append(all, printable(name+"="+s.Labels[name]))
	}
	return strings.Join(all, " ")
}

// remarks describes whether the leader of the membership log suspects that a silo is dead, and how many slots are moving away
// from it.
func remarks(s cluster.SiloReport) string {
	var all []string
	if x := s.Suspect; x != nil {
		all = append(all, fmt.Sprintf("silent for %.1f s", x.Silent))
		if x.Votes > 0 {
			all = append(all, fmt.Sprintf("not reached by %d", x.Votes))
		}
		if x.Condemned { // the leader no longer renews the silo's lease
			all = append(all, "given no lease")
		}
	}

	if s.Moving > 0 {
		all = append(all, fmt.Sprintf("%d slots are moving away", s.Moving))
	}

	return strings.Join(all, ", ")
}

// printGrains prints the grains, the variables and operators if there are any, and the turns that have run for the longest.
func printGrains(w io.Writer, r *cluster.Report) {
	render(w, countsTable(r, "kind", func(s cluster.SiloReport) (map[string]int, bool) { return s.Grains, true }))
	for _, t := range []table.Writer{
		countsTable(r, "variable", func(s cluster.SiloReport) (map[string]int, bool) { return s.Variables, !s.OlderBuild }),
		countsTable(r, "operator", func(s cluster.SiloReport) (map[string]int, bool) { return s.Operators, !s.OlderBuild }),
	} {
		if t.Length() > 0 {
			render(w, t)
		}
	}

	printTurns(w, r)
}

// countsTable returns a table with a row for each kind, and a column for each silo that reported its counts.
func countsTable(r *cluster.Report, title string, countsOf func(cluster.SiloReport) (counts map[string]int, reported bool)) table.Writer {
	kinds := map[string]int{}
	header := []any{title}
	var columns []map[string]int
	for _, s := range r.Silos {
		counts, reported := countsOf(s)
		if s.Silent != "" || !reported {
			continue
		}

		header = append(header, printable(s.Addr))
		columns = append(columns, counts)

		for kind, n := range counts {
			kinds[kind] += n
		}
	}

	t := newTable(append(header, "all")...)
	for _, kind := range sortedKeys(kinds) {
		row := table.Row{printable(kind)}
		for _, counts := range columns {
			row = append(row, counts[kind])
		}
		t.AppendRow(append(row, kinds[kind]))
	}

	return t
}

func printSlots(w io.Writer, r *cluster.Report) {
	held, moving := 0, 0
	share := func(n int) string { return fmt.Sprintf("%.1f %%", 100*float64(n)/float64(max(r.Slots, 1))) }
	t := newTable("silo", "state", "held", "share", "moving away")
	for _, s := range r.Silos {
		held += s.Slots
		moving += s.Moving
		t.AppendRow(table.Row{printable(s.Addr), printable(s.State), s.Slots, share(s.Slots), s.Moving})
	}

	if unassigned := r.Slots - held; unassigned != 0 {
		t.AppendRow(table.Row{"nobody", noValue, unassigned, share(unassigned), noValue})
	}

	t.AppendFooter(table.Row{"all", "", r.Slots, "", moving})
	render(w, t)
}

// noValue is the placeholder for a table cell without a value.
const noValue = "–"

// numericColumns are the headings of the columns that are aligned to the right.
var numericColumns = []string{"membership", "applied", "slots", "share", "incarnation", "held", "moving away", "disk", "runs for", "elements", "rate", "lag"}

func newTable(columns ...any) table.Writer {
	t := table.NewWriter()
	var configs []table.ColumnConfig
	for _, name := range numericColumns {
		configs = append(configs, table.ColumnConfig{Name: name, Align: text.AlignRight, AlignHeader: text.AlignLeft, AlignFooter: text.AlignRight})
	}

	t.SetColumnConfigs(configs)
	t.SetStyle(table.StyleLight)
	t.Style().Format = table.FormatOptions{} // do not change the case of addresses and kinds
	t.AppendHeader(columns)

	return t
}

func render(w io.Writer, t table.Writer) { fmt.Fprintln(w, t.Render()) }

// printable replaces the unprintable characters in s, which could move a terminal's cursor. Names arrive over the network.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if !strconv.IsPrint(r) {
			return '?'
		}
		return r
	}, s)
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
