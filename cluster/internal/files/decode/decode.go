// Package decode converts the files that people import to UTF-8. It is apart from package files, so that silos link no code pages.
package decode

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/martinelli-go/martinelli/cluster/charset"
)

const (
	// sampleSize is how many bytes of a file decide its encoding.
	sampleSize    = 64 << 10
	byteOrderMark = "\ufeff"
)

// Text returns a file in UTF-8, without a byte-order mark. It tells UTF-8 and UTF-16 by itself. Any other encoding must be named.
func Text(file io.Reader, name string) (*bufio.Reader, error) {
	raw := bufio.NewReaderSize(file, sampleSize)
	head, _ := raw.Peek(sampleSize) // an error comes again with the next read
	_, found, _ := charset.Decode(string(head))
	var saved encoding.Encoding = encoding.Nop
	switch {
	case found.UTF16 == binary.AppendByteOrder(binary.LittleEndian):
		saved = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	case found.UTF16 != nil:
		saved = unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	case bytes.HasPrefix(head, []byte("PK\x03\x04")), bytes.HasPrefix(head, []byte("\x1f\x8b")):
		return nil, errors.New("the file is compressed, or is a workbook: unpack it, or save it as CSV")
	case name != "" && !found.Mark:
		var err error
		saved, err = htmlindex.Get(name)
		if err != nil {
			return nil, fmt.Errorf("there is no encoding %.50q: try windows-1252, iso-8859-2 or shift_jis", name)
		}
	}

	if canonical, _ := htmlindex.Name(saved); canonical == "utf-8" { // its decoder would replace what is wrong
		saved = encoding.Nop
	}

	text := bufio.NewReaderSize(transform.NewReader(raw, saved.NewDecoder()), sampleSize)
	head, _ = text.Peek(sampleSize)
	if bytes.HasPrefix(head, []byte(byteOrderMark)) {
		_, _ = text.Discard(len(byteOrderMark)) // it is buffered
	}

	if bytes.Count(head, []byte("\r")) > 2*bytes.Count(head, []byte("\n")) {
		return bufio.NewReaderSize(oldMac{text}, sampleSize), nil
	}

	return text, nil
}

// oldMac reads a text whose lines end with a carriage return.
type oldMac struct{ io.Reader }

func (m oldMac) Read(b []byte) (int, error) {
	n, err := m.Reader.Read(b)
	copy(b, bytes.ReplaceAll(b[:n], []byte("\r"), []byte("\n")))
	return n, err
}
