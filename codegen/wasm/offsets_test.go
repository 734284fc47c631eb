package wasm

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLoadsAndStoresAddTheirOffsets(t *testing.T) {
	const (
		get, plus8  = "\x20\x01", "\xad\x42\x08\x7c\xa7"
		load, store = "\x29\x03", "\x37\x03" // the offset follows
	)

	for name, c := range map[string]struct{ code, folded string }{
		"a load":               {plus8 + load + "\x7c", load + "\x84\x01"},
		"a copy":               {plus8 + get + plus8 + load + "\x01" + store + "\x02", get + load + "\x09" + store + "\x0a"},
		"the sum is the value": {code: get + plus8 + "\x36\x02\x00"},
		"the sum is converted": {code: plus8 + "\xad\xa7" + load + "\x00"},
		"another store":        {code: plus8 + get + get + store + "\x00"},
		"a call between":       {code: plus8 + get + "\x10\x00" + store + "\x00"},
		"a negative constant":  {code: "\xad\x42\x78\x7c\xa7" + load + "\x00"},
		"a constant of 2³²-1":  {code: "\xad\x42\xff\xff\xff\xff\x0f\x7c\xa7" + load + "\x00"},
	} {
		folded, err := foldOffsets(sectionOf("\x00" + get + c.code + "\x0b"))
		require.NoError(t, err, name)
		require.Equal(t, sectionOf("\x00"+get+cmp.Or(c.folded, c.code)+"\x0b"), folded, name)
	}
}
