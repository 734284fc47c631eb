package files

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
)

// Row is a record with the line of the file in which it begins.
type Row struct {
	cluster.Record
	Line int
}

// LineError is an error in one line of a file.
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
func NewLinesWriter(dest io.Writer) Writer {
	w := linesWriter{Writer: bufio.NewWriter(dest)}
	w.encoder = json.NewEncoder(w.Writer)
	w.encoder.SetEscapeHTML(false)
	return w
}

func (w linesWriter) Write(r cluster.Record) error { return w.encoder.Encode(r) }

const (
	// sampleSize is how many bytes of a file are examined to detect its format and its header. The reader that decode.Text
	// returns buffers that many bytes.
	sampleSize = 64 << 10
	// maxLineBytes limits a line of JSON, which holds a value and the rest of its record.
	maxLineBytes  = records.MostJSON + 1<<20
	byteOrderMark = "\ufeff"
)

var (
	errNotUTF8      = errors.New("it is not UTF-8. Name the file's encoding, for example --encoding windows-1252")
	errNotOneObject = errors.New("JSON Lines has one whole object in each line. jq -c '.[]' makes that of an array")
)

// IsLines reports whether text is JSON Lines rather than a table.
func IsLines(text *bufio.Reader) bool {
	head, _ := text.Peek(sampleSize)
	for head = bytes.TrimSpace(head); isComment(head); head = bytes.TrimSpace(head) { // both formats may have comments at the top
		_, head, _ = bytes.Cut(head, []byte("\n"))
	}
	return len(head) == 0 || head[0] == '{' || head[0] == '['
}

func isComment(line []byte) bool {
	return bytes.HasPrefix(line, []byte("#")) || bytes.HasPrefix(line, []byte("//"))
}

// ReadLines yields the records of a JSON Lines file. For an invalid line it yields a [LineError].
func ReadLines(text *bufio.Reader) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		lines := bufio.NewScanner(text)
		row := Row{Line: 1}
		lines.Split(scanLongLines())

		for lines.Buffer(nil, maxLineBytes); lines.Scan(); row.Line++ {
			line := bytes.TrimSpace(bytes.TrimPrefix(lines.Bytes(), []byte(byteOrderMark)))
			if len(line) == 0 {
				continue
			}

			if err := decodeLine(line, &row.Record); err != nil {
				if !yield(Row{}, &LineError{row.Line, err}) || errors.Is(err, errNotUTF8) || errors.Is(err, errNotOneObject) && row.Line == 1 {
					return // The whole file has another encoding or format.
				}
				continue
			}

			if !yield(row, nil) {
				return
			}
		}

		if err := lines.Err(); errors.Is(err, bufio.ErrTooLong) {
			yield(Row{}, &LineError{
				row.Line,
				fmt.Errorf("its value has more than %d bytes of JSON. Export and import a large map or set with --entries", records.MostJSON),
			})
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
		return errNotOneObject
	}

	return json.Unmarshal(line, r)
}
