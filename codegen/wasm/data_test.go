package wasm

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func moduleOf(segments ...segment) []byte {
	return appendBytes(append([]byte(header+"\x00\x03\x02hi"), dataSection), encodeData(segments))
}

func TestSegmentsThatAreNearBecomeOne(t *testing.T) {
	joined, err := Optimize(moduleOf(segment{9000, []byte("far")}, segment{70, []byte("b")}, segment{64, []byte("a")}))
	require.NoError(t, err)
	// 64 and 9000 both end with the bit that is the sign.
	const data = "\x02" + "\x00\x41\xc0\x00\x0b\x07a\x00\x00\x00\x00\x00b" + "\x00\x41\xa8\xc6\x00\x0b\x03far"
	require.Equal(t, header+"\x00\x03\x02hi"+"\x0b\x18"+data, string(joined))
}

func TestOtherModulesAreRefused(t *testing.T) {
	_, err := Optimize(moduleOf(segment{1, []byte("abc")}, segment{2, []byte("d")}))
	require.ErrorIs(t, err, errModule, "segments overlap")
	whole := moduleOf(segment{1, []byte("abc")})
	for n := len(whole) - 1; n > len(header)+5; n-- {
		_, err := Optimize(whole[:n])
		require.ErrorIs(t, err, errModule, "cut at %d", n)
	}
}
