package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/internal/files"
	"github.com/martinelli-go/martinelli/cluster/internal/files/decode"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains"
)

// This file implements the command import, a dataCommand. It reads its file three times, so that a bad file stores nothing:
// checkAll validates every line against the schema, dryRun asks the silos what they would do with each line without writing, and
// storeAll then sends the lines in batches. No line may be stored twice, because the application may have changed its state in
// between. So send records each line in a progress file (import_progress.go) before sending it. When the command is repeated,
// such lines are only compared with their states. A tag identifies one stored value, like an HTTP ETag.

const importHelp = `FILE contains JSON Lines as siloctl export writes them, or CSV for one state of one --kind. The silos validate the
whole file first, and the command lists the errors with their lines. With --check, it then writes nothing, and prints what
the import would do. Otherwise the command stores each txn.State and grains.State separately, as put does:

  not stored, and the line has no tag  it is created
  not stored, but the line has a tag   it is kept absent: it was cleared, or this is another cluster. --create creates it
  stored with the file's value         it is unchanged
  stored with the line's tag           it is replaced
  stored with any other value          it is kept. --overwrite replaces it

To import the sets, maps and registers of an export, pass --variables. Replacing one removes every element that is not
in its line, on devices too.

With --entries, FILE is CSV with one row per entry of the map or the set that --kind names. The table above then applies
to each entry. Entries that are not in the file are not removed.

If a silo fails, the lines that were sent to it are not sent again. Those whose values are not found afterwards are
reported as in doubt. The exit code is 1 if a state was kept or is in doubt.
After an interruption, run the command again. FILE.progress records the lines that must not be stored twice.
CSV may be separated by commas, semicolons or tabs, and may have its columns in any order. Lines above the header, such
as a title, are skipped with a warning. For a table from a database, see --key-column, --ignore, --null and --keep-apostrophes.
`

type importOptions struct {
	kind, encoding    string
	progressFile      string
	table             files.Options
	fromLine          int
	check, skipOthers bool
	variables         bool
	allowEmpty        bool
}

func importFlags(f *flag.FlagSet, o *dataOptions) {
	f.StringVar(&o.kind, "kind", "", "store the states under the kind with this `name`; CSV requires it")
	f.StringVar(&o.state, "state", "", "the `name` of the field that the CSV file contains, if the kind has several")
	f.BoolVar(&o.putOptions.Create, "create", false, "create missing states even if their lines have tags")
	f.BoolVar(&o.putOptions.Overwrite, "overwrite", false, "create or replace states regardless of their tags")
	dropFlag(f, o)
	f.BoolVar(&o.check, "check", false, "dry run: validate the file, and print what the import would do")
	f.BoolVar(&o.entries, "entries", false, "read CSV with one row per entry of the map or the set of --kind")
	f.BoolVar(&o.allowEmpty, "allow-empty", false, "accept an empty file, which a JSON Lines export without records produces")
	f.BoolVar(&o.skipOthers, "skip-others", false, "skip events, reminders, durable calls, runs, and the variables that --variables does not cover")
	f.BoolVar(&o.variables, "variables", false, "also import the sets, maps and registers of an export")
	f.IntVar(&o.fromLine, "from-line", 1, "skip the lines before this `number`")
	f.StringVar(&o.progressFile, "progress", "", "the `file` that records which lines were sent, until the import is done (default FILE.progress)")
	f.StringVar(&o.encoding, "encoding", "", "the `name` of the file's encoding, if that is neither UTF-8 nor UTF-16, such as windows-1252")
	f.StringVar(&o.table.Key, "key-column", "", "the `column` of a CSV file that has the keys (default key); it also fills a field of that name")
	f.Func("ignore", "skip this `column` of a CSV file; may be repeated", func(name string) error {
		o.table.Ignore = append(o.table.Ignore, name)
		return nil
	})

	f.StringVar(&o.table.Null, "null", "", "read a CSV cell with this `text` as empty, such as NULL")
	f.BoolVar(&o.table.KeepApostrophes, "keep-apostrophes", false, "keep an apostrophe at the start of a CSV cell; for files that are not exports")

	f.Func("dates", "the `order` of day and month in a date such as 01/02/2026: dmy or mdy", func(order string) error {
		o.table.Dates = order
		if order != "dmy" && order != "mdy" {
			return errors.New("it is neither dmy nor mdy")
		}
		return nil
	})

	f.Func("decimal", "the decimal `separator` in a number such as 1.500: . or , (default without --entries: "+
		"a point in comma-separated files, a comma in semicolon-separated ones)", func(sign string) error {
		o.table.Decimal = sign
		if sign != "." && sign != "," {
			return errors.New("it is neither a point nor a comma")
		}
		return nil
	})

	o.table.Zone = time.UTC
	f.Func("zone", "the time `zone` of times without an offset, such as Europe/Berlin (default UTC)", func(name string) (err error) {
		o.table.Zone, err = time.LoadLocation(name)
		return err
	})
}

// importSummary is what import prints as JSON.
type importSummary struct {
	States    int   `json:"states"`  // how many states the file contains
	Skipped   int   `json:"skipped"` // records that are not states
	Created   int   `json:"created"`
	Replaced  int   `json:"replaced"`
	Unchanged int   `json:"unchanged"`
	Kept      int   `json:"kept"`
	KeptLines []int `json:"kept_lines,omitempty"` // the first few lines whose states were kept as they were
	// InDoubt lists all lines that a failed silo or an earlier run may have stored, and whose values were not found.
	InDoubt []int `json:"lines_in_doubt,omitempty"`
	// FromLine is the line to resume from, or 0 if the whole file is done.
	FromLine int `json:"from_line,omitempty"`
	// AboveHeader are the lines above the header of a CSV file that were skipped, except empty ones.
	AboveHeader []int `json:"lines_above_header,omitempty"`
}

const (
	maxListedUnappliedLines = 10
	// maxBatchRows and maxBatchBytes bound the size of a batch, which is stored between two progress reports. With --entries, the
	// limit on rows is records.MostEntries.
	maxBatchRows, maxBatchBytes = 1024, 16 << 20
	// importGrace is how long an interrupted import waits for outstanding answers.
	importGrace = 5 * time.Second
)

// importer is the state of one import.
type importer struct {
	*dataInvocation
	data                   *cluster.Data
	file                   *os.File
	summary                importSummary
	progress               *importProgress
	errors                 fileErrors // the errors of the current pass
	changedSinceEarlierRun bool       // a state has changed since an earlier run stored its line
	mayBePartial           bool       // a line with a whole variable is in doubt, so it may be stored only in part
	inDryRun               bool       // the silos only check the lines
	hasHeader              bool       // the file is CSV
	mayBeEntries           bool       // the file is CSV for a map or a set, and --entries is not given
}

func importFile(ctx context.Context, r *dataInvocation) (err error) {
	in := &importer{dataInvocation: r}
	if r.args[0] == "-" {
		return usageError("import reads its file several times, so it cannot take standard input: name a file")
	}
	if in.entries && (in.kind == "" || in.state != "") {
		return usageError("--entries is for a map or a set: name it with --kind, and leave out --state")
	}

	in.file, err = os.Open(r.args[0])
	if err != nil {
		return err
	}
	defer in.file.Close()

	in.data, err = r.open(ctx)
	if err != nil {
		return err
	}

	if in.kind != "" {
		k, err := in.data.Kind(in.kind)
		if err != nil {
			return err
		}
		in.kind = k.Name
	}

	if err := in.checkAll(ctx); err != nil {
		return fmt.Errorf("%s: %w. Nothing was stored", r.args[0], err)
	}

	report, err := r.admin.(dataAdmin).Inspect(ctx, cluster.Inspection{})
	if err != nil {
		return fmt.Errorf("%w. Nothing was stored", err)
	}

	path := cmp.Or(in.progressFile, r.args[0]+".progress")
	if r.check {
		return in.checkOnly(ctx, path, report.Cluster)
	}

	in.progress, err = openProgress(path, report.Cluster)
	if err != nil {
		return fmt.Errorf("%w. Name another file with --progress. Nothing was stored", err)
	}
	if err := in.dryRun(ctx, path); err != nil {
		return errors.Join(err, in.progress.close(len(in.progress.earlier) == 0))
	}

	err = in.storeAll(ctx)
	keepProgress := in.changedSinceEarlierRun || len(in.summary.InDoubt) > 0 // the exit code is 1, so the user may run the command again
	if err == nil && keepProgress {
		fmt.Fprintf(in.stderr, "siloctl: %s stays, so that another run stores no line twice. Delete it for a new import\n", path)
	}

	return errors.Join(in.report(), in.explain(err), in.progress.close(err == nil && !keepProgress))
}

// checkOnly finishes an import with --check. It only reads the progress file. Lines that would not be applied are not an error,
// because scripts import a file once it has passed the check.
func (in *importer) checkOnly(ctx context.Context, progressPath, clusterID string) error {
	earlier, err := readProgress(progressPath, clusterID)
	if err != nil {
		fmt.Fprintf(in.stderr, "siloctl: warning: %v. The import will require another file: name it with --progress\n", err)
	}

	in.progress = &importProgress{earlier: earlier}
	if err := in.dryRun(ctx, progressPath); err != nil {
		return err
	}

	return in.report()
}

func (in *importer) report() (err error) {
	switch d := in.summary; {
	case in.json:
		err = printJSON(in.stdout, d)
	case in.check:
		_, err = fmt.Fprintf(in.stdout, "%s can be imported; %s would be skipped\n", in.formatCount(d.States), pluralize(d.Skipped, "other record"))
		if err == nil && d.Created+d.Replaced+d.Unchanged+d.Kept > 0 {
			_, err = fmt.Fprintf(in.stdout, "%d would be created, %d replaced, %d unchanged, %d kept\n", d.Created, d.Replaced, d.Unchanged, d.Kept)
		}
	default:
		_, err = fmt.Fprintf(in.stdout, "%s: %d created, %d replaced, %d unchanged, %d kept; %s skipped\n",
			in.formatCount(d.States), d.Created, d.Replaced, d.Unchanged, d.Kept, pluralize(d.Skipped, "other record"))
	}

	return err
}

// formatCount formats a number of lines, with the noun for what they store.
func (in *importer) formatCount(n int) string {
	if in.entries {
		return pluralize(n, "row")
	}
	return pluralize(n, "state")
}

// subject describes what a line stores, for messages.
func (in *importer) subject(row files.Row) string {
	if in.entries {
		return "its entry"
	}
	return fmt.Sprintf("the state of %.100q", row.Key)
}

// explain returns the command's error, with advice. Lines that were not applied or are in doubt cause an error even if err is nil.
func (in *importer) explain(err error) error {
	switch d := in.summary; {
	case err != nil:
		return fmt.Errorf("%s: %w. Run the command again to go on, and keep %s until then", in.args[0], err, in.progress.file.Name())
	case in.mayBePartial:
		return fmt.Errorf("the import has left %s in doubt, and all others are done. A variable among them may be imported only in part, "+
			"and repeating this command "+
			"does not complete it. Copy the lines that are still needed into a new file, and import that with --overwrite", pluralize(len(d.InDoubt), "line"))
	case len(d.InDoubt) == 1:
		return errors.New("an answer was lost, and 1 line is in doubt. All others are done. Look at that state, " +
			"and import the line from a new file if it is still needed")
	case len(d.InDoubt) > 0:
		return fmt.Errorf("answers were lost, and %d lines are in doubt. All others are done. Look at those states, "+
			"and import the lines that are still needed from a new file", len(d.InDoubt))
	case d.Kept == 1:
		return fmt.Errorf("%s was kept as it is. Export it again, or give the flag that its line names", in.formatCount(1))
	case d.Kept > 0:
		return fmt.Errorf("%s were kept as they are. Export them again, or give the flag that their lines name", in.formatCount(d.Kept))
	}

	return nil
}

// reportUnapplied prints why a line was not stored, for the first maxListedUnappliedLines such lines.
func (in *importer) reportUnapplied(row files.Row, result cluster.PutResult, earlier lineStage) {
	if len(in.summary.KeptLines) == maxListedUnappliedLines {
		return
	}

	reason := "has another value than the line's tag names; --overwrite replaces it"
	if earlier == lineDone {
		reason = "has changed since an earlier run has stored the line"
	} else if in.putOptions.Overwrite || result.Tag == row.Tag {
		reason = "cannot get the line's value: no write empties a register or shrinks a GSet. Remove the line"
	} else if result.Tag == cluster.Absent {
		reason = "is not stored, although the line has a tag; --create makes it"
	} else if row.Tag == "" {
		reason = "already has another value, and the line has no tag; --overwrite replaces it"
	}

	in.summary.KeptLines = append(in.summary.KeptLines, row.Line)
	fmt.Fprintf(in.stderr, "siloctl: line %d was not applied (counted as kept): %s %s\n", row.Line, in.subject(row), reason)
}

// reportInDoubt prints what may have happened to a line that was sent, but whose value was not found afterwards.
func (in *importer) reportInDoubt(row files.Row) {
	explanation := "was not stored, or has changed since"
	if state, _ := in.data.State(row.Kind, row.State); state.Is == records.IsVariable && !in.entries {
		in.mayBePartial = true
		explanation = "was not stored, was stored only in part, or has changed since. To complete it, import the line from a new file with --overwrite"
	}

	in.summary.InDoubt = append(in.summary.InDoubt, row.Line)
	fmt.Fprintf(in.stderr, "siloctl: line %d is in doubt: %s %s\n", row.Line, in.subject(row), explanation)
}

// rows reads the file from its beginning.
func (in *importer) rows() (iter.Seq2[files.Row, error], error) {
	if _, err := in.file.Seek(0, io.SeekStart); err != nil {
		return nil, fmt.Errorf("import reads its file several times, so it cannot take a pipe: %w", err)
	}

	text, err := decode.Text(in.file, in.encoding)
	switch {
	case err != nil:
		return nil, err
	case in.entries:
		in.hasHeader = true
		t, err := entriesTable(in.data.Catalog, in.kind)
		return files.ReadTable(text, t, in.table), err
	case files.IsLines(text) && in.state != "":
		return nil, usageError("--state is for CSV: JSON Lines names the state in each line")
	case files.IsLines(text) && (in.table.Key != "" || in.table.Ignore != nil || in.table.Null != ""):
		return nil, usageError("--key-column, --ignore and --null are for CSV, and the file is JSON Lines")
	case files.IsLines(text):
		return files.ReadLines(text), nil
	case in.kind == "":
		return nil, usageError("the file is not in JSON Lines format. For CSV give --kind")
	}

	_, entriesErr := in.data.EntryColumns(in.kind)
	in.hasHeader = true
	in.mayBeEntries = entriesErr == nil
	state, err := in.data.State(in.kind, in.state)

	return files.ReadTable(text, files.Table{Kind: in.kind, State: state, Fields: in.data.RegisterColumns(in.kind)}, in.table), err
}

// forEachRow calls f for each row to store, and counts the skipped rows. It passes each error in a line to onLineError, and
// continues if that returns nil.
func (in *importer) forEachRow(ctx context.Context, f func(files.Row) error, onLineError func(error) error) error {
	rows, err := in.rows()
	if err != nil {
		return err
	}

	fileKind := "" // the kind in the file, if --kind replaces it
	visit := func(row files.Row) error {
		isState := in.entries || row.Is == "" || row.Is == "txn.State" || row.Is == "grains.State" || row.Is == "variable" && in.importsVariable(row.Kind)
		switch {
		case row.Line < in.fromLine:
			return nil
		case !isState && in.skipOthers:
			in.summary.Skipped++
			return nil
		case !isState:
			return &files.LineError{Line: row.Line, Err: fmt.Errorf("it has a record of the type %.50q, and only states can be imported, "+
				"and with --variables sets, maps and registers: give --skip-others", row.Is)}
		}

		fileKind = cmp.Or(fileKind, row.Kind)
		if in.kind != "" && row.Kind != fileKind {
			return &files.LineError{Line: row.Line, Err: fmt.Errorf("--kind is for a file of one kind, and this has %.100q and %.100q", fileKind, row.Kind)}
		}
		if err := in.applyKindFlag(&row.Record); err != nil {
			return &files.LineError{Line: row.Line, Err: err}
		}
		return f(row)
	}

	in.summary.Skipped = 0
	for row, err := range rows {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err == nil {
			err = visit(row)
		}
		if errors.As(err, new(*files.LineError)) {
			err = onLineError(err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// importsVariable reports whether lines of this variable are imported: --variables is given, and the variable is of a type that
// put accepts.
func (in *importer) importsVariable(kind string) bool {
	state, err := in.data.State(cmp.Or(in.kind, kind), "")
	return in.variables && err == nil && state.Is == "variable"
}

// applyKindFlag changes a record's kind to that of --kind. It clears the record's tag and version, which mean nothing for another
// kind.
func (in *importer) applyKindFlag(r *cluster.Record) error {
	fileKind := r.Kind
	r.Kind = cmp.Or(in.kind, fileKind)
	if r.Kind == fileKind || fileKind == "" {
		return nil
	}

	source, err := in.data.Kind(fileKind)
	if source.Name == in.kind {
		return nil
	}

	r.Tag = ""
	if err != nil { // a kind that the cluster does not know counts as an earlier name of this one
		return nil
	}

	state, err := in.data.State(fileKind, r.State)
	if err == nil && r.Version != 0 && r.Version != state.Version {
		err = fmt.Errorf("the value has version %d of %s, and only its version %d can go to another kind: wait for siloctl migrations, and export again",
			r.Version, fileKind, state.Version)
	}

	r.Version = 0
	return err
}

// checkAll is the first pass. It checks each line against the schema, refuses two lines for one state, and counts the
// states.
func (in *importer) checkAll(ctx context.Context) error {
	lines, warned := map[xxh3.Uint128]int{}, false // lines maps each state to the line that contains it
	check := func(row files.Row) error {
		checked, err := in.data.Check(row.Record)
		state := xxh3.HashString128(checked.Record.Kind + " " + checked.Record.State + " " + row.Key + "\n" + checked.Entry)
		if err == nil && lines[state] != 0 && in.entries {
			err = fmt.Errorf("line %d has the entry %.100s too: remove one of them", lines[state], checked.Entry)
		} else if err == nil && lines[state] != 0 {
			err = fmt.Errorf("line %d has the key %.100q too: remove one of them", lines[state], row.Key)
		}

		if err != nil {
			return &files.LineError{Line: row.Line, Err: err}
		}

		lines[state] = row.Line
		if checked.Lacks != "" && !warned {
			warned = true
			fmt.Fprintf(in.stderr, "siloctl: warning: line %d lacks %s. A new state gets zero there, and a stored one is not replaced\n",
				row.Line, printable(checked.Lacks))
		}

		in.summary.States++
		in.showProgress("read %s", in.formatCount(in.summary.States))
		return nil
	}

	collect := func(err error) error {
		in.errors.add(err)
		return nil
	}

	in.table.Skipped = in.reportAboveHeader
	err := in.forEachRow(ctx, check, collect)
	in.table.Skipped = nil
	in.warnOfMoreAboveHeader()

	err = in.summarizeErrors(err)
	switch {
	case err != nil && in.mayBeEntries:
		return fmt.Errorf("%w. If the file has a row for each entry, give --entries", err)
	case err != nil || in.summary.States+in.summary.Skipped > 0:
		return err
	case in.fromLine > 1:
		return fmt.Errorf("it has no record from line %d on", in.fromLine)
	case !in.hasHeader && !in.allowEmpty: // a failed export or copy leaves the same file as an export without records
		return errors.New("it has no record. If the export had none, give --allow-empty")
	}

	fmt.Fprintln(in.stderr, "siloctl: warning: the file has no record")
	return nil
}

// dryRun is the second pass. The silos decide about each line as they will in the third pass, but write nothing. With --check,
// in.summary keeps the outcomes.
func (in *importer) dryRun(ctx context.Context, progressPath string) error {
	if len(in.progress.earlier) > 0 {
		fmt.Fprintf(in.stderr, "siloctl: an earlier run has not finished. The lines that %s names are only compared\n", progressPath)
	}

	before := in.summary
	in.inDryRun = true
	err := in.summarizeErrors(in.storeAll(ctx))
	in.inDryRun = false

	if !in.check || err != nil {
		in.summary = before
	}

	if err != nil {
		return fmt.Errorf("%s: %w. Nothing was stored", in.args[0], err)
	}

	return nil
}

// storeAll is the third pass. It stores the lines in batches.
func (in *importer) storeAll(ctx context.Context) error {
	var batch []files.Row
	bytes, maxRows := 0, maxBatchRows
	if in.entries {
		maxRows = records.MostEntries
	}
	store := in.store
	if in.inDryRun {
		store = in.checkBatch
	}
	add := func(row files.Row) error {
		batch = append(batch, row)
		bytes += len(row.Value)
		if len(batch) < maxRows && bytes < maxBatchBytes {
			return nil
		}

		full := batch
		batch = nil
		bytes = 0
		return store(ctx, full)
	}

	in.summary.FromLine = in.fromLine
	err := in.forEachRow(ctx, add, func(err error) error { return err })
	if err == nil {
		err = store(ctx, batch)
	}
	if err == nil {
		in.summary.FromLine = 0
	}
	return err
}

// checkBatch is called instead of importer.store in the dry run. The silos report one invalid line at a time, so it repeats the
// request without that line.
func (in *importer) checkBatch(ctx context.Context, rows []files.Row) error {
	for in.errors.total < maxListedErrors {
		err := in.store(ctx, rows)
		lineErr, ok := errors.AsType[*files.LineError](err)
		if !ok {
			return err
		}

		in.errors.add(err)
		rows = slices.DeleteFunc(rows, func(row files.Row) bool { return row.Line == lineErr.Line })
	}
	return fmt.Errorf("the check has stopped after the %d errors above", maxListedErrors)
}

// send stores the rows that no earlier import has sent. The other rows get the tag cluster.Doubted, which marks them as possibly
// stored already, so that the silo only compares them. It syncs the progress file before and after sending. For each row it
// returns the result, and the stage that earlier imports had reached. During the dry run it stores and records nothing.
func (in *importer) send(ctx context.Context, rows []files.Row) (results []cluster.PutResult, earlier []lineStage, err error) {
	all := make([]cluster.Record, len(rows))
	lines := make([]lineID, len(rows))
	earlier = make([]lineStage, len(rows))
	for i, row := range rows {
		all[i] = row.Record
		lines[i], err = in.resolveLineID(row.Record)
		if err != nil {
			return nil, nil, &files.LineError{Line: row.Line, Err: err}
		}

		earlier[i] = in.progress.earlier[lines[i]]
		if earlier[i] != lineNotStored {
			all[i].Tag = cluster.Doubted
		} else if !in.inDryRun {
			in.progress.record(lines[i], lineSent)
		}
	}

	if in.inDryRun {
		results, err = in.data.CheckImport(ctx, all, in.putOptions)
		return results, earlier, err
	}

	if err := in.progress.sync(); err != nil {
		return nil, nil, err
	}

	// After an interrupt, wait importGrace for the answers, so that fewer lines end in doubt.
	sendCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(importGrace, cancel) })()

	results, err = in.data.Import(sendCtx, all, in.putOptions)
	for i, result := range results {
		switch result.Outcome {
		case "", cluster.Kept:
			in.progress.record(lines[i], earlier[i])
		case cluster.InDoubt: // the line stays recorded as sent
		default:
			in.progress.record(lines[i], lineDone)
		}
	}

	return results, earlier, cmp.Or(in.progress.sync(), err)
}

// resolveLineID returns the id of a line, computed from the full names of its kind and its state.
func (in *importer) resolveLineID(r cluster.Record) (lineID, error) {
	if in.entries { // the CSV reader (files.ReadTable) has already filled in the full names
		return lineIDOf(r), nil
	}

	k, err := in.data.Kind(r.Kind)
	if err != nil {
		return lineID{}, err
	}

	state, err := in.data.State(k.Name, r.State)
	r.Kind = k.Name
	r.State = state.Name

	return lineIDOf(r), err
}

// store sends one batch, and adds its results to in.summary.
func (in *importer) store(ctx context.Context, rows []files.Row) (err error) {
	if len(rows) == 0 {
		return nil
	}

	var results []cluster.PutResult
	var earlier []lineStage
	verb := "storing"
	if in.inDryRun {
		verb = "checking"
	}

	in.whileWaiting(func() { results, earlier, err = in.send(ctx, rows) }, "the silos are %s %s from line %d on", verb, in.formatCount(len(rows)), rows[0].Line)
	if in.inDryRun && errors.As(err, new(*cluster.RecordError)) && !errors.Is(err, grains.ErrUnknown) { // checkBatch may send these rows again
		results = nil
	}

	d, allDecided := &in.summary, true // allDecided: every row so far has an outcome
	counts := map[cluster.PutOutcome]*int{cluster.Created: &d.Created, cluster.Replaced: &d.Replaced, cluster.Unchanged: &d.Unchanged, cluster.Kept: &d.Kept}
	for i, result := range results {
		if result.Outcome == cluster.InDoubt && earlier[i] == lineDone {
			result.Outcome = cluster.Kept
		}

		count := counts[result.Outcome]
		allDecided = allDecided && result.Outcome != ""
		if allDecided {
			d.FromLine = rows[i].Line + 1
		}
		if count != nil {
			*count++
		}

		if in.inDryRun && !in.check { // the third pass reports these lines
			continue
		}

		if result.Outcome == cluster.Kept {
			in.changedSinceEarlierRun = in.changedSinceEarlierRun || earlier[i] == lineDone
			in.reportUnapplied(rows[i], result, earlier[i])
		}

		if result.Outcome == cluster.InDoubt {
			in.reportInDoubt(rows[i])
		}
	}

	if allDecided && errors.Is(err, grains.ErrUnknown) { // stopping here would make the administrator repeat lines that are already stored
		err = nil
	}

	if recordErr, ok := errors.AsType[*cluster.RecordError](err); ok {
		return &files.LineError{Line: rows[recordErr.Index].Line, Err: recordErr.Err}
	}

	in.showProgress("%s: done with %d of %s", verb, d.Created+d.Replaced+d.Unchanged+d.Kept, in.formatCount(d.States))
	return err
}
