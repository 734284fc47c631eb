package files

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster"
)

// This file finds the header of a table, and maps its names to the key, the tag and the fields.

// separators are those that a table may use, in the order in which they are tried.
const separators = ",;\t|"

// candidate is a line that may be the header, split at one separator.
type candidate struct {
	index     int // of the line
	separator rune
	known     int  // how many of its names are columns
	hasKey    bool // one of them identifies a row
}

// splitter returns a reader of the cells below a header.
func splitter(from io.Reader, header string, separator rune) *csv.Reader {
	cells := csv.NewReader(from)
	cells.Comma = separator
	cells.FieldsPerRecord = -1
	cells.TrimLeadingSpace = separator != '\t' && strings.Contains(header, string(separator)+" ")
	return cells
}

func (r *tableReader) hasOneColumn() bool { return len(r.all) == 1 && r.isSet() }

// rate counts the columns that a line names.
func (r *tableReader) rate(line string, index int, separator rune) candidate {
	c := candidate{index: index, separator: separator}
	names, _ := splitter(strings.NewReader(line), line, separator).Read() // a title need not be CSV
	if len(names) < 2 && !r.hasOneColumn() {
		return c
	}

	known := map[*int]bool{}
	for _, name := range names {
		if cells := r.cellsOf(name); len(cells) > 0 {
			known[cells[0]] = true
		}
	}

	c.known = len(known)
	c.hasKey = known[&r.key]
	for i := range r.keyWidth {
		c.hasKey = c.hasKey || known[&r.cells[i]]
	}
	return c
}

// chooseHeader returns the first line that names the key and another column, since a title may have the word "key" too.
// Failing that, it returns the line that is most like a header, so that the errors are about the right line.
func (r *tableReader) chooseHeader(lines []string) (best candidate) {
	var firstWithKey candidate
	for index, line := range lines {
		for _, separator := range separators {
			c := r.rate(line, index, separator)
			if c.hasKey && c.known > 1 {
				return c
			}

			if c.hasKey && !firstWithKey.hasKey {
				firstWithKey = c
			}
			if c.known > best.known {
				best = c
			}
		}
	}

	if r.hasOneColumn() && firstWithKey.hasKey {
		return firstWithKey
	}

	return best
}

// findHeader opens r.csv at the header, and reports the lines above it. The separator decides the usual decimal sign.
func (r *tableReader) findHeader(text *bufio.Reader) error {
	head, _ := text.Peek(sampleSize)
	lines := slices.Collect(strings.Lines(string(head)))
	header := r.chooseHeader(lines)
	if header.known == 0 {
		names := strings.TrimPrefix(r.recordKeyColumn()+" and "+r.names(), " and ")
		return fmt.Errorf("no line is a header: it needs the columns %s, separated by commas, semicolons or tabs", names)
	}

	for index, line := range lines[:header.index] {
		if r.Skipped != nil && isFilled(strings.Trim(line, separators+"\" \r\n")) {
			r.Skipped(index+1, strings.TrimSpace(line))
		}
		if _, err := text.Discard(len(line)); err != nil {
			return err
		}
	}

	r.above = header.index
	r.csv = splitter(text, lines[header.index], header.separator)
	r.usual = map[rune]string{',': ".", ';': ","}[header.separator]
	return nil
}

func (r *tableReader) names() string {
	var names []string
	for _, c := range r.all {
		names = append(names, c.name)
	}
	return strings.Join(names, ", ")
}

// readHeader finds and reads the header, and returns all that is wrong with it.
func (r *tableReader) readHeader(text *bufio.Reader) []error {
	r.key = -1
	r.tag = -1
	r.cells = slices.Repeat([]int{-1}, len(r.all))
	r.tallies = make([]tally, len(r.all))
	if r.Key != "" && r.keyCell() == nil {
		return []error{fmt.Errorf("--key-column cannot be used, because the entries of %s have no key of one column. The columns are %s", r.Kind, r.names())}
	}
	if err := r.findHeader(text); err != nil {
		return []error{err}
	}

	header, line, err := r.read()
	if err != nil {
		return []error{err}
	}
	r.header = header

	errs := r.assignColumns()
	if r.hasWholeValues() && r.cells[0] < 0 { // The other columns are probably fields, so advice to rename or skip them would mislead.
		errs = []error{fmt.Errorf("the header lacks the column value. %s is a variable without fields of its own: "+
			"put each whole value into the column value as JSON", r.Kind)}
	}
	if err := r.missingKey(); err != nil {
		errs = slices.Insert(errs, 0, err)
	}
	if len(errs) == 0 && slices.Max(r.cells) < 0 {
		errs = append(errs, fmt.Errorf("the header has none of the columns %s", r.names()))
	}
	return atLine(line, errs)
}

// isLikeExport reports whether the table of a register has its values whole in the column value. It consumes no text.
func isLikeExport(text *bufio.Reader, t Table, o Options) bool {
	hasFieldValue := slices.ContainsFunc(t.Fields, func(c cluster.Column) bool { return normalName(c.Path[0]) == valueColumn })
	t.Fields = nil
	o.Skipped = nil

	head, _ := text.Peek(sampleSize)
	r := &tableReader{layout: layoutOf(t), Options: o}
	errs := r.readHeader(bufio.NewReaderSize(bytes.NewReader(head), sampleSize))
	return len(errs) == 0 || r.cells[0] >= 0 && !hasFieldValue
}

// assignColumns notes where each column is in a row.
func (r *tableReader) assignColumns() (errs []error) {
	for at, name := range r.header {
		if normalName(name) == "" {
			continue
		}
		r.width = at + 1

		cells := r.cellsOf(name)
		switch {
		case r.isIgnored(name):
			r.ignored = append(r.ignored, at)
		case len(cells) == 0 && r.hasWholeValues():
			errs = append(errs,
				fmt.Errorf("the column %.50q is unknown, because the column value has each whole value of %s: skip it with --ignore", name, r.Kind))
		case len(cells) == 0:
			owner := strings.TrimPrefix(r.State.Name+" of "+r.Kind, " of ")
			errs = append(errs, fmt.Errorf("%s has no field %.50q: rename that column, or skip it with --ignore. The fields are %s", owner, name, r.names()))
		case slices.ContainsFunc(cells, func(cell *int) bool { return *cell >= 0 }):
			errs = append(errs, fmt.Errorf("the column %.50q is there twice", name))
		default:
			for _, cell := range cells {
				*cell = at
			}
		}
	}

	for _, ignored := range r.Ignore {
		if !slices.ContainsFunc(r.header, func(name string) bool { return isSameName(name, ignored) }) {
			errs = append(errs, fmt.Errorf("the header lacks the column %.50q, which --ignore names", ignored))
		}
	}
	return errs
}

// missingKey returns an error if the header lacks a column that identifies a row.
func (r *tableReader) missingKey() error {
	if r.Family && r.key < 0 {
		return fmt.Errorf("the header lacks the column %s: add it, with the key of the variable of %s that each row belongs to", variableColumn, r.Kind)
	}

	if key := r.keyCell(); key != nil && *key < 0 {
		if r.Key != "" {
			return fmt.Errorf("the header lacks the column %.50q, which --key-column names", r.Key)
		}
		return errors.New("the header lacks the column key: add it, or name the column that has the keys with --key-column")
	}

	if at := slices.Index(r.cells[:r.keyWidth], -1); at >= 0 {
		return fmt.Errorf("the header lacks the column %s, which identifies an entry: add it", r.all[at].name)
	}
	return nil
}

func isSameName(a, b string) bool {
	return normalName(strings.TrimPrefix(a, guard)) == normalName(strings.TrimPrefix(b, guard))
}

func (r *tableReader) isIgnored(name string) bool {
	return slices.ContainsFunc(r.Ignore, func(ignored string) bool { return isSameName(name, ignored) })
}

// keyCell returns the variable of r that holds the index of the column key. It is nil for a set, and for a key that is a struct.
func (r *tableReader) keyCell() *int {
	switch {
	case r.Entries == nil:
		return &r.key
	case r.all[0].name == keyColumn:
		return &r.cells[0]
	}

	return nil
}

// cellsOf returns the variables of r that hold the index of the named column. There are two if Options.Key names a field, and
// none for an unknown or ignored column.
func (r *tableReader) cellsOf(name string) []*int {
	if r.isIgnored(name) {
		return nil
	}

	var cells []*int
	isKey := r.Key != "" && isSameName(name, r.Key)
	if isKey {
		cells = append(cells, r.keyCell())
	}

	cell := r.cellOf(name)
	if r.Key != "" && cell == r.keyCell() && !isKey { // Another column has the keys, so this one can only be a field.
		cell = r.cellOf(valueColumn + "." + keyColumn)
	}
	if cell == nil || isKey && (cell == r.keyCell() || cell == &r.tag) {
		return cells
	}
	return append(cells, cell)
}

// cellOf returns the variable of r for a column of an export with this name; nil if there is no such column.
func (r *tableReader) cellOf(name string) *int {
	name = strings.TrimPrefix(name, guard)
	at := slices.IndexFunc(r.all, func(c column) bool { return c.name == name })

	name = normalName(name)
	if at < 0 {
		at = slices.IndexFunc(r.all, func(c column) bool {
			return normalName(c.name) == name || normalName(c.wholeName) == name || len(c.Path) == 0 && normalName(r.State.Name) == name
		})
	}

	switch {
	case name == "":
		return nil
	case name == r.recordKeyColumn():
		return &r.key
	case name == tagColumn:
		return &r.tag
	case at >= 0:
		return &r.cells[at]
	}
	return nil
}
