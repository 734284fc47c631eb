package pebblefs

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// Damage returns the error for a file that pebble has found damaged.
func Damage(i pebble.DataCorruptionInfo) error {
	return fmt.Errorf("%s is damaged: %w", i.Path, i.Details)
}

// Explain replaces pebble's error about a damaged file, whose text has a placeholder for the file's name. Other errors are
// returned unchanged.
func Explain(err error) error {
	if i := pebble.ExtractDataCorruptionInfo(err); i != nil {
		return Damage(*i)
	}
	return err
}

// Line formats a diagnostic message of pebble, and passes each error among args through [Explain].
func Line(format string, args []any) string {
	explained := make([]any, len(args))
	for i, arg := range args {
		if err, ok := arg.(error); ok {
			arg = Explain(err)
		}
		explained[i] = arg
	}

	return fmt.Sprintf(format, explained...)
}
