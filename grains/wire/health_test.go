package wire

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func reported(f *Failing) []Trouble {
	var found Findings
	f.Report(&found, Trouble{})
	return found.Troubles
}

type errorWithField struct{ text string }

func (e *errorWithField) Error() string { return e.text }

func TestAFailureWithANilPointerIsReported(t *testing.T) {
	t.Parallel()
	var f Failing
	f.Note((*errorWithField)(nil))
	require.Equal(t, "<nil>", reported(&f)[0].Cause)
}

// A connection to a host that is gone fails after two minutes.
func TestRunsThatFailSlowly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const run, pause = 127 * time.Second, time.Second
		var f Failing
		first := time.Now()
		f.NoteRun(errors.New("no answer"), run, pause)
		require.Empty(t, reported(&f), "a single failure raises no health warning")

		for range 3 {
			time.Sleep(pause + run)
			f.NoteRun(errors.New("no answer"), run, pause)
			require.Equal(t, first, reported(&f)[0].Since)
		}

		time.Sleep(3 * run)
		require.Empty(t, reported(&f), "this run has lasted")
	})
}
