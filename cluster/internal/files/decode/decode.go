// Package decode converts the files that people import to UTF-8. It is separate from package files, so that silos do not link the
// code page tables.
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
	// sampleSize is how many bytes of a file are examined to detect its encoding.
	sampleSize    = 64 << 10
	byteOrderMark = "\ufeff"
)

// Text returns a reader of the file in UTF-8, without a byte-order mark. It detects UTF-8 and UTF-16 automatically. Any other
// encoding must be given in name.
func Text(file io.Reader, name string) (*bufio.Reader, error) {
	raw := bufio.NewReaderSize(file, sampleSize)
	head, _ := raw.Peek(sampleSize) // the next read reports the error again
	_, found, _ := charset.Decode(string(head))
	var fileEncoding encoding.Encoding = encoding.Nop
	switch {
	case found.UTF16 == binary.AppendByteOrder(binary.LittleEndian):
		fileEncoding = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	case found.UTF16 != nil:
		fileEncoding = unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	case bytes.HasPrefix(head, []byte("PK\x03\x04")), bytes.HasPrefix(head, []byte("\x1f\x8b")):
		return nil, errors.New("the file is compressed, or is a workbook: unpack it, or save it as CSV")
	case name != "" && !found.Mark:
		var err error
		fileEncoding, err = htmlindex.Get(name)
		if err != nil {
			return nil, fmt.Errorf("there is no encoding %.50q: try windows-1252, iso-8859-2 or shift_jis", name)
		}
	}

	if canonical, _ := htmlindex.Name(fileEncoding); canonical == "utf-8" { // the UTF-8 decoder would silently replace invalid bytes
		fileEncoding = encoding.Nop
	}

	text := bufio.NewReaderSize(transform.NewReader(raw, fileEncoding.NewDecoder()), sampleSize)
	head, _ = text.Peek(sampleSize)
	if bytes.HasPrefix(head, []byte(byteOrderMark)) {
		_, _ = text.Discard(len(byteOrderMark)) // it is buffered
	}

	if bytes.Count(head, []byte("\r")) > 2*bytes.Count(head, []byte("\n")) {
		return bufio.NewReaderSize(crReader{text}, sampleSize), nil
	}

	return text, nil
}

// crReader converts the carriage returns that end lines in classic Mac OS files to line feeds.
type crReader struct{ io.Reader }

func (m crReader) Read(b []byte) (int, error) {
	n, err := m.Reader.Read(b)
	copy(b, bytes.ReplaceAll(b[:n], []byte("\r"), []byte("\n")))
	return n, err
}
