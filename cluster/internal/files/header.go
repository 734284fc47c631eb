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
//
// A table is a CSV file with a row for each stored value, or for each entry of a map or a set. The tag is a hash of the exported
// value, like an ETag.

// separators are the cell separators that a table may use, in the order in which they are tried.
const separators = ",;\t|"

// candidate is a line that may be the header, split at one separator.
type candidate struct {
	index        int // the index of the line
	separator    rune
	knownColumns int  // how many of its cells name a known column
	hasKey       bool // one of those columns identifies a row
}

// newCSVReader returns a CSV reader that is configured for a table with the given header line.
func newCSVReader(src io.Reader, header string, separator rune) *csv.Reader {
	reader := csv.NewReader(src)
	reader.Comma = separator
	reader.FieldsPerRecord = -1
	reader.TrimLeadingSpace = separator != '\t' && strings.Contains(header, string(separator)+" ")
	return reader
}

func (r *tableReader) hasOneColumn() bool { return len(r.columns) == 1 && r.isSet() }

// scoreLine counts the known columns that a line names.
func (r *tableReader) scoreLine(line string, index int, separator rune) candidate {
	c := candidate{index: index, separator: separator}
	names, _ := newCSVReader(strings.NewReader(line), line, separator).Read() // the line may be a title, which need not be valid CSV
	if len(names) < 2 && !r.hasOneColumn() {
		return c
	}

	known := map[*int]bool{}
	for _, name := range names {
		if ptrs := r.indexPtrsOf(name); len(ptrs) > 0 {
			known[ptrs[0]] = true
		}
	}

	c.knownColumns = len(known)
	c.hasKey = known[&r.keyIndex]
	for i := range r.keyWidth {
		c.hasKey = c.hasKey || known[&r.cellIndexes[i]]
	}
	return c
}

// chooseHeader returns the first line that names the key and another column, since a title may have the word "key" too.
// Failing that, it returns the line that is most like a header, so that the errors are about the right line.
func (r *tableReader) chooseHeader(lines []string) (best candidate) {
	var firstWithKey candidate
	for index, line := range lines {
		for _, separator := range separators {
			c := r.scoreLine(line, index, separator)
			if c.hasKey && c.knownColumns > 1 {
				return c
			}

			if c.hasKey && !firstWithKey.hasKey {
				firstWithKey = c
			}
			if c.knownColumns > best.knownColumns {
				best = c
			}
		}
	}

	if r.hasOneColumn() && firstWithKey.hasKey {
		return firstWithKey
	}

	return best
}

// findHeader opens r.csv at the header, and reports the lines above it. The cell separator determines the default decimal
// separator.
func (r *tableReader) findHeader(text *bufio.Reader) error {
	head, _ := text.Peek(sampleSize)
	lines := slices.Collect(strings.Lines(string(head)))
	header := r.chooseHeader(lines)
	if header.knownColumns == 0 {
		names := strings.TrimPrefix(r.recordKeyColumn()+" and "+r.columnNames(), " and ")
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

	r.linesAboveHeader = header.index
	r.csv = newCSVReader(text, lines[header.index], header.separator)
	r.defaultDecimal = map[rune]string{',': ".", ';': ","}[header.separator]
	return nil
}

func (r *tableReader) columnNames() string {
	var names []string
	for _, c := range r.columns {
		names = append(names, c.name)
	}
	return strings.Join(names, ", ")
}

// readHeader finds and reads the header, and returns all its errors.
func (r *tableReader) readHeader(text *bufio.Reader) []error {
	r.keyIndex = -1
	r.tagIndex = -1
	r.cellIndexes = slices.Repeat([]int{-1}, len(r.columns))
	r.tallies = make([]tally, len(r.columns))
	if r.Key != "" && r.keyIndexPtr() == nil {
		return []error{fmt.Errorf("--key-column cannot be used, because the entries of %s have no key of one column. The columns are %s",
			r.Kind, r.columnNames())}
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
	if r.hasWholeValues() && r.cellIndexes[0] < 0 { // The other columns are probably fields, so advice to rename or skip them would mislead.
		errs = []error{fmt.Errorf("the header lacks the column value. %s is a variable without fields of its own: "+
			"put each whole value into the column value as JSON", r.Kind)}
	}
	if err := r.missingKey(); err != nil {
		errs = slices.Insert(errs, 0, err)
	}
	if len(errs) == 0 && slices.Max(r.cellIndexes) < 0 {
		errs = append(errs, fmt.Errorf("the header has none of the columns %s", r.columnNames()))
	}
	return atLine(line, errs)
}

// isLikeExport reports whether the table of a register has each entire value in the column "value", as an export does. It
// consumes no input.
func isLikeExport(text *bufio.Reader, t Table, o Options) bool {
	hasFieldValue := slices.ContainsFunc(t.Fields, func(c cluster.Column) bool { return normalizeName(c.Path[0]) == valueColumn })
	t.Fields = nil
	o.Skipped = nil

	head, _ := text.Peek(sampleSize)
	r := &tableReader{layout: layoutOf(t), Options: o}
	errs := r.readHeader(bufio.NewReaderSize(bytes.NewReader(head), sampleSize))
	return len(errs) == 0 || r.cellIndexes[0] >= 0 && !hasFieldValue
}

// assignColumns records the index of each column in a row.
func (r *tableReader) assignColumns() (errs []error) {
	for index, name := range r.header {
		if normalizeName(name) == "" {
			continue
		}
		r.width = index + 1

		ptrs := r.indexPtrsOf(name)
		switch {
		case r.isIgnored(name):
			r.ignored = append(r.ignored, index)
		case len(ptrs) == 0 && r.hasWholeValues():
			errs = append(errs,
				fmt.Errorf("the column %.50q is unknown, because the column value has each whole value of %s: skip it with --ignore", name, r.Kind))
		case len(ptrs) == 0:
			owner := strings.TrimPrefix(r.State.Name+" of "+r.Kind, " of ")
			errs = append(errs,
				fmt.Errorf("%s has no field %.50q: rename that column, or skip it with --ignore. The fields are %s", owner, name, r.columnNames()))
		case slices.ContainsFunc(ptrs, func(ptr *int) bool { return *ptr >= 0 }):
			errs = append(errs, fmt.Errorf("the column %.50q is there twice", name))
		default:
			for _, ptr := range ptrs {
				*ptr = index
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
	if r.Family && r.keyIndex < 0 {
		return fmt.Errorf("the header lacks the column %s: add it, with the key of the variable of %s that each row belongs to", variableColumn, r.Kind)
	}

	if key := r.keyIndexPtr(); key != nil && *key < 0 {
		if r.Key != "" {
			return fmt.Errorf("the header lacks the column %.50q, which --key-column names", r.Key)
		}
		return errors.New("the header lacks the column key: add it, or name the column that has the keys with --key-column")
	}

	if at := slices.Index(r.cellIndexes[:r.keyWidth], -1); at >= 0 {
		return fmt.Errorf("the header lacks the column %s, which identifies an entry: add it", r.columns[at].name)
	}
	return nil
}

func isSameName(a, b string) bool {
	return normalizeName(strings.TrimPrefix(a, quotePrefix)) == normalizeName(strings.TrimPrefix(b, quotePrefix))
}

func (r *tableReader) isIgnored(name string) bool {
	return slices.ContainsFunc(r.Ignore, func(ignored string) bool { return isSameName(name, ignored) })
}

// keyIndexPtr returns a pointer to the field of r that holds the index of the column "key". It is nil for a set, and for a key
// that is a struct.
func (r *tableReader) keyIndexPtr() *int {
	switch {
	case r.Entries == nil:
		return &r.keyIndex
	case r.columns[0].name == keyColumn:
		return &r.cellIndexes[0]
	}

	return nil
}

// indexPtrsOf returns pointers to the fields of r that hold the index of the named column. There are two if Options.Key names a
// field, and none for an unknown or ignored column.
func (r *tableReader) indexPtrsOf(name string) []*int {
	if r.isIgnored(name) {
		return nil
	}

	var ptrs []*int
	isKey := r.Key != "" && isSameName(name, r.Key)
	if isKey {
		ptrs = append(ptrs, r.keyIndexPtr())
	}

	ptr := r.indexPtrOf(name)
	if r.Key != "" && ptr == r.keyIndexPtr() && !isKey { // Another column has the keys, so this one can only be a field.
		ptr = r.indexPtrOf(valueColumn + "." + keyColumn)
	}
	if ptr == nil || isKey && (ptr == r.keyIndexPtr() || ptr == &r.tagIndex) {
		return ptrs
	}
	return append(ptrs, ptr)
}

// indexPtrOf returns a pointer to the field of r that holds the index of the export column with this name, or nil if there is no
// such column.
func (r *tableReader) indexPtrOf(name string) *int {
	name = strings.TrimPrefix(name, quotePrefix)
	at := slices.IndexFunc(r.columns, func(c column) bool { return c.name == name })

	name = normalizeName(name)
	if at < 0 {
		at = slices.IndexFunc(r.columns, func(c column) bool {
			return normalizeName(c.name) == name || normalizeName(c.qualifiedName) == name || len(c.Path) == 0 && normalizeName(r.State.Name) == name
		})
	}

	switch {
	case name == "":
		return nil
	case name == r.recordKeyColumn():
		return &r.keyIndex
	case name == tagColumn:
		return &r.tagIndex
	case at >= 0:
		return &r.cellIndexes[at]
	}
	return nil
}
