package main

import (
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/internal/files"
)

// This file reports what an import finds in its file before it stores anything: errors, and the lines above a CSV header.

const (
	// maxListedErrors bounds the errors that are printed per column, so that one wrong column does not hide the others. Errors of
	// whole lines count as one more column.
	maxListedErrors = 10
	// maxListedSkippedLines bounds the lines above the header that are printed with their text.
	maxListedSkippedLines = 10
)

// fileErrors collects the errors of one pass over the file.
type fileErrors struct {
	shown     []error
	perColumn map[string]int
	total     int
}

func (e *fileErrors) add(err error) {
	var column string
	if cell, ok := errors.AsType[*files.CellError](err); ok {
		column = cell.Column
	}
	if e.perColumn == nil {
		e.perColumn = map[string]int{}
	}

	e.total++
	e.perColumn[column]++
	if e.perColumn[column] <= maxListedErrors {
		e.shown = append(e.shown, err)
	}
}

// summarizeErrors returns the result of a pass that has ended with lastErr, which may be nil. If the pass has found several
// errors, it prints them, and returns an error with their count.
func (in *importer) summarizeErrors(lastErr error) error {
	found := in.errors
	in.errors = fileErrors{}
	if found.total == 0 {
		return lastErr
	}
	if found.total == 1 && lastErr == nil {
		return found.shown[0]
	}

	for _, err := range found.shown {
		fmt.Fprintf(in.stderr, "siloctl: %s\n", printable(fmt.Sprintf("%s: %v", in.args[0], err)))
	}

	switch {
	case lastErr != nil:
		return lastErr
	case found.total > len(found.shown):
		return fmt.Errorf("found %d errors, of which %d are listed above", found.total, len(found.shown))
	}
	return fmt.Errorf("found the %d errors above", found.total)
}

// reportAboveHeader records a line above the header, and prints the first maxListedSkippedLines.
func (in *importer) reportAboveHeader(line int, text string) {
	in.summary.AboveHeader = append(in.summary.AboveHeader, line)
	if len(in.summary.AboveHeader) <= maxListedSkippedLines {
		fmt.Fprintf(in.stderr, "siloctl: warning: line %d is skipped, because it is above the header: %.100q\n", line, text)
	}
}

// warnOfMoreAboveHeader prints the range of the lines that reportAboveHeader has left out.
func (in *importer) warnOfMoreAboveHeader() {
	if lines := in.summary.AboveHeader; len(lines) > maxListedSkippedLines {
		fmt.Fprintf(in.stderr, "siloctl: warning: %d lines are skipped in all, up to line %d. If they are rows, move the header to the top\n",
			len(lines), lines[len(lines)-1])
	}
}
