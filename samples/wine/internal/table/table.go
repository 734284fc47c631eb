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

// A Table is a file that was read, and of which the header is in order. Its rows can be read any number of times, by
// one goroutine at a time.
type Table struct {
	file    string
	rest    string // what is below the header
	line    int    // how many lines there are above rest
	comma   rune
	header  []string
	need    []string
	at      map[string]int // the places of the columns that were asked for, -1 for none
	unclear string         // why there are characters that cannot be read; empty when there are none

	// How the columns that were asked for are written.
	numbers map[string]notation[float64]
	times   map[string]notation[time.Time]
	floats  map[string]bool
}

const (
	// searched is in how many lines the header is looked for, and headerSize how long it may be.
	searched, headerSize = 50, 1 << 16
	separators           = ",;\t|"
)

// parse finds the header: the first line that has the names of all columns that are needed, whatever separates them.
func parse(file, text, unclear string, need []string) (*Table, error) {
	if empty(text) {
		return nil, &Error{File: file, Line: 1, What: "empty file", Err: ErrTorn, Next: fetchAgain}
	}

	var nearest *Error
	most := -1
	for line, from := 1, 0; line <= searched && from < len(text); line++ {
		for _, comma := range separators {
			r := reader(text[from:min(len(text), from+headerSize)], comma)
			r.LazyQuotes = true
			header, err := r.Read()
			if err != nil {
				continue
			}

			at, err := places(header, need)
			if err == nil {
				from += int(r.InputOffset())
				return &Table{
					file: file, rest: text[from:], line: strings.Count(text[:from], "\n"), comma: comma,
					header: header, need: need, at: at, unclear: unclear,
					numbers: map[string]notation[float64]{}, times: map[string]notation[time.Time]{}, floats: map[string]bool{},
				}, nil
			}

			if len(at) > most {
				most = len(at)
				nearest = &Error{File: file, Line: line, Err: err, Next: "the columns there are " + shown(strings.Join(header, ", "), 200)}
			}
		}

		next := strings.IndexByte(text[from:], '\n') + 1
		if next == 0 {
			break
		}

		from += next
	}

	return nil, nearest
}

func reader(text string, comma rune) *csv.Reader {
	r := csv.NewReader(strings.NewReader(text))
	r.Comma = comma
	r.FieldsPerRecord = -1
	r.TrimLeadingSpace = comma != '\t' // or it takes empty columns for space
	return r
}

// places finds the columns that are needed.
func places(header, need []string) (at map[string]int, err error) {
	at = map[string]int{}
	var lacks []string
	for _, name := range need {
		switch i, double := place(header, name); {
		case i < 0:
			lacks = append(lacks, name)
		case double:
			return at, fmt.Errorf("%w: %s", ErrTwoColumns, name)
		default:
			at[name] = i
		}
	}

	if lacks != nil {
		return at, fmt.Errorf("%w: %s", ErrMissingColumn, strings.Join(lacks, ", "))
	}

	return at, nil
}

// place finds a column: by its exact name, or else by one that people take for the same; double says that there are
// several of those. It is -1 if there is none.
func place(header []string, name string) (at int, double bool) {
	at = -1
	for i, other := range header {
		if strings.TrimFunc(other, blank) == name {
			return i, false
		}

		if plain(other) == plain(name) {
			double = at >= 0
			at = i
		}
	}

	return at, double
}

// plain is the name of a column without what people write differently: "Wine ID" and "wine_id" are one.
func plain(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, name)
}

// blank says whether r shows nothing: spaces, and what exports leave beside them.
func blank(r rune) bool { return unicode.IsSpace(r) || r == 0 || r == '\ufeff' || r == '\u200b' }

func empty(cells ...string) bool {
	return !slices.ContainsFunc(cells, func(cell string) bool { return strings.TrimFunc(cell, blank) != "" })
}

// A Row is one row of a [Table], and is valid until the next one is read.
type Row struct {
	t     *Table
	cells []string
	// Line is where it begins in the file, from 1.
	Line int
	last bool // the file ends with it, without a line break
}

// Rows yields the rows that have data. After an error it ends.
func (t *Table) Rows() iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		r := reader(t.rest, t.comma)
		r.ReuseRecord = true
		var total *Error // a row that looks like a total: it is one if no data follows
		for {
			cells, err := r.Read()
			if errors.Is(err, io.EOF) {
				return
			}

			open := r.InputOffset() == int64(len(t.rest)) && !strings.HasSuffix(t.rest, "\n")
			if err != nil {
				yield(Row{}, t.misquoted(err, open))
				return
			}

			if empty(cells...) {
				continue
			}

			line, _ := r.FieldPos(0)
			row := Row{t, cells, t.line + line, open}
			if total != nil {
				yield(Row{}, total)
				return
			}

			if row.total() {
				total = row.fault(ErrTotal, "", "remove it")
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

// check finds rows that do not fit the header, and bytes that nothing explains.
func (r Row) check() error {
	n := len(r.t.header)
	switch {
	case len(r.cells) < n && r.last:
		return r.fault(ErrTorn, r.has(), fetchAgain)
	case len(r.cells) < n:
		return r.fault(ErrColumns, r.has(), "add what is missing, or remove the line if it is no row of the table")
	case len(r.cells) > n && !empty(r.cells[n:]...):
		return r.fault(ErrColumns, r.has(), fmt.Sprintf("put texts that contain %q between quotes", r.t.comma))
	}

	if r.t.unclear == "" {
		return nil
	}

	for i, cell := range r.cells {
		if strings.ContainsFunc(cell, unreadable) {
			name := ""
			if i < n {
				name = strings.TrimFunc(r.t.header[i], blank)
			}
			return &Error{File: r.t.file, Line: r.Line, Column: name, What: quoted(cell), Err: ErrByte, Next: r.t.unclear}
		}
	}

	return nil
}

func (r Row) has() string {
	return fmt.Sprintf("%d of the %d columns of the header, beginning with %s", len(r.cells), len(r.t.header), quoted(r.cells[0]))
}

// totals are the words by which the last row of a table is known not to be data.
var totals = strings.Fields("total totals grandtotal sum summe gesamt gesamtsumme somme totale somma suma totaal soma razem celkem " +
	"összesen итого всего 合計 合计 总计")

// total says whether the row is one of totals: it says so, and half of what a row needs is not there.
func (r Row) total() bool {
	missing := 0
	for _, name := range r.t.need {
		if i := r.t.at[name]; i >= len(r.cells) || empty(r.cells[i]) {
			missing++
		}
	}

	return 2*missing >= len(r.t.need) && slices.ContainsFunc(r.cells, func(cell string) bool {
		return len(cell) < maxShown && slices.Contains(totals, plain(cell))
	})
}

// misquoted turns what the reader of CSV reports into an [Error].
func (t *Table) misquoted(err error, open bool) error {
	e := &Error{File: t.file, Err: err, Next: `write a quote inside of a text twice, as ""`}
	if pe, ok := errors.AsType[*csv.ParseError](err); ok {
		e.Line = t.line + pe.StartLine
		e.Err = ErrQuote
		if errors.Is(pe.Err, csv.ErrQuote) && open {
			e.Err = ErrTorn
			e.What = "quote without an end"
			e.Next = fetchAgain
		}
	}

	return e
}
