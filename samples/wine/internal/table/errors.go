package table

import (
	"errors"
	"fmt"
	"strings"
)

// Errors that an [Error] wraps.
var (
	ErrTorn          = errors.New("the file is cut short")
	ErrColumns       = errors.New("wrong number of columns")
	ErrTotal         = errors.New("a row of totals above other rows")
	ErrMissingColumn = errors.New("a column is missing in the header")
	ErrTwoColumns    = errors.New("two columns have the same name")
	ErrQuote         = errors.New("misplaced quote")
	ErrByte          = errors.New("a byte that cannot be read")
	ErrValue         = errors.New("not a valid value")
	ErrAmbiguous     = errors.New("it can be read in two ways, and no other row decides")
	ErrTooLong       = errors.New("larger than a table may be")
	ErrNoText        = errors.New("not a text")
	ErrTwoFiles      = errors.New("two files of one table differ")
)

const fetchAgain = "fetch or export the file again"

// An Error describes what is wrong in a file, and what to do.
type Error struct {
	File   string
	Line   int    // from 1; 0 when it is about the whole file
	Column string // as the header names it; may be empty
	What   string // the text in question; may be empty
	Err    error  // one of the Err… variables above, or an error of the caller
	Next   string // what to do; may be empty
}

func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString(e.File)
	if e.Line > 0 {
		fmt.Fprintf(&b, ":%d", e.Line)
	}

	b.WriteString(": ")
	if about := strings.TrimSpace(e.Column + " " + e.What); about != "" {
		b.WriteString(about + ": ")
	}

	b.WriteString(e.Err.Error())
	if e.Next != "" {
		b.WriteString(": " + e.Next)
	}

	return b.String() + " (nothing was loaded)"
}

func (e *Error) Unwrap() error { return e.Err }

// A GzipError reports that a compressed file is damaged: it is not in gzip format, is truncated, or has a wrong checksum.
type GzipError struct {
	File string
	Err  error
}

func (e *GzipError) Error() string {
	return fmt.Sprintf("%s: damaged gzip: %v: fetch the file again (nothing was loaded)", e.File, e.Err)
}

func (e *GzipError) Unwrap() error { return e.Err }

// maxShown is how much of a cell an error quotes.
const maxShown = 40

func quoted(text string) string { return fmt.Sprintf("%q", truncate(text, maxShown)) }

// truncate shortens text to maxRunes characters, and adds an ellipsis if it was longer.
func truncate(text string, maxRunes int) string {
	n := 0
	for i := range text {
		n++
		if n > maxRunes {
			return text[:i] + "…"
		}
	}

	return text
}

func (r Row) newError(err error, what, advice string) *Error {
	return &Error{File: r.t.file, Line: r.Line, What: what, Err: err, Next: advice}
}

// Fault returns an [Error] about the cell of that column.
func (r Row) Fault(column string, err error, advice string) error {
	if r.unterminated && errors.Is(err, ErrValue) {
		advice += "; or " + fetchAgain + ", which ends here without a line break"
	}
	return &Error{File: r.t.file, Line: r.Line, Column: column, What: quoted(r.cell(column)), Err: err, Next: advice}
}
