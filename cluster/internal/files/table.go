package files

import (
	"bufio"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file converts between records and the rows of a CSV file. The writer flattens a value into one column for each field, named
// by its path, between the columns key and tag. The reader expects a file that people have edited: it searches for the header and
// the separator, matches the names of columns loosely, and rebuilds each value's JSON from the cells. A record is one stored value
// as JSON, and its tag is a hash of that value, like an ETag.
//
// A table of entries has a row for each entry of a map or a set. There the key of a map's entry is part of the value, and so has
// columns like any field. The quote prefix is a leading apostrophe, which keeps a spreadsheet from evaluating or reformatting a
// cell.

// Table describes a CSV file. The file contains one state of one kind of grain, or else the variables or the saga runs of a kind.
type Table struct {
	Kind string
	// State has no name for variables and runs, whose value takes a single column. It is zero if they have no tags.
	State cluster.StoredState
	// Entries are the columns of a table of entries, and nil for any other table. Family is true if its variables have keys.
	Entries []cluster.EntryColumn
	Family  bool
	// Fields are the columns of the struct in a register. [ReadTable] accepts them in place of the column "value".
	Fields []cluster.Column
}

// The names of the columns that are not part of the value. A field with one of these names is prefixed with valueColumn and a
// dot. In a table of entries, variableColumn holds the key of the record, and keyColumn holds the key of a map entry.
const keyColumn, eventColumn, tagColumn, valueColumn, variableColumn = "key", "event", "tag", "value", "variable"

// column is a column of the value.
type column struct {
	cluster.EntryColumn
	name          string // as export writes it
	qualifiedName string // the name of a field, prefixed with valueColumn
}

// layout is a table with its columns.
type layout struct {
	Table
	columns  []column
	keyWidth int // how many leading columns identify an entry
}

func layoutOf(t Table) layout {
	l := layout{Table: t}
	for _, c := range t.Entries {
		qualified := strings.Join(c.Path, ".")
		name := qualified
		isKey := c.Path[0] == keyColumn
		if !isKey && len(c.Path) > 1 && !slices.Contains([]string{keyColumn, tagColumn, valueColumn, variableColumn}, normalizeName(c.Path[1])) {
			name = strings.Join(c.Path[1:], ".")
		}

		l.columns = append(l.columns, column{c, name, qualified})
		if isKey || t.isSet() {
			l.keyWidth++
		}
	}

	if t.Entries != nil {
		return l
	}

	valueColumns := t.State.Columns
	if t.hasWholeValues() {
		valueColumns = []cluster.Column{{Type: records.JSON}}
	} else if t.Fields != nil {
		valueColumns = t.Fields
	}

	for _, c := range valueColumns {
		name := strings.Join(c.Path, ".")
		qualified := strings.Join(append([]string{valueColumn}, c.Path...), ".")
		if slices.Contains([]string{"", keyColumn, eventColumn, tagColumn}, normalizeName(name)) {
			name = qualified
		}

		l.columns = append(l.columns, column{cluster.EntryColumn{Column: c}, name, qualified})
	}

	return l
}

func (t Table) isJournal() bool { return t.State.Is == string(wire.IsJournal) }

// hasWholeValues reports whether each value is JSON in one column, whatever its type.
func (t Table) hasWholeValues() bool {
	return t.Entries == nil && t.Fields == nil && t.State.Name == ""
}

func (t Table) isSet() bool { return t.Entries != nil && t.Entries[0].Path[0] != keyColumn }

// recordKeyColumn returns the name of the column with the keys of the records; "" if they have none.
func (t Table) recordKeyColumn() string {
	switch {
	case t.Entries == nil:
		return keyColumn
	case t.Family:
		return variableColumn
	}

	return ""
}

// withoutDashes is built once, because the search for a header calls normalizeName for each cell of many lines.
var withoutDashes = strings.NewReplacer("_", "", "-", "")

// normalizeName returns the name of a column in lower case, without spaces, hyphens and underscores, which people often change.
func normalizeName(name string) string {
	return strings.ToLower(withoutDashes.Replace(strings.Join(strings.Fields(name), "")))
}

type tableWriter struct {
	layout
	out *bufio.Writer
}

// writeRow writes one CSV row. Unlike encoding/csv, it also quotes a cell with a semicolon or a tab, at which LibreOffice would
// otherwise split the cell.
func (w tableWriter) writeRow(cells []string) error {
	for i, cell := range cells {
		if strings.ContainsAny(cell, ",;\t\"\r\n") {
			cells[i] = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
		}
	}

	_, err := w.out.WriteString(strings.Join(cells, ",") + "\n")
	return err
}

// NewTableWriter returns a writer for the records that belong in the table: see [Table.Has].
func NewTableWriter(dest io.Writer, t Table) (Writer, error) {
	if _, err := io.WriteString(dest, byteOrderMark); err != nil { // without it, Excel mistakes UTF-8 for another encoding
		return nil, err
	}

	w := tableWriter{layoutOf(t), bufio.NewWriter(dest)}
	var header []string
	if name := t.recordKeyColumn(); name != "" {
		header = append(header, name)
	}
	if t.isJournal() {
		header = append(header, eventColumn)
	}

	for _, c := range w.columns {
		header = append(header, textCell(c.name))
	}

	if t.State.Is != "" && !t.isJournal() {
		header = append(header, tagColumn)
	}

	return w, w.writeRow(header)
}

// Has reports whether a record belongs in the table.
func (t Table) Has(r cluster.Record) bool {
	return r.Kind == t.Kind && (t.State.Name == "" || r.Is == t.State.Is && r.State == t.State.Name)
}

func (w tableWriter) Write(r cluster.Record) error {
	switch {
	case r.Value == nil:
		return fmt.Errorf("%s/%.100s has no JSON form: %s. JSON Lines would have its bytes", r.Kind, r.Key, r.Problem)
	case w.State.Name == "" && r.Problem != "":
		return fmt.Errorf("%s/%.100s: %s. JSON Lines can say so", r.Kind, r.Key, r.Problem)
	case w.State.Name != "" && r.Version != w.State.Version:
		return fmt.Errorf("%s/%.100s is stored in version %d, and the columns are those of version %d: export JSON Lines, or wait for siloctl migrations",
			r.Kind, r.Key, r.Version, w.State.Version)
	}

	var row []string
	if w.recordKeyColumn() != "" {
		row = append(row, cmp.Or(textCell(r.Key), emptyText)) // an empty cell would be read as a forgotten key
	}
	if w.isJournal() {
		row = append(row, strconv.FormatUint(r.Event, 10))
	}

	first := len(row)
	row, err := appendCells(row, w.columns, 0, r.Value)
	if err != nil {
		return err
	}

	if key := row[first:][:w.keyWidth]; len(key) > 0 && !slices.ContainsFunc(key, isFilled) {
		key[0] = emptyText
	}
	if r.Tag != "" {
		row = append(row, r.Tag)
	}

	return w.writeRow(row)
}

// appendCells appends the cells for columns. All their paths share the first depth elements, which lead to value.
func appendCells(row []string, columns []column, depth int, value []byte) ([]string, error) {
	if len(columns[0].Path) == depth {
		return append(row, columns[0].cell(value)), nil
	}

	err := transcode.Members(value, func(name string, member []byte) (err error) { // the JSON has all fields, in the order of the columns
		n := 0
		for n < len(columns) && columns[n].Path[depth] == name {
			n++
		}

		if n == 0 {
			return fmt.Errorf("the field %s has no column", name)
		}

		row, err = appendCells(row, columns[:n], depth+1, member)
		columns = columns[n:]
		return err
	})

	return row, err
}

// cell returns the cell of a value. An empty cell stands for a nil pointer, so a pointer to an empty string is written as
// emptyText.
func (c column) cell(value []byte) string {
	switch {
	case !c.Optional:
		return cellOf(c.Type, value)
	case string(value) == "null":
		return ""
	}

	return cmp.Or(cellOf(c.Type, value), emptyText)
}

func (w tableWriter) Flush() error { return w.out.Flush() }

// Options configure how to read a table that deviates from the export format. Spelling has the locale settings for numbers and
// dates.
type Options struct {
	Spelling
	// Key names the column that holds the keys, in place of the column "key". If the value has a field of that name, the column
	// fills that field too.
	Key string
	// Ignore names columns that are not read.
	Ignore []string
	// Null is the text of a cell that counts as empty, such as NULL. With a quote prefix before it, it is read literally.
	Null string
	// KeepApostrophes means that the table has no quote prefixes, so a leading apostrophe is part of a cell's text.
	KeepApostrophes bool
	// Skipped, if set, is called for each line above the header that is not empty.
	Skipped func(line int, text string)
}

// CellError is an error in one cell.
type CellError struct {
	Column string
	Err    error
}

func (e *CellError) Error() string { return e.Column + ": " + e.Err.Error() }
func (e *CellError) Unwrap() error { return e.Err }

// tableReader reads the rows below a header.
type tableReader struct {
	layout
	Options
	csv                *csv.Reader
	linesAboveHeader   int   // the number of lines above the header
	width              int   // the number of cells in the header, up to its last name
	keyIndex, tagIndex int   // the indexes of the key and tag cells in a row; -1 if absent
	cellIndexes        []int // for each of columns, the index of its cell; -1 if absent
	ignored            []int // the indexes of the cells that Options.Ignore names
	header             []string
	rowsRead           int     // the number of rows read so far
	tallies            []tally // for each of columns, a summary of the rows so far
}

// ReadTable yields the records of a table. For an invalid row it yields a [LineError] for each of the row's errors. It stops
// early after errors in the header, and after an error that leaves the rest of the file unreadable.
func ReadTable(text *bufio.Reader, t Table, o Options) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		yieldErrors := func(errs []error) bool {
			for _, err := range errs {
				if !yield(Row{}, err) {
					return false
				}
			}
			return true
		}

		if t.Fields != nil && isLikeExport(text, t, o) {
			t.Fields = nil
		}

		r := &tableReader{layout: layoutOf(t), Options: o}
		r.strict = t.Entries != nil
		if errs := r.readHeader(text); len(errs) > 0 {
			yieldErrors(errs)
			return
		}

		for more := true; more; {
			cells, line, err := r.read()
			if errors.Is(err, io.EOF) {
				return
			}
			if err != nil {
				more = yield(Row{}, err) && errors.Is(err, csv.ErrBareQuote) // After other errors it is unknown where a row begins.
				continue
			}

			if row, errs := r.rowOf(cells, line); len(errs) > 0 {
				more = yieldErrors(errs)
			} else {
				more = yield(row, nil)
			}
		}
	}
}

// atLine wraps each error in a LineError.
func atLine(line int, errs []error) []error {
	for i, err := range errs {
		errs[i] = &LineError{line, err}
	}
	return errs
}

func isBlank(cell string) bool { return strings.TrimSpace(cell) == "" }

func isFilled(cell string) bool { return !isBlank(cell) }

// read returns the next row that is not blank, and its line number.
func (r *tableReader) read() (cells []string, line int, err error) {
	for !slices.ContainsFunc(cells, isFilled) {
		cells, err = r.csv.Read()
		if parseErr, ok := errors.AsType[*csv.ParseError](err); ok {
			return nil, 0, &LineError{
				r.linesAboveHeader + parseErr.StartLine,
				fmt.Errorf(`%w. Put the cell in quotes, and write "" for each quote in it`, parseErr.Err),
			}
		} else if err != nil {
			return nil, 0, err
		}
	}

	line, _ = r.csv.FieldPos(0)
	line += r.linesAboveHeader
	if slices.ContainsFunc(cells, func(cell string) bool { return !utf8.ValidString(cell) }) {
		return nil, 0, &LineError{line, errNotUTF8}
	}

	return cells, line, nil
}

// rowOf returns the record of a row, or all errors of the row.
func (r *tableReader) rowOf(cells []string, line int) (Row, []error) {
	if err := r.checkShape(cells); err != nil {
		return Row{}, []error{&LineError{line, err}}
	}

	hasNull := slices.ContainsFunc(cells, r.isNull)
	for at, cell := range cells {
		cells[at] = r.asExported(cell)
	}

	row := Row{cluster.Record{Kind: r.Kind, State: r.State.Name, Version: r.State.Version}, line}
	if r.Entries != nil {
		row.Is = records.IsEntry
	}
	errs := r.fill(&row.Record, cells, hasNull)
	return row, atLine(line, errs)
}

// checkShape refuses a row whose cells do not match the header.
func (r *tableReader) checkShape(cells []string) error {
	if len(cells) < r.width && r.tagIndex != len(cells) || len(cells) < r.width-1 { // a new row needs no tag
		return fmt.Errorf("it has %d cells, and the header has %d", len(cells), r.width)
	}

	for at, cell := range cells {
		if isFilled(cell) && at != r.keyIndex && at != r.tagIndex && !slices.Contains(r.cellIndexes, at) && !slices.Contains(r.ignored, at) {
			return fmt.Errorf("cell %d, %.50q, has no name in the header. If a text has the separator in it, put it in quotes", at+1, cell)
		}
	}

	if slices.Equal(cells, r.header) {
		return errors.New("it repeats the header: remove it")
	}

	return nil
}

func (o Options) isNull(cell string) bool { return o.Null != "" && strings.TrimSpace(cell) == o.Null }

// asExported applies Null and KeepApostrophes to a cell.
func (o Options) asExported(cell string) string {
	switch {
	case o.isNull(cell):
		return ""
	case o.KeepApostrophes && strings.HasPrefix(cell, quotePrefix):
		return textCell(cell)
	case o.Null != "" && cell == quotePrefix+o.Null:
		return textCell(o.Null)
	}

	return cell
}

// fill sets the key, the tag and the value of a record from the cells of a row. It refuses a row that does not look like a
// record, unless the row has a tag or a quote prefix before its key.
func (r *tableReader) fill(record *cluster.Record, cells []string, hasNull bool) (errs []error) {
	if r.keyIndex >= 0 && isBlank(cells[r.keyIndex]) {
		return []error{fmt.Errorf("the %s is empty", r.recordKeyColumn())}
	}
	if r.tagIndex >= 0 && r.tagIndex < len(cells) {
		record.Tag = strings.TrimSpace(cells[r.tagIndex])
	}

	// The label is the cell in which people would write "Total": the key of the record, or the first cell of an entry.
	label := r.keyIndex
	if r.Entries != nil && (r.keyIndex < 0 || isFilled(cells[r.cellIndexes[0]])) {
		label = r.cellIndexes[0]
	}
	text, hasQuotePrefix := strings.CutPrefix(cells[label], quotePrefix)
	resemblance := r.classifyNonRecord(text, label, cells, hasNull)
	if resemblance != "" && !hasQuotePrefix && record.Tag == "" {
		return []error{fmt.Errorf("%.50q looks like %s: remove the row. If it is a key, write an apostrophe before it", text, resemblance)}
	}
	if _, err := textOf(cells[label]); resemblance != "" && err != nil { // the apostrophe only marks the row as a record
		cells[label] = textCell(text)
	}

	record.Value, errs = r.value(cells)
	if r.keyIndex >= 0 {
		var err error
		record.Key, err = textOf(trimKey(cells[r.keyIndex]))
		if err != nil {
			errs = slices.Insert(errs, 0, error(&CellError{r.recordKeyColumn(), err}))
		}
	}
	return errs
}

// trimKey removes the spaces around a key, unless it has a quote prefix.
func trimKey(cell string) string {
	if strings.HasPrefix(cell, quotePrefix) {
		return cell
	}
	if trimmed := strings.TrimSpace(cell); !strings.HasPrefix(trimmed, quotePrefix) {
		return trimmed
	}

	return quotePrefix + strings.TrimSpace(cell) // an apostrophe after a space is not a quote prefix
}

// value returns the JSON of the value in a row, or an error for each invalid cell.
func (r *tableReader) value(cells []string) (_ []byte, errs []error) {
	if r.keyWidth > 0 && !slices.ContainsFunc(r.cellIndexes[:r.keyWidth], func(at int) bool { return isFilled(cells[at]) }) {
		return nil, []error{&CellError{r.columns[0].name, errors.New("the cell is empty, and it identifies the entry: fill it in, or remove the row")}}
	}

	var value object
	for i, c := range r.columns {
		at := r.cellIndexes[i]
		if at < 0 {
			continue
		}

		cell := cells[at]
		if at == r.keyIndex || r.keyWidth == 1 && at == r.cellIndexes[0] {
			cell = trimKey(cell)
		}
		if c.Optional && isBlank(cell) {
			value.add(c.Path, []byte("null"))
			continue
		}

		member, err := r.valueOf(c.Type, cell)
		if err != nil {
			errs = append(errs, &CellError{c.name, err})
		}
		value.add(c.Path, member)
	}
	return value.end(), errs
}

// object builds a JSON object from the cells of a row, in the order of the columns.
type object struct {
	json []byte
	open []string // the path of the innermost object that is not closed
}

func (o *object) add(path []string, value []byte) {
	if len(path) == 0 {
		o.json = value
		o.open = nil
		return
	}

	path = append([]string{""}, path...) // the whole value is the object without a name
	shared := 0
	for shared < len(o.open) && shared < len(path)-1 && o.open[shared] == path[shared] {
		shared++
	}

	o.json = append(o.json, strings.Repeat("}", len(o.open)-shared)...)
	if shared == 0 {
		o.json = append(o.json, '{')
		shared = 1
	} else {
		o.json = append(o.json, ',')
	}

	for _, name := range path[shared : len(path)-1] {
		o.json = append(transcode.AppendText(o.json, name), ":{"...)
	}

	o.json = append(append(transcode.AppendText(o.json, path[len(path)-1]), ':'), value...)
	o.open = path[:len(path)-1]
}

func (o *object) end() []byte { return append(o.json, strings.Repeat("}", len(o.open))...) }
