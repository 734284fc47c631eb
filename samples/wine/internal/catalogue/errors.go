package catalogue

import (
	"errors"
	"fmt"
)

// Errors that a [*table.Error] wraps, besides those of package table.
var (
	ErrRange       = errors.New("rating outside 1 to 5 in halves")
	ErrUnknownWine = errors.New("no such wine in the table of wines")
	ErrTwice       = errors.New("occurs twice")
)

// A DirError reports that a directory does not hold a catalogue.
type DirError struct {
	Dir     string
	Missing string // what was looked for; empty when it is the directory itself
	Err     error
}

func (e *DirError) Error() string {
	what := "no data directory " + e.Dir
	if e.Missing != "" {
		what = fmt.Sprintf("data directory %s has no usable %s", e.Dir, e.Missing)
	}

	return fmt.Sprintf("%s: %v; it should hold wines.csv, ratings.csv (or .csv.gz) and photos/<WineID>.jpg "+
		"in the format of X-Wines (https://doi.org/10.3390/bdcc7010020); "+
		"give another with --data DIR, or run with the built-in catalogue: --data builtin", what, e.Err)
}

func (e *DirError) Unwrap() error { return e.Err }

// A NoPhotoError reports that the catalogue has no photograph of a wine.
type NoPhotoError struct{ Wine string }

func (e *NoPhotoError) Error() string {
	return fmt.Sprintf("no photograph of wine %s in the catalogue", e.Wine)
}
