package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/internal/files"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
)

// This file implements the command export, a dataCommand. An export reads a backup, so that all its values are from the same
// moment. Unless --backup names an existing backup, the command first takes one into a temporary directory. It then streams the
// backup's records into a writer from package files. States that a provider stores outside the ledger are not in any backup: they
// are reported as missing, or read afterwards with --providers.

const exportHelp = `FILE is a new file, or - for standard output. Without --backup, the command takes a temporary backup in a directory
next to FILE. So all silos must be up, and the disk needs room for that backup. FILE is a point-in-time snapshot.

JSON Lines has one line per state, event, reminder, durable call, variable and run. CSV contains one state of one
--kind, with one column per field. Cells that a spreadsheet would evaluate or alter are prefixed with an apostrophe.
With --entries, CSV contains a map or a set, with one row per entry and one column per field.

States that Config.States stores outside the ledger are exported only with --providers. They are read one by one
after the backup, so they are not part of the snapshot. The exit code is 1 if any are missing.
`

type exportOptions struct {
	backup, format string
	providers      bool
}

func exportFlags(f *flag.FlagSet, o *dataOptions) {
	f.Func("kind", "export only the kind with this `name`; repeat the flag for several kinds", func(name string) error {
		o.kinds = append(o.kinds, name)
		return nil
	})

	f.StringVar(&o.state, "state", "", "export only the field with this `name`; requires exactly one --kind")
	f.StringVar(&o.backup, "backup", "", "read the backup in this `directory`, instead of contacting the silos")
	f.BoolVar(&o.providers, "providers", false, "also export the states stored outside the ledger, which are not part of the snapshot")
	f.BoolVar(&o.entries, "entries", false, "write the map or the set of --kind as CSV, with one row per entry")
	f.StringVar(&o.format, "format", "", "`jsonl` or csv (default: csv if FILE ends with .csv)")
}

// exportSummary is what export prints as JSON.
type exportSummary struct {
	Records  int      `json:"records"`
	Encoded  int      `json:"encoded"` // how many of the records have no JSON, or JSON that leaves something out
	Position uint64   `json:"position"`
	Missing  []string `json:"missing,omitempty"` // the kinds whose states outside the ledger were not exported
	Later    []string `json:"later,omitempty"`   // the kinds whose provider was read after that position
}

func export(ctx context.Context, r *dataInvocation) error {
	name := r.args[0]
	if r.format == "" && (r.entries || strings.EqualFold(filepath.Ext(name), ".csv")) {
		r.format = "csv"
	}

	switch {
	case slices.Contains([]string{".xlsx", ".xls", ".ods"}, strings.ToLower(filepath.Ext(name))):
		return usageError("export writes no workbook: name a .csv file, which spreadsheets open")
	case r.format != "" && r.format != "jsonl" && r.format != "csv":
		return usageError(fmt.Sprintf("--format %.50q is neither jsonl nor csv", r.format))
	case r.entries && (r.format != "csv" || r.state != ""):
		return usageError("--entries writes a map or a set as CSV: leave out --format and --state")
	case (r.format == "csv" || r.state != "") && len(r.kinds) != 1:
		return usageError("CSV and --state are for one kind: give --kind once")
	case r.providers && r.backup != "":
		return usageError("--providers asks the silos, and --backup asks none: leave one out")
	case name == "-":
		summary, err := r.exportTo(ctx, r.stdout, os.TempDir())
		return r.reportExport(r.stderr, summary, err)
	}

	file, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("%w: name a new file", err)
	}

	summary, err := r.exportTo(ctx, file, filepath.Dir(name))
	if err == nil {
		err = file.Sync()
	}

	err = errors.Join(err, file.Close())
	if err != nil { // a partial file must not be mistaken for a complete export
		err = errors.Join(err, os.Remove(name))
	}

	return r.reportExport(r.stdout, summary, err)
}

func (r *dataInvocation) reportExport(w io.Writer, summary exportSummary, err error) error {
	if err != nil {
		return err
	}

	if r.json {
		err = printJSON(w, summary)
	} else {
		_, err = fmt.Fprintf(w, "exported %s, as of position %d of the ledger\n", pluralize(summary.Records, "record"), summary.Position)
	}

	if len(summary.Later) > 0 {
		fmt.Fprintf(r.stderr, "siloctl: the saved states and journals of %s were read later, each at its own moment\n",
			printable(strings.Join(summary.Later, ", ")))
	}
	if summary.Encoded > 0 {
		fmt.Fprintf(r.stderr,
			"siloctl: warning: %d of them have no JSON, or JSON that leaves out stored fields. In JSON Lines, each says why under \"problem\"\n",
			summary.Encoded)
	}
	if err == nil && len(summary.Missing) > 0 {
		err = fmt.Errorf("the saved states and journals of %s are missing, because Config.States keeps them outside of the ledger. "+
			"Export from the cluster with --providers, while a silo hosts those states", strings.Join(summary.Missing, ", "))
	}

	return err
}

// selection returns the full names of the kinds to export. The CSV layout t is zero unless one state, or CSV, was asked for.
func (r *dataInvocation) selection(c cluster.Catalog) (kinds []string, t files.Table, err error) {
	var k cluster.StoredKind
	for _, name := range r.kinds {
		k, err = c.Kind(name)
		if err != nil {
			return nil, t, err
		}
		kinds = append(kinds, k.Name)
	}

	if r.entries {
		t, err = entriesTable(c, k.Name)
	} else if r.state != "" || r.format == "csv" {
		t.Kind = k.Name
		if r.state != "" || k.Is == "grain" {
			t.State, err = c.State(k.Name, r.state)
		} else {
			t.State, _ = c.State(k.Name, "") // zero for a kind that cannot be imported
		}
	}

	return kinds, t, err
}

// exportTo writes all selected records. If it has to take a backup, it stores the backup in a temporary directory below
// tempParent.
func (r *dataInvocation) exportTo(ctx context.Context, out io.Writer, tempParent string) (summary exportSummary, err error) {
	dir := r.backup
	live := &cluster.Data{}
	if dir == "" {
		dir, err = os.MkdirTemp(tempParent, "siloctl-export-")
		if err != nil {
			return summary, err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

		live, err = r.takeBackup(ctx, dir)
		if err != nil {
			return summary, err
		}
	}

	b, err := cluster.OpenBackup(dir)
	if err != nil {
		return summary, err
	}

	kinds, t, err := r.selection(b.Catalog)
	if err != nil {
		return summary, err
	}

	w := files.NewLinesWriter(out)
	if r.format == "csv" {
		w, err = files.NewTableWriter(out, t)
		if err != nil {
			return summary, err
		}
	}

	summary.Position = b.Backup.Position

	// Of the kinds with states outside of the ledger, only those selected for export are reported as missing. A txn.State is
	// always in the ledger.
	summary.Missing = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(append(b.Elsewhere, live.Elsewhere...)))), func(kind string) bool {
		return len(kinds) > 0 && !slices.Contains(kinds, kind) || t.State.Is == "txn.State"
	})
	all := b.Records(kinds...)
	if r.backup == "" {
		all = live.Converted(ctx, b, kinds...) // the silos migrate the values of variables that have an earlier version
	}
	if r.providers {
		all = summary.withProviders(ctx, all, live)
	}
	if r.entries {
		all = entriesOf(b.Catalog, all)
	}

	for record, err := range all {
		if err == nil {
			err = context.Cause(ctx)
		}

		if err == nil && (t.Kind == "" || t.Has(record)) {
			summary.Records++
			if record.Problem != "" {
				summary.Encoded++
			}

			if len(record.Value) > records.MostJSON {
				fmt.Fprintf(r.stderr,
					"siloctl: warning: %s/%.100s has more than %s of JSON, so import will refuse it. Export a map or a set of that size with --entries\n",
					printable(record.Kind), printable(record.Key), sizeText(records.MostJSON))
			}

			err = w.Write(record)
		}

		if err != nil {
			return summary, err
		}

		r.showProgress("wrote %s", pluralize(summary.Records, "record"))
	}

	return summary, w.Flush()
}

// entriesOf yields the entries of maps or sets.
func entriesOf(c cluster.Catalog, variables iter.Seq2[cluster.Record, error]) iter.Seq2[cluster.Record, error] {
	return func(yield func(cluster.Record, error) bool) {
		for variable, err := range variables {
			var entries []cluster.Record
			if err == nil {
				entries, err = c.Entries(variable)
			}

			if err != nil {
				yield(cluster.Record{}, err)
				return
			}

			for _, entry := range entries {
				if !yield(entry, nil) {
					return
				}
			}
		}
	}
}

func (r *dataInvocation) takeBackup(ctx context.Context, dir string) (*cluster.Data, error) {
	d, err := r.open(ctx)
	if err == nil {
		_, _, err = r.selection(d.Catalog) // detect a wrong name before the slow backup
	}

	if err == nil {
		_, err = r.admin.Backup(ctx, dir, cluster.BackupOptions{
			WithoutFiles: true,
			Progress:     func(bytes int64) { r.showProgress("%s are fetched", sizeText(bytes)) },
		})
	}

	return d, err
}

// withProviders yields the records of a backup, and then the saved states and journals of the missing kinds, read from their
// providers. While a kind moves between providers, the backup contains some of its states too, which are skipped. A kind moves
// from e.Missing to e.Later only if its provider was read to the end.
func (e *exportSummary) withProviders(ctx context.Context, backedUp iter.Seq2[cluster.Record, error], d *cluster.Data) iter.Seq2[cluster.Record, error] {
	kinds := e.Missing
	isOutside := func(r cluster.Record) bool {
		return (r.Is == "grains.State" || r.Is == "grains.Journal") && slices.Contains(kinds, r.Kind)
	}
	return func(yield func(cluster.Record, error) bool) {
		for r, err := range backedUp {
			if (err != nil || !isOutside(r)) && !yield(r, err) {
				return
			}
		}

		e.Missing = nil
		for _, kind := range kinds {
			dest := &e.Later
			for r, err := range d.All(ctx, kind) {
				if errors.Is(err, cluster.ErrNoProvider) {
					dest = &e.Missing
				} else if (err != nil || isOutside(r)) && !yield(r, err) {
					return
				}
			}

			*dest = append(*dest, kind)
		}
	}
}
