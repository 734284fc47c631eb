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

// This file converts between records and the rows of a CSV file. The writer flattens a value into one column for each field,
// named by its path, between the columns key and tag. The reader expects a file that people have edited: it searches for the
// header and the separator, matches the names of columns loosely, and builds each value's JSON from the cells again.

// Table describes a CSV file. It has one state of one kind, or else the variables or the runs of a kind.
type Table struct {
	Kind string
	// State has no name for variables and runs, whose value is one column. It is zero if they have no tags.
	State cluster.StoredState
}

// The columns that are no part of the value. A field with such a name has valueColumn and a dot before it.
const keyColumn, eventColumn, tagColumn, valueColumn = "key", "event", "tag", "value"

func (t Table) columns() []cluster.Column {
	if t.State.Name == "" {
		return []cluster.Column{{Type: records.JSON}}
	}
	return t.State.Columns
}

func (t Table) isJournal() bool { return t.State.Is == string(wire.IsJournal) }

func wholeName(c cluster.Column) string {
	return strings.Join(append([]string{valueColumn}, c.Path...), ".")
}

func nameOf(c cluster.Column) string {
	if name := strings.Join(c.Path, "."); !slices.Contains([]string{"", keyColumn, eventColumn, tagColumn}, normalName(name)) {
		return name
	}
	return wholeName(c)
}

// normalName returns the name of a column in lower case, without spaces, hyphens and underscores. People often change those.
func normalName(name string) string {
	return strings.ToLower(strings.NewReplacer("_", "", "-", "").Replace(strings.Join(strings.Fields(name), "")))
}

type tableWriter struct {
	Table
	out *bufio.Writer
}

// writeRow also puts a cell with a semicolon or a tab in quotes, which encoding/csv cannot. LibreOffice would split it there.
func (w tableWriter) writeRow(cells []string) error {
	for i, cell := range cells {
		if strings.ContainsAny(cell, ",;\t\"\r\n") {
			cells[i] = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
		}
	}
	_, err := w.out.WriteString(strings.Join(cells, ",") + "\n")
	return err
}

// NewTableWriter returns a writer of the records that a table [Table.Has].
func NewTableWriter(to io.Writer, t Table) (Writer, error) {
	if _, err := io.WriteString(to, byteOrderMark); err != nil { // without it, Excel takes UTF-8 for another encoding
		return nil, err
	}
	w, header := tableWriter{t, bufio.NewWriter(to)}, []string{keyColumn}
	if t.isJournal() {
		header = append(header, eventColumn)
	}
	for _, c := range t.columns() {
		header = append(header, textCell(nameOf(c)))
	}
	if t.State.Is != "" && !t.isJournal() {
		header = append(header, tagColumn)
	}
	return w, w.writeRow(header)
}

// Has says whether a record belongs into the table.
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
		return fmt.Errorf("%s/%.100s is stored in version %d, and the columns are those of version %d: export JSON Lines, or wait for siloctl migrations", r.Kind, r.Key, r.Version, w.State.Version)
	}
	row := []string{textCell(r.Key)}
	if r.Key == "" { // an empty cell is a key that somebody has forgotten
		row[0] = guard + `""`
	}
	if w.isJournal() {
		row = append(row, strconv.FormatUint(r.Event, 10))
	}
	row, err := appendCells(row, w.columns(), 0, r.Value)
	if err != nil {
		return err
	}
	if r.Tag != "" {
		row = append(row, r.Tag)
	}
	return w.writeRow(row)
}

// appendCells appends the cells of some columns. The first depth elements of their paths are the same, and lead to value.
func appendCells(row []string, columns []cluster.Column, depth int, value []byte) ([]string, error) {
	if len(columns[0].Path) == depth {
		return append(row, cellOf(columns[0].Type, value)), nil
	}
	err := transcode.Members(value, func(name string, member []byte) (err error) { // JSON has all fields, in their order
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

func (w tableWriter) Flush() error { return w.out.Flush() }

// tableReader reads the rows below a header.
type tableReader struct {
	Table
	Spelling
	csv      *csv.Reader
	above    int   // lines above the header
	width    int   // of the header, up to its last name
	key, tag int   // the indexes of those two cells in a row; -1: none
	cells    []int // for each of columns(), the index of its cell; -1: none
	header   []string
	rows     int     // that were read
	tallies  []tally // for each of columns(), what the rows so far have in it
}

// ReadTable yields the records of a table. An error is the last thing that it yields.
func ReadTable(text *bufio.Reader, t Table, s Spelling) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		r := &tableReader{Table: t, Spelling: s}
		err := r.readHeader(text)
		for err == nil {
			var row Row
			if row, err = r.readRow(); err == nil && !yield(row, nil) {
				return
			}
		}
		if !errors.Is(err, io.EOF) {
			yield(Row{}, err)
		}
	}
}

// findHeader opens r.csv at the first line that has a cell "key", and a cell for which fits is true. It tries each
// separator, and takes the default of the decimal sign from the one that works.
func (r *tableReader) findHeader(text *bufio.Reader, fits func(cell string) bool) error {
	head, _ := text.Peek(sampleSize)
	skipped, above := 0, 0
	for line := range strings.Lines(string(head)) {
		for _, separator := range ",;\t|" {
			open := func(from io.Reader) *csv.Reader {
				cells := csv.NewReader(from)
				cells.Comma, cells.FieldsPerRecord = separator, -1
				cells.TrimLeadingSpace = separator != '\t' && strings.Contains(line, string(separator)+" ")
				return cells
			}
			cells, _ := open(strings.NewReader(line)).Read() // a title need not be CSV
			if len(cells) > 1 && slices.ContainsFunc(cells, func(cell string) bool { return normalName(cell) == keyColumn }) && slices.ContainsFunc(cells, fits) {
				r.above += above
				r.csv, r.Decimal = open(text), cmp.Or(r.Decimal, map[rune]string{',': ".", ';': ","}[separator])
				_, err := text.Discard(skipped)
				return err
			}
		}
		above, skipped = above+1, skipped+len(line)
	}
	return fmt.Errorf("no line is a header: it needs the columns %s and %s, separated by commas, semicolons or tabs", keyColumn, r.names())
}

func (r *tableReader) names() string {
	var names []string
	for _, c := range r.columns() {
		names = append(names, nameOf(c))
	}
	return strings.Join(names, ", ")
}

func (r *tableReader) readHeader(text *bufio.Reader) error {
	r.key, r.tag, r.cells = -1, -1, slices.Repeat([]int{-1}, len(r.columns()))
	isColumn := func(name string) bool {
		return normalName(name) != keyColumn && r.cellOf(strings.TrimPrefix(name, guard)) != nil
	}
	if r.findHeader(text, isColumn) != nil { // a title may have the word "key" too
		if err := r.findHeader(text, func(string) bool { return true }); err != nil { // the error will name a wrong column
			return err
		}
	}
	header, line, err := r.read()
	if err != nil {
		return err
	}
	r.header, r.tallies = header, make([]tally, len(r.cells))
	for at, name := range header {
		switch cell := r.cellOf(strings.TrimPrefix(name, guard)); {
		case normalName(name) == "":
			continue
		case cell == nil:
			return &LineError{line, fmt.Errorf("%s of %s has no field %.50q: rename or remove that column. The fields are %s", r.State.Name, r.Kind, name, r.names())}
		case *cell >= 0:
			return &LineError{line, fmt.Errorf("the column %.50q is there twice", name)}
		default:
			*cell, r.width = at, at+1
		}
	}
	if slices.Max(r.cells) < 0 {
		return &LineError{line, fmt.Errorf("the header has none of the columns %s", r.names())}
	}
	return nil
}

// cellOf returns the variable of r that holds the index of the named column's cell; nil if there is no such column.
func (r *tableReader) cellOf(name string) *int {
	columns := r.columns()
	at := slices.IndexFunc(columns, func(c cluster.Column) bool { return nameOf(c) == name })
	if name = normalName(name); at < 0 {
		at = slices.IndexFunc(columns, func(c cluster.Column) bool {
			return normalName(nameOf(c)) == name || normalName(wholeName(c)) == name || len(c.Path) == 0 && normalName(r.State.Name) == name
		})
	}
	switch {
	case name == keyColumn:
		return &r.key
	case name == tagColumn:
		return &r.tag
	case at >= 0:
		return &r.cells[at]
	}
	return nil
}

func isBlank(cell string) bool { return strings.TrimSpace(cell) == "" }

// read returns the next row that has anything, and its line.
func (r *tableReader) read() (cells []string, line int, err error) {
	for !slices.ContainsFunc(cells, func(cell string) bool { return !isBlank(cell) }) {
		cells, err = r.csv.Read()
		if wrong, ok := errors.AsType[*csv.ParseError](err); ok {
			return nil, 0, &LineError{r.above + wrong.StartLine, fmt.Errorf(`%w. Put the cell in quotes, and write "" for each quote in it`, wrong.Err)}
		} else if err != nil {
			return nil, 0, err
		}
	}
	line, _ = r.csv.FieldPos(0)
	if line += r.above; slices.ContainsFunc(cells, func(cell string) bool { return !utf8.ValidString(cell) }) {
		return nil, 0, &LineError{line, errNotUTF8}
	}
	return cells, line, nil
}

func (r *tableReader) readRow() (Row, error) {
	cells, line, err := r.read()
	if err != nil {
		return Row{}, err
	}
	row := Row{cluster.Record{Kind: r.Kind, State: r.State.Name, Version: r.State.Version}, line}
	if err := r.fill(&row.Record, cells); err != nil {
		return Row{}, &LineError{line, err}
	}
	return row, nil
}

// fill sets the key, the tag and the value of a record from the cells of a row. It refuses a row that looks like no record,
// unless the row has a tag or a guard before its key.
func (r *tableReader) fill(record *cluster.Record, cells []string) (err error) {
	if len(cells) < r.width && r.tag != len(cells) || len(cells) < r.width-1 { // a new row needs no tag
		return fmt.Errorf("it has %d cells, and the header has %d", len(cells), r.width)
	}
	for at, cell := range cells {
		if !isBlank(cell) && at != r.key && at != r.tag && !slices.Contains(r.cells, at) {
			return fmt.Errorf("cell %d, %.50q, has no name in the header. If a text has the separator in it, put it in quotes", at+1, cell)
		}
	}
	if isBlank(cells[r.key]) {
		return errors.New("the key is empty")
	}
	if slices.Equal(cells, r.header) {
		return errors.New("it repeats the header: remove it")
	}
	if r.tag >= 0 && r.tag < len(cells) {
		record.Tag = strings.TrimSpace(cells[r.tag])
	}
	key, guarded := strings.CutPrefix(cells[r.key], guard)
	record.Key, err = textOf(cells[r.key])
	switch like := r.looksLike(key, cells); {
	case like != "" && !guarded && record.Tag == "":
		return fmt.Errorf("%.50q looks like %s: remove the row. If it is a key, write an apostrophe before it", key, like)
	case like != "" && err != nil:
		record.Key = key
	case err != nil:
		return fmt.Errorf("%s: %w", keyColumn, err)
	case !guarded:
		record.Key = strings.TrimSpace(key)
	}
	var value object
	for i, c := range r.columns() {
		if r.cells[i] < 0 {
			continue
		}
		member, err := r.valueOf(c.Type, cells[r.cells[i]])
		if err != nil {
			return fmt.Errorf("%s: %w", nameOf(c), err)
		}
		value.add(c.Path, member)
	}
	record.Value = value.end()
	return nil
}

// object makes JSON of the cells of a row, in the order of the columns.
type object struct {
	json []byte
	open []string // the path of the innermost object that is not closed
}

func (o *object) add(path []string, value []byte) {
	if len(path) == 0 {
		o.json, o.open = value, nil
		return
	}
	path = append([]string{""}, path...) // the whole value is the object without a name
	shared := 0
	for shared < len(o.open) && shared < len(path)-1 && o.open[shared] == path[shared] {
		shared++
	}
	o.json = append(o.json, strings.Repeat("}", len(o.open)-shared)...)
	if shared == 0 {
		o.json, shared = append(o.json, '{'), 1
	} else {
		o.json = append(o.json, ',')
	}
	for _, name := range path[shared : len(path)-1] {
		o.json = append(transcode.AppendText(o.json, name), ":{"...)
	}
	o.json, o.open = append(append(transcode.AppendText(o.json, path[len(path)-1]), ':'), value...), path[:len(path)-1]
}

func (o *object) end() []byte { return append(o.json, strings.Repeat("}", len(o.open))...) }
