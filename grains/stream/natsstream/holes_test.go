package natsstream

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHolesAreJoinedAndBounded(t *testing.T) {
	t.Parallel()

	some := holes{}.with([]hole{{9, 10}, {3, 5}}, 0).with([]hole{{4, 5}, {5, 6}}, 0)
	require.Equal(t, holes{3, 3, 3, 1}, some, "ledgers have these bytes")
	require.Equal(t, some, some.with(nil, 6))
	require.Equal(t, []hole{{9, 10}}, some.with(nil, 7).decode())

	many := []hole{{9000, 9002}}
	for i := range uint64(2 * maxHoles) {
		many = append(many, hole{2 * i, 2*i + 1})
	}

	kept := holes{}.with(many, 0)
	require.Len(t, kept.decode(), maxHoles)
	require.EqualValues(t, 9000, kept.start(9002))
	require.EqualValues(t, 9003, kept.start(9003))
}
