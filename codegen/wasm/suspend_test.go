package wasm

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCallersReturnDirectlyAtAPause(t *testing.T) {
	const call, direct = "\x10\x07", "\x04\x40\x41\x01\x0f\x0b"

	// The label of the outer block is 3 in the first basic block, 2 in the second, and one more within an if.
	basicBlocks := func(first, second, nested string) string {
		const others = condition + "\x0d\x00" + condition + "\x0d\x02"
		return function("\x03", [3]string{call + first + others, lookalike + call + second + condition + "\x04\x40" + call + nested + "\x0b"})
	}

	before := basicBlocks("\x0d\x03", "\x0d\x02", "\x0d\x03")
	after, err := returnOnSuspend(sectionOf(before))
	require.NoError(t, err)
	require.Equal(t, sectionOf(basicBlocks(direct, direct, direct)), after)

	for name, other := range map[string]string{
		"it returns another value":           "\x00\x02\x40" + call + "\x0d\x00\x0b\x41\x00\x0b",
		"the branch repeats a loop":          "\x00\x03\x40" + call + "\x0d\x00\x0b\x41\x01\x0b",
		"the branch leaves an earlier block": "\x00\x02\x40" + call + "\x0d\x00\x0b\x02\x40\x0b\x41\x01\x0b",
		"it has no block":                    "\x00\x41\x01\x0b",
	} {
		same, err := returnOnSuspend(sectionOf(other))
		require.NoError(t, err, name)
		require.Equal(t, sectionOf(other), same, name)
	}
}
