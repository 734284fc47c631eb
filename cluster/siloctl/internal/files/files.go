package files

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/charset"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
)

// Row is a record with the line of the file in which it begins.
type Row struct {
	cluster.Record
	Line int
}

// LineError says what is wrong with a line.
type LineError struct {
	Line int
	Err  error
}

func (e *LineError) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }
func (e *LineError) Unwrap() error { return e.Err }

// Writer writes the records of an export.
type Writer interface {
	Write(cluster.Record) error
	// Flush writes what is buffered.
	Flush() error
}

type linesWriter struct {
	*bufio.Writer
	encoder *json.Encoder
}

// NewLinesWriter returns a writer of JSON Lines.
func NewLinesWriter(to io.Writer) Writer {
	w := linesWriter{Writer: bufio.NewWriter(to)}
	w.encoder = json.NewEncoder(w.Writer)
	w.encoder.SetEscapeHTML(false)
	return w
}

func (w linesWriter) Write(r cluster.Record) error { return w.encoder.Encode(r) }

const (
	// sampleSize is how many bytes of a file decide its encoding, its format and its header.
	sampleSize = 64 << 10
	// longestLine bounds a line of JSON: a value, and the rest of its record.
	longestLine   = records.MostJSON + 1<<20
	byteOrderMark = "\ufeff"
)

var errNotUTF8 = errors.New("it is not UTF-8. Name the file's encoding, for example --encoding windows-1252")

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
		if saved, err = htmlindex.Get(name); err != nil {
			return nil, fmt.Errorf("there is no encoding %.50q: try windows-1252, iso-8859-2 or shift_jis", name)
		}
	}
	if canonical, _ := htmlindex.Name(saved); canonical == "utf-8" { // its decoder would replace what is wrong
		saved = encoding.Nop
	}
	text := bufio.NewReaderSize(transform.NewReader(raw, saved.NewDecoder()), sampleSize)
	if head, _ = text.Peek(sampleSize); bytes.HasPrefix(head, []byte(byteOrderMark)) {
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

// IsLines says whether a text is JSON Lines, or else a table.
func IsLines(text *bufio.Reader) bool {
	head, _ := text.Peek(sampleSize)
	for head = bytes.TrimSpace(head); isComment(head); head = bytes.TrimSpace(head) { // either may have them at its top
		_, head, _ = bytes.Cut(head, []byte("\n"))
	}
	return len(head) == 0 || head[0] == '{' || head[0] == '['
}

func isComment(line []byte) bool {
	return bytes.HasPrefix(line, []byte("#")) || bytes.HasPrefix(line, []byte("//"))
}

// ReadLines yields the records of JSON Lines. An error is the last thing that it yields.
func ReadLines(text *bufio.Reader) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		lines, row := bufio.NewScanner(text), Row{Line: 1}
		lines.Split(scanLongLines())
		for lines.Buffer(nil, longestLine); lines.Scan(); row.Line++ {
			line := bytes.TrimSpace(bytes.TrimPrefix(lines.Bytes(), []byte(byteOrderMark)))
			if len(line) == 0 {
				continue
			}
			if err := decodeLine(line, &row.Record); err != nil {
				yield(Row{}, &LineError{row.Line, err})
				return
			}
			if !yield(row, nil) {
				return
			}
		}
		if err := lines.Err(); errors.Is(err, bufio.ErrTooLong) {
			yield(Row{}, &LineError{row.Line, fmt.Errorf("its value has more than %d bytes of JSON. Export and import a large map or set with --entries", records.MostJSON)})
		} else if err != nil {
			yield(Row{}, &LineError{row.Line, err})
		}
	}
}

// scanLongLines returns a bufio.ScanLines that searches each byte for a line end at most twice. ScanLines starts over after each
// read, which takes quadratic time for the one line of a large variable.
func scanLongLines() bufio.SplitFunc {
	searched := 0
	return func(data []byte, atEOF bool) (int, []byte, error) {
		if !atEOF && bytes.IndexByte(data[searched:], '\n') < 0 {
			searched = len(data)
			return 0, nil, nil
		}
		searched = 0
		return bufio.ScanLines(data, atEOF)
	}
}

func decodeLine(line []byte, r *cluster.Record) error {
	if !utf8.Valid(line) {
		return errNotUTF8
	}
	if isComment(line) {
		return errors.New("JSON Lines has no comments: remove the line")
	}
	if line[0] != '{' || line[len(line)-1] != '}' {
		return errors.New("JSON Lines has one whole object in each line. jq -c '.[]' makes that of an array")
	}
	return json.Unmarshal(line, r)
}
