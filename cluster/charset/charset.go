// Package charset, which is internal, decodes text files as users' programs save them: in UTF-8 or UTF-16, with or without a
// byte-order mark, and with the line endings of Windows, Unix or classic Mac OS. It can encode a text back to its original form.
// It is an engine, and not for applications: see docs/stability.md.
//
//	text, enc, err := charset.Decode(saved)
//	for line := range charset.Lines(text) { … }
//	saved = enc.Encode(text)
//
// Every program that runs a silo or a client links this package, so it depends only on the standard library, and leaves code
// pages such as Windows-1252 to its callers: bytes that are not UTF-8 stay in the text as they are.
package charset

import (
	"encoding/binary"
	"errors"
	"iter"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// An Encoding is how a text was saved. The zero value is UTF-8 without a byte-order mark.
type Encoding struct {
	// UTF16 is the byte order of UTF-16, and nil for UTF-8.
	UTF16 binary.AppendByteOrder
	// Mark reports whether the text began with a byte-order mark.
	Mark bool
}

// The errors of [Decode].
var (
	ErrHalf = errors.New("the text ends in the middle of a character")
	ErrPair = errors.New("a character in UTF-16 lacks its other half")
)

const byteOrderMark = "\ufeff"

// Decode returns a saved text without its byte-order mark, and the encoding that writes it back byte for byte. It
// fails for damaged UTF-16, and returns the text before the damage.
func Decode(saved string) (text string, enc Encoding, err error) {
	if text, ok := strings.CutPrefix(saved, byteOrderMark); ok {
		return text, Encoding{Mark: true}, nil
	}

	switch {
	case strings.HasPrefix(saved, "\xff\xfe"):
		enc = Encoding{binary.LittleEndian, true}
	case strings.HasPrefix(saved, "\xfe\xff"):
		enc = Encoding{binary.BigEndian, true}
	default:
		enc = detectUTF16(saved)
	}

	switch {
	case enc.UTF16 == nil:
		return saved, enc, nil
	case enc.Mark:
		saved = saved[2:]
	}

	text, err = decode16(saved, enc.UTF16 == binary.AppendByteOrder(binary.LittleEndian))
	return text, enc, err
}

// detectUTF16 detects UTF-16 without a byte-order mark by its zero bytes. Separators, digits and line endings have one zero byte
// each, always in the same half of the code unit. It is enough that an eighth of the characters are of that kind, which holds
// even for a text in Chinese.
func detectUTF16(saved string) Encoding {
	saved = saved[:min(len(saved), 1<<16)]
	var zeros [2]int
	for i := range len(saved) / 2 * 2 {
		if saved[i] == 0 {
			zeros[i%2]++
		}
	}

	threshold := max((len(saved)+15)/16, 1)
	switch {
	case zeros[1] >= threshold && zeros[0] <= zeros[1]/8:
		return Encoding{UTF16: binary.LittleEndian}
	case zeros[0] >= threshold && zeros[1] <= zeros[0]/8:
		return Encoding{UTF16: binary.BigEndian}
	}

	return Encoding{}
}

func decode16(saved string, little bool) (string, error) {
	high := 0
	if little {
		high = 1
	}

	unit := func(i int) rune { return rune(saved[i+high])<<8 | rune(saved[i+1-high]) }
	var b strings.Builder
	b.Grow(len(saved) / 2)

	for i := 0; i < len(saved); i += 2 {
		if i+1 == len(saved) {
			return b.String(), ErrHalf
		}

		r := unit(i)
		if utf16.IsSurrogate(r) {
			i += 2
			if i+1 >= len(saved) {
				return b.String(), ErrHalf
			}

			r = utf16.DecodeRune(r, unit(i))
			if r == utf8.RuneError {
				return b.String(), ErrPair
			}
		}

		b.WriteRune(r)
	}

	return b.String(), nil
}

// Encode returns the text in the encoding e.
func (e Encoding) Encode(text string) string {
	if e.Mark {
		text = byteOrderMark + text
	}

	if e.UTF16 == nil {
		return text
	}

	saved := make([]byte, 0, 2*len(text))
	for _, unit := range utf16.Encode([]rune(text)) {
		saved = e.UTF16.AppendUint16(saved, unit)
	}

	return string(saved)
}

// Lines yields the lines of a text, each with its line ending: \n, \r\n, \r or, for the last line, nothing.
func Lines(text string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for text != "" {
			end := strings.IndexAny(text, "\r\n") + 1
			switch {
			case end == 0:
				end = len(text)
			case strings.HasPrefix(text[end-1:], "\r\n"):
				end++
			}

			if !yield(text[:end]) {
				return
			}

			text = text[end:]
		}
	}
}

// Newlines returns the text with \n in place of each \r that no \n follows. Lines keep their numbers.
func Newlines(text string) string {
	lone := func(i int) bool { return text[i] == '\r' && (i+1 == len(text) || text[i+1] != '\n') }
	first := 0
	for {
		i := strings.IndexByte(text[first:], '\r')
		if i < 0 {
			return text
		}

		first += i
		if lone(first) {
			break
		}

		first++
	}

	b := []byte(text)
	for i := first; i < len(b); i++ {
		if lone(i) {
			b[i] = '\n'
		}
	}

	return string(b)
}
