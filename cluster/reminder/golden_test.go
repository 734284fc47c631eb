package reminder

import (
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "ProgressRecord", func(upTo, after time.Time, n name, failed tries) []byte {
		return progress{upTo, map[name]time.Time{n: after}, map[name]tries{n: failed}}.append(nil)
	}, decodeProgress)
}
