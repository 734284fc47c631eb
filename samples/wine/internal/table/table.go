package table

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"time"
	"unicode"
)

// A Table is a file that has been read and has a valid header. Its rows can be read any number of times, by one goroutine at a
// time.
type Table struct {
	file         string
	body         string // the text below the header
	line         int    // the number of lines above body
	comma        rune
	header       []string
	required     []string
	columnIndex  map[string]int // the indexes of the requested columns, or -1 for a missing one
	encodingHint string         // why there are characters that cannot be read; empty when there are none

	// The detected notations of the requested columns.
	numbers   map[string]notation[float64]
	times     map[string]notation[time.Time]
	floatKeys map[string]bool
}

const (
	// The header must be within the first maxHeaderSearchLines lines, and at most maxHeaderSize bytes long.
	maxHeaderSearchLines, maxHeaderSize = 50, 1 << 16
	separators                          = ",;\t|"
)

// parse finds the header, which is the first line that has the names of all required columns, with any of the separators.
func parse(file, text, encodingHint string, required []string) (*Table, error) {
	if allEmpty(text) {
		return nil, &Error{File: file, Line: 1, What: "empty file", Err: ErrTorn, Next: fetchAgain}
	}

	var closestErr *Error
	mostFound := -1
	for line, offset := 1, 0; line <= maxHeaderSearchLines && offset < len(text); line++ {
		for _, comma := range separators {
			r := newCSVReader(text[offset:min(len(text), offset+maxHeaderSize)], comma)
			r.LazyQuotes = true
			header, err := r.Read()
			if err != nil {
				continue
			}

			columnIndex, err := findColumns(header, required)
			if err == nil {
				offset += int(r.InputOffset())
				return &Table{
					file: file, body: text[offset:], line: strings.Count(text[:offset], "\n"), comma: comma,
					header: header, required: required, columnIndex: columnIndex, encodingHint: encodingHint,
					numbers: map[string]notation[float64]{}, times: map[string]notation[time.Time]{}, floatKeys: map[string]bool{},
				}, nil
			}

			if len(columnIndex) > mostFound {
				mostFound = len(columnIndex)
				closestErr = &Error{File: file, Line: line, Err: err, Next: "the columns there are " + truncate(strings.Join(header, ", "), 200)}
			}
		}

		next := strings.IndexByte(text[offset:], '\n') + 1
		if next == 0 {
			break
		}

		offset += next
	}

	return nil, closestErr
}

func newCSVReader(text string, comma rune) *csv.Reader {
	r := csv.NewReader(strings.NewReader(text))
	r.Comma = comma
	r.FieldsPerRecord = -1
	r.TrimLeadingSpace = comma != '\t' // with tabs, trimming would swallow empty columns
	return r
}

// findColumns returns the indexes of the required columns.
func findColumns(header, required []string) (indexes map[string]int, err error) {
	indexes = map[string]int{}
	var missing []string
	for _, name := range required {
		switch i, duplicate := findColumn(header, name); {
		case i < 0:
			missing = append(missing, name)
		case duplicate:
			return indexes, fmt.Errorf("%w: %s", ErrTwoColumns, name)
		default:
			indexes[name] = i
		}
	}

	if missing != nil {
		return indexes, fmt.Errorf("%w: %s", ErrMissingColumn, strings.Join(missing, ", "))
	}

	return indexes, nil
}

// findColumn returns the index of a column, or -1 if there is none. It looks for the exact name first, and then for a name that
// is equal after normalizeName. duplicate reports whether several columns match in the second way.
func findColumn(header []string, name string) (index int, duplicate bool) {
	index = -1
	for i, other := range header {
		if strings.TrimFunc(other, isBlank) == name {
			return i, false
		}

		if normalizeName(other) == normalizeName(name) {
			duplicate = index >= 0
			index = i
		}
	}

	return index, duplicate
}

// normalizeName removes differences in case, spaces and punctuation, so that "Wine ID" and "wine_id" are equal.
func normalizeName(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, name)
}

// isBlank reports whether r is invisible: a space, or a NUL, byte order mark or zero-width space that an export has left.
func isBlank(r rune) bool { return unicode.IsSpace(r) || r == 0 || r == '\ufeff' || r == '\u200b' }

func allEmpty(cells ...string) bool {
	return !slices.ContainsFunc(cells, func(cell string) bool { return strings.TrimFunc(cell, isBlank) != "" })
}

// A Row is one row of a [Table], and is valid until the next one is read.
type Row struct {
	t     *Table
	cells []string
	// Line is the line of the file at which the row begins, counted from 1.
	Line         int
	unterminated bool // the file ends with this row, without a line break
}

// Rows yields the rows that have data. It stops after an error.
func (t *Table) Rows() iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		r := newCSVReader(t.body, t.comma)
		r.ReuseRecord = true
		var totalErr *Error // set after a row that looks like totals; an error only if data follows
		for {
			cells, err := r.Read()
			if errors.Is(err, io.EOF) {
				return
			}

			unterminated := r.InputOffset() == int64(len(t.body)) && !strings.HasSuffix(t.body, "\n")
			if err != nil {
				yield(Row{}, t.quoteError(err, unterminated))
				return
			}

			if allEmpty(cells...) {
				continue
			}

			line, _ := r.FieldPos(0)
			row := Row{t, cells, t.line + line, unterminated}
			if totalErr != nil {
				yield(Row{}, totalErr)
				return
			}

			if row.isTotal() {
				totalErr = row.newError(ErrTotal, "", "remove it")
				continue
			}

			if err := row.check(); err != nil {
				yield(Row{}, err)
				return
			}

			if !yield(row, nil) {
				return
			}
		}
	}
}

// check returns an error if the row does not match the header, or contains bytes that could not be decoded.
func (r Row) check() error {
	n := len(r.t.header)
	switch {
	case len(r.cells) < n && r.unterminated:
		return r.newError(ErrTorn, r.describeColumns(), fetchAgain)
	case len(r.cells) < n:
		return r.newError(ErrColumns, r.describeColumns(), "add what is missing, or remove the line if it is not a row of the table")
	case len(r.cells) > n && !allEmpty(r.cells[n:]...):
		return r.newError(ErrColumns, r.describeColumns(), fmt.Sprintf("put texts that contain %q between quotes", r.t.comma))
	}

	if r.t.encodingHint == "" {
		return nil
	}

	for i, cell := range r.cells {
		if strings.ContainsFunc(cell, isUnreadable) {
			name := ""
			if i < n {
				name = strings.TrimFunc(r.t.header[i], isBlank)
			}
			return &Error{File: r.t.file, Line: r.Line, Column: name, What: quoted(cell), Err: ErrByte, Next: r.t.encodingHint}
		}
	}

	return nil
}

func (r Row) describeColumns() string {
	return fmt.Sprintf("%d of the %d columns of the header, beginning with %s", len(r.cells), len(r.t.header), quoted(r.cells[0]))
}

// totalWords are the words that mark the last row of a table as totals rather than data.
var totalWords = strings.Fields("total totals grandtotal sum summe gesamt gesamtsumme somme totale somma suma totaal soma razem celkem " +
	"összesen итого всего 合計 合计 总计")

// isTotal reports whether this is a row of totals: it has one of the totalWords, and at least half of the required cells are
// empty.
func (r Row) isTotal() bool {
	missing := 0
	for _, name := range r.t.required {
		if i := r.t.columnIndex[name]; i >= len(r.cells) || allEmpty(r.cells[i]) {
			missing++
		}
	}

	return 2*missing >= len(r.t.required) && slices.ContainsFunc(r.cells, func(cell string) bool {
		return len(cell) < maxShown && slices.Contains(totalWords, normalizeName(cell))
	})
}

// quoteError converts an error of the CSV reader to an [Error].
func (t *Table) quoteError(err error, unterminated bool) error {
	e := &Error{File: t.file, Err: err, Next: `write a quote inside of a text twice, as ""`}
	if pe, ok := errors.AsType[*csv.ParseError](err); ok {
		e.Line = t.line + pe.StartLine
		e.Err = ErrQuote
		if errors.Is(pe.Err, csv.ErrQuote) && unterminated {
			e.Err = ErrTorn
			e.What = "quote without an end"
			e.Next = fetchAgain
		}
	}

	return e
}
