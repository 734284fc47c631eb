package store

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestARangeHasNoOtherKey(t *testing.T) {
	batch := []Record{{Key: "a1"}, {Key: "a2"}, {Key: "a3"}, {Key: "a5"}, {Key: "a6", Value: []byte{}}}
	var s keySizes
	s.record("a1")
	require.Equal(t, 1, s.rangeLength(batch), "other keys may be stored")

	s.loaded = true
	require.Equal(t, []int{3, 1, 1}, []int{s.rangeLength(batch), s.rangeLength(batch[3:]), s.rangeLength(batch[4:])})
	s.record("a1 and more")
	require.Equal(t, 1, s.rangeLength(batch))
}
