//go:build inside

package reminder

import (
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "ProgressRecord", func(upTo, after time.Time, n name, failed tickAttempts) []byte {
		return progress{upTo: upTo, exceptionUpTo: map[name]time.Time{n: after}, tickAttempts: map[name]tickAttempts{n: failed}}.append(nil)
	}, decodeProgress)
	decodetest.Golden(t, "ProgressRecord/claims", func(writerKnownUpTo time.Time, c watermark) []byte {
		return progress{writerKnownUpTo: writerKnownUpTo, watermarks: []watermark{c}}.append(nil)
	}, decodeProgress)
}
