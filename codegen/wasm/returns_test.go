package wasm

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReturnAddressesBecomeRelative(t *testing.T) {
	const (
		own      = "\x42\x80\x80\x80\x80\x01" // 0x1000_0000
		part3    = "\x42\x83\x80\x80\x80\x01"
		part64   = "\x42\xc0\x80\x80\x80\x01"
		others   = "\x42\x83\x80\x84\x80\x01" // of the next function
		function = "\x01\x02\x7f" + part3 + "\x20\x00\x21\x01\x22\x7f" + part64 + others + "\x23\x01\x0b"
	)

	types := []byte("\x02" + goType + "\x60\x02\x7f\x7f\x00")
	related, err := makeReturnsRelative(sectionOf(function), goFunctions(types, []byte{1, 0}))
	require.NoError(t, err)
	require.Equal(t, sectionOf("\x02\x01\x7e\x02\x7f"+own+"\x21\x01"+
		"\x20\x01\x42\x03\x7c"+"\x20\x00\x21\x02\x22\x80\x01"+"\x20\x01\x42\xc0\x00\x7c"+others+"\x23\x01\x0b"), related)

	for name, isGo := range map[string][]bool{
		"it has two parameters":     goFunctions(types, []byte{1, 1}),
		"the first type is another": goFunctions([]byte("\x01\x60\x02\x7f\x7f\x00"), []byte{1, 0}),
	} {
		same, err := makeReturnsRelative(sectionOf(function), isGo)
		require.NoError(t, err, name)
		require.Equal(t, sectionOf(function), same, name)
	}
}

func TestANegativeConstantIsNoAddress(t *testing.T) {
	require.Zero(t, instruction{bytes: []byte("\x42\x80\x80\x80\x80\x41")}.unsignedValue())
}
