package graintest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/graintest/purse"
)

// refused notes what would have ended a test.
type refused struct {
	testing.TB
	why string
}

func (r *refused) Fatalf(format string, args ...any) { r.why = fmt.Sprintf(format, args...) }

// The tests under synctest are in integration/suites/simulatedtime.
func TestAdvanceInRealTime(t *testing.T) {
	t.Parallel()
	test := &refused{TB: t}
	c := graintest.Start(test, 1, purse.Grains())
	start := time.Now()
	c.Advance(time.Millisecond)
	require.GreaterOrEqual(t, time.Since(start), time.Millisecond)
	require.Empty(t, test.why)

	c.Advance(time.Hour)
	require.Contains(t, test.why, "inside synctest.Test")
	c.Advance(-time.Second)
	require.Contains(t, test.why, "cannot go back")
}
