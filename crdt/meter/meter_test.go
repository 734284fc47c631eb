package meter

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestATrialCountsOnlyItsOwnCopy(t *testing.T) {
	t.Parallel()

	b := make([]byte, 100)
	scale := Scale{Spare: 1000}
	const most = PerByte*100 + 1000
	var kept []byte
	require.NoError(t, scale.Weigh(b, func(own []byte) {
		kept = own
		Take(b, 1, 1<<30)
		Take(own[100:], most, 1)
	}))

	require.False(t, Counts(kept))
	require.ErrorIs(t, scale.Weigh(b, func(own []byte) {
		Take(own[:1], most, 1)
		Grow(own[100:], []byte(nil), 1)
		t.Error("the trial has gone on")
	}), ErrTooMuch)

	require.ErrorIs(t, scale.Weigh(b, func(own []byte) {
		defer func() { _ = recover() }()
		Refuse(own)
	}), ErrTooMuch, "a codec that recovers changes nothing")

	require.NoError(t, scale.Weigh(b, func([]byte) { panic("a fault of the codec") }))
}

func TestReserveIsAskedBeforeTheAllocation(t *testing.T) {
	t.Parallel()

	full := errors.New("full")
	asked := 0
	scale := For(0)
	scale.Reserve = func(total int) error {
		asked = total
		return full
	}

	require.Equal(t, full, scale.Weigh(nil, func(own []byte) {
		Take(own, Free, 1)
		Grow(own, []uint64(nil), 10)
		t.Error("the trial has gone on")
	}))

	require.Equal(t, Free+80, asked)
}

// These sizes lie just above a size class or a page.
func TestListsOfAwkwardSizesStayWithinTheBound(t *testing.T) {
	t.Parallel()
	b := make([]byte, 1<<20)
	for _, size := range []int{9, 17, 33, 49, 257, 769, 3457, 4097, 6913, 32769, 65537} {
		rounded := cap(slices.Grow([]byte(nil), size))
		allocated := 2 * len(b) // the copy, and texts
		require.ErrorIs(t, Scale{}.Weigh(b, func(own []byte) {
			for {
				Grow(own, []byte(nil), size)
				allocated += rounded
			}
		}), ErrTooMuch)

		require.Less(t, allocated, 16*len(b), "lists of %d bytes", size)
	}
}

func TestPointersCountForMessagesAndNotForBytes(t *testing.T) {
	t.Parallel()

	type node struct {
		Next *node
		Pad  [1000]byte
	}

	type box struct{ One *[1000]byte }
	weigh := func(b []byte, of reflect.Type) error { return Scale{Spare: 10_000}.WeighValue(b, of, func([]byte) {}) }
	empties := bytes.Repeat([]byte{1<<3 | 2, 0}, 100)
	require.ErrorIs(t, weigh(empties, reflect.TypeFor[node]()), ErrTooMuch)
	require.NoError(t, weigh(bytes.Repeat([]byte("\x0a\x05crate"), 100), reflect.TypeFor[node]()), "texts are no messages")
	broken := append(append([]byte{1<<3 | 2, 101}, empties[:100]...), 0xff)
	require.ErrorIs(t, weigh(broken, reflect.TypeFor[node]()), ErrTooMuch, "a decoder allocates before it meets the fault")
	require.NoError(t, weigh(empties, reflect.TypeFor[box]()), "it has one pointer")
	require.NoError(t, weigh(append([]byte{2<<3 | 2, 100}, make([]byte, 100)...), reflect.TypeFor[node]()))
}
