package charset_test

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/charset"
)

var encodings = map[string]charset.Encoding{
	"UTF-8":                   {},
	"UTF-8 with a mark":       {Mark: true},
	"UTF-16LE":                {UTF16: binary.LittleEndian},
	"UTF-16LE with a mark":    {UTF16: binary.LittleEndian, Mark: true},
	"UTF-16BE":                {UTF16: binary.BigEndian},
	"UTF-16BE with its marks": {UTF16: binary.BigEndian, Mark: true},
}

func TestTextsComeBackAsTheyWere(t *testing.T) {
	t.Parallel()
	for name, enc := range encodings {
		for _, text := range []string{"a", "10.0.0.1:7000\r\n# Köln\r\n", "1,赤霞珠干红葡萄酒,中国\n2,蛇龙珠珍藏,中国\n", "🍷,1\n"} {
			saved := enc.Encode(text)
			got, is, err := charset.Decode(saved)
			require.NoError(t, err, name)
			require.Equal(t, text, got, name)
			require.Equal(t, enc, is, "%s: %q", name, text)
			require.Equal(t, saved, is.Encode(got))
		}
	}

	for _, text := range []string{"", "a\x00\x00\x00b\x00\x00\x00", "name\x00, and more text than zeros", "Ros\xe9"} {
		got, enc, err := charset.Decode(text)
		require.NoError(t, err)
		require.Equal(t, text, got)
		require.Zero(t, enc, "%q", text)
	}
}

func TestDamagedUTF16(t *testing.T) {
	t.Parallel()
	for name, enc := range encodings {
		if enc.UTF16 == nil {
			continue
		}

		saved := enc.Encode("a\nwine 🍷")
		for cut := 1; cut <= 3; cut++ {
			text, _, err := charset.Decode(saved[:len(saved)-cut])
			require.ErrorIs(t, err, charset.ErrHalf, name)
			require.Equal(t, "a\nwine ", text)
		}

		text, _, err := charset.Decode(saved[:len(saved)-2] + enc.Encode("a")[len(enc.Encode("")):])
		require.ErrorIs(t, err, charset.ErrPair, name)
		require.Equal(t, "a\nwine ", text)
	}
}

func TestLines(t *testing.T) {
	t.Parallel()

	text := "a\r\nb\rc\n\n\r\rd"
	require.Equal(t, []string{"a\r\n", "b\r", "c\n", "\n", "\r", "\r", "d"}, slices.Collect(charset.Lines(text)))
	require.Equal(t, "a\r\nb\nc\n\n\n\nd", charset.Newlines(text))
	require.Equal(t, "a\r\nb\n", charset.Newlines("a\r\nb\r"))
	require.Equal(t, "a\r\nb", charset.Newlines("a\r\nb"))
}

// Whatever the bytes are, the encoding that is found restores them, and lines lose nothing.
func FuzzDecode(f *testing.F) {
	for _, enc := range encodings {
		f.Add(enc.Encode("a:1\r\nb"))
	}

	f.Fuzz(func(t *testing.T, saved string) {
		text, enc, err := charset.Decode(saved)
		if err == nil {
			require.Equal(t, saved, enc.Encode(text))
		}

		require.Equal(t, text, strings.Join(slices.Collect(charset.Lines(text)), ""))
		require.Equal(t, len(slices.Collect(charset.Lines(text))), len(slices.Collect(charset.Lines(charset.Newlines(text)))))
	})
}
