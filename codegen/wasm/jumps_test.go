package wasm

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The tests of samples/browser and of the edge's store run programs whose jumps are shortened.

const (
	// A function of three basic blocks, in a block that it leaves when its goroutine is suspended. The values 0 and 1 of local 0
	// lead to the first basic block, 2 to the second, and all others to the third.
	opening   = "\x01\x01\x7f" + "\x02\x40"
	theSwitch = "\x40" + "\x02\x40\x02\x40\x02\x40" + "\x20\x00\x0e\x03\x00\x00\x01\x02"
	closing   = "\x0b\x00\x0b\x41\x01\x0b"

	condition = "\x20\x01"
	// What looks like a jump is within a constant and an offset.
	lookalike = "\x44\x41\x03\x21\x00\x0c\x02\x0b\x0b\x1a" + "\x20\x01\x29\x03\x0b\x1a" + "\x42\x80\x80\x80\x80\x80\x80\x80\x80\x80\x7f\x1a"
)

func function(outer string, basicBlocks [3]string) string {
	return opening + outer + theSwitch + "\x0b" + basicBlocks[0] + "\x0b" + basicBlocks[1] + "\x0b" + basicBlocks[2] + closing
}

func jump(value, label string) string { return "\x41" + value + "\x21\x00\x0c" + label }

func sectionOf(function string) []byte { return appendBytes([]byte{1}, []byte(function)) }

func TestForwardJumpsBecomeDirect(t *testing.T) {
	const asLoop, asBlock = "\x03", "\x02"
	for name, c := range map[string]struct {
		before, after [3]string
		outer         string
	}{
		"to the next part and beyond": {
			[3]string{jump("\x02", "\x02") + jump("\x03", "\x02"), jump("\xc8\x01", "\x01")},
			[3]string{"\x0c\x00" + "\x0c\x01", "\x0c\x00"}, asBlock,
		},
		"on a condition": {
			[3]string{condition + "\x04\x40" + jump("\x03", "\x03") + "\x0b" + jump("\x02", "\x02")},
			[3]string{condition + "\x0d\x01" + "\x0c\x00"}, asBlock,
		},
		"out of a block that does more": {
			[3]string{condition + "\x04\x40\x01" + jump("\x03", "\x03") + "\x0b"},
			[3]string{condition + "\x04\x40\x01" + "\x0c\x02" + "\x0b"}, asBlock,
		},
		"beside backward ones": {
			[3]string{jump("\x01", "\x02") + jump("\x02", "\x02"), jump("\x02", "\x01"), jump("\x00", "\x00")},
			[3]string{jump("\x01", "\x02") + "\x0c\x00", jump("\x02", "\x01"), jump("\x00", "\x00")}, asLoop,
		},
		"beside an indirect call that may pause": {
			[3]string{condition + "\x21\x00\x41\x00\x20\x00\x11\x00\x00\x0d\x03" + lookalike + jump("\x03", "\x02")},
			[3]string{condition + "\x21\x00\x41\x00\x20\x00\x11\x00\x00\x0d\x03" + lookalike + "\x0c\x01"}, asBlock,
		},
	} {
		short, err := shortenJumps(sectionOf(function(asLoop, c.before)))
		require.NoError(t, err, name)
		require.Equal(t, sectionOf(function(c.outer, c.after)), short, name)
	}
}

func TestOtherFunctionsStayAsTheyAre(t *testing.T) {
	for name, second := range map[string]string{
		"it reads local 0":                 "\x20\x00\x1a",
		"it goes round the loop otherwise": condition + "\x0d\x01",
		"it has a second switch":           condition + "\x0e\x00\x01",
		"an instruction is unknown":        "\xfd\x0c",
	} {
		section := sectionOf(function("\x03", [3]string{jump("\x02", "\x02"), second}))
		same, err := shortenJumps(section)
		require.NoError(t, err, name)
		require.Equal(t, section, same, name)
	}
}

func TestCodeThatIsCutOff(t *testing.T) {
	whole := function("\x03", [3]string{lookalike + jump("\x02", "\x02")})
	for n := range whole {
		_, err := shortenJumps(sectionOf(whole)[:n])
		require.ErrorIs(t, err, errModule, "the section is cut at %d", n)
		_, err = shortenJumps(sectionOf(whole[:n]))
		require.NoError(t, err, "a function that is cut at %d is the browser's to refuse", n)
	}
}
