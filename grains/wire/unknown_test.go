package wire

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUnknownKeepsManyFieldsWithFewAllocations(t *testing.T) {
	var message []byte
	for i := range 10_000 {
		message = AppendUint(message, 7, uint64(i+1))
	}

	keep := func() (u Unknown) {
		for r := NewReader(message, nil); r.Next() != 0; {
			u.Keep(&r)
		}
		return u
	}
	require.Equal(t, message, keep().Append(nil))

	one, other := keep(), keep()
	require.True(t, one == other)
	require.Less(t, testing.AllocsPerRun(1, func() { keep() }), 20.0)
}
