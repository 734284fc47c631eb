package wire_test

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestASessionKeepsConcurrentStamps(t *testing.T) {
	t.Parallel()

	id := wire.NewID("k", "")
	var s wire.Session
	saw := func(now wire.Stamp, before ...wire.Stamp) []wire.Stamp {
		s.Saw(id, before, now)
		var resumed wire.Session
		require.NoError(t, resumed.Merge(s.Append(nil)))
		all, err := resumed.Stamps(id)
		require.NoError(t, err)
		return all
	}

	a := wire.Stamp{Silo: 1, Run: 2, Number: 3, View: 4, Hash: 5}
	b := wire.Stamp{Silo: 2}
	c := wire.Stamp{Silo: 3}
	saw(a)
	require.Equal(t, []wire.Stamp{a}, saw(wire.Stamp{Silo: 1, Run: 1, Number: 9}), "a late reply")
	require.Equal(t, []wire.Stamp{a, b}, saw(b))
	require.Equal(t, []wire.Stamp{b, c}, saw(c, a))
}

func TestAFullSessionRefusesOnlyNewVariables(t *testing.T) {
	t.Parallel()

	var s wire.Session
	for i := range wire.SessionLimit {
		s.Saw(wire.NewID("k", strconv.Itoa(i)), nil, wire.Stamp{})
	}

	_, err := s.Stamps(wire.NewID("k", "0"))
	require.NoError(t, err)
	_, err = s.Stamps(wire.NewID("k", "new"))
	require.ErrorIs(t, err, wire.ErrTooLarge)
}
