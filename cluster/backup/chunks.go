package backup

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"math"
	"math/bits"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Each file of a backup has sorted records, so one pass over two files finds what they share. For that, the files are split into
// chunks: records, and parts of long records. The keys of the chunks ascend in byte order.
//
// A splitter splits the new file, for a Sender (hash_list.go) or a differ (changes.go). A cursor splits the base, and finds a key
// there.
//
// Keys only indicate where to look, and nothing stored depends on them. If they are wrong, a backup is larger, but has the same
// contents.

const (
	// window is how many bytes are examined to cut one chunk. No chunk is longer.
	window = 128 << 10
	// chunkSize is the length of the parts of a long record, unless its key is long too.
	chunkSize = 2 << 10
)

// splitter splits one file into chunks.
type splitter struct {
	name string // the file's name
	key  []byte // the last chunk's key: its record's key, followed by count

	record    []byte // the key of the last record
	count     uint64 // the number of chunks with that record key so far
	remaining uint64 // bytes of that record that are not cut yet
	stream    string // in the file Streams: the name of the stream that is being read
}

// cut returns the chunk with which b begins, and sets key. b holds at least window bytes, or all that is left of the file.
func (c *splitter) cut(b []byte) []byte {
	b = b[:min(len(b), window)]

	// A new record begins. Consecutive records with equal keys continue the count, so the keys of their chunks still ascend.
	if c.remaining == 0 {
		h := headerReader{rest: b}
		key, body := c.readHeader(&h, c.key[:0])
		c.remaining = uint64(len(b)-len(h.rest)) + min(body, math.MaxInt64)
		if h.malformed {
			c.remaining = math.MaxUint64 // the rest of the file counts as one record
		}

		if !bytes.Equal(key, c.record) {
			c.record = append(c.record[:0], key...)
			c.count = 0
		}
	}

	size := min(c.remaining, uint64(min(len(b), max(chunkSize, 4*len(c.record)))))
	c.remaining = c.remaining - size
	c.count = c.count + 1
	c.key = appendKeyNumber(append(c.key[:0], c.record...), c.count)

	return b[:size]
}

// cutAll calls each with the chunks of b that can be cut so far, and returns the remaining bytes. end reports that no more bytes
// will follow.
func (c *splitter) cutAll(b []byte, end bool, each func(chunk []byte)) (rest []byte) {
	for len(b) >= window || end && len(b) > 0 {
		chunk := c.cut(b)
		each(chunk)
		b = b[len(chunk):]
	}

	return b
}

// ledgerOrder describes how txn/commit sorts the records of a snapshot. For each type of record, it lists the fields of the sort
// key, each as a path of protobuf field numbers. Records of other types are few.
var ledgerOrder = map[uint64][][]int{
	2:  {{1}},                // clients
	3:  {{1, 1}, {1, 2}},     // outcomes of transactions, by fields of their attempts
	4:  {{1}, {2}, {3}},      // states
	5:  {{1}, {2}},           // variables
	10: {{4}},                // past changes of variables
	13: {{2}, {1}},           // devices
	14: {{1}, {2}, {4}, {3}}, // receipts, which record how far the changes of a device are processed
}

// readHeader reads the header of a record from h, and appends the record's sort key to key. body is how many bytes of the record
// follow the header.
func (c *splitter) readHeader(h *headerReader, key []byte) (_ []byte, body uint64) {
	switch all := h.rest; {
	case c.name == Variables: // the kind and the key, each with a length prefix, and the length of the state
		h.text()
		h.text()
		key = append(key, all[:len(all)-len(h.rest)]...)
		return key, h.number()
	case c.count == 0: // the first line names the format
		_, h.rest, _ = bytes.Cut(all, []byte("\n"))
		return key, 0
	case c.name == Ledger: // the type of the record, and the length of its protobuf message
		number, body := h.number(), h.number()
		key = appendKeyNumber(key, number)
		for _, path := range ledgerOrder[number] {
			key = appendKeyField(key, h.peek(body), path)
		}

		return key, body
	}

	// The file Streams. An entry has a sequence, a time, a subject, a header and data. An entry with sequence 0 begins a stream.
	seq := h.number()
	_ = h.number()
	_ = h.text()
	_ = h.text()
	body = h.number()
	if seq == 0 {
		var heading struct{ Config struct{ Name string } }
		_ = json.Unmarshal(h.peek(body), &heading) // any name will do
		c.stream = heading.Config.Name
	}

	return appendKeyNumber(appendKeyText(key, []byte(c.stream)), seq), body
}

// appendKeyField appends the field at path in a protobuf message to key. An absent field sorts first.
func appendKeyField(key, message []byte, path []int) []byte {
	var f wire.Field
	var err error
	for offset := 0; offset < len(message); {
		offset, err = f.Read(message, offset)
		if err != nil {
			break
		}

		switch number, text := f.Raw(); {
		case int(f.Number) != path[0]:
		case len(path) > 1:
			return appendKeyField(key, text, path[1:])
		case f.Type == protowire.BytesType:
			return appendKeyText(key, text)
		default:
			return appendKeyNumber(key, number)
		}
	}

	return append(key, 0)
}

// appendKeyNumber appends a number with a length prefix, so that keys sort as numbers do.
func appendKeyNumber(key []byte, n uint64) []byte {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], n)
	digits := b[bits.LeadingZeros64(n)/8:]
	return append(append(key, byte(len(digits))), digits...)
}

// appendKeyText appends a string and a zero terminator, so that keys sort as strings do. The bytes 0 and 1 of the text become 1 1
// and 1 2.
func appendKeyText(key, text []byte) []byte {
	for _, c := range text {
		if c <= 1 {
			key = append(key, 1)
			c = c + 1
		}
		key = append(key, c)
	}

	return append(key, 0)
}

// headerReader reads varints and length-prefixed strings.
type headerReader struct {
	rest      []byte
	malformed bool // the input was truncated or malformed
}

func (h *headerReader) number() uint64 {
	n, size := binary.Uvarint(h.rest)
	h.rest = h.rest[max(size, 0):]
	h.malformed = h.malformed || size <= 0
	return n
}

func (h *headerReader) peek(limit uint64) []byte { return h.rest[:min(limit, uint64(len(h.rest)))] }

func (h *headerReader) text() []byte {
	size := h.number()
	text := h.peek(size)
	h.rest = h.rest[len(text):]
	h.malformed = h.malformed || uint64(len(text)) < size
	return text
}

// cursor goes through the chunks of a file, forward only.
type cursor struct {
	splitter
	src    *bufio.Reader
	offset int64 // the offset of the current chunk
	size   int   // the size of the current chunk; 0 before the first and after the last
	atEOF  bool  // the rest of the file is buffered
	err    error // a read error; nothing is found after it
}

func newCursor(name string, src io.Reader) *cursor {
	return &cursor{splitter: splitter{name: name}, src: bufio.NewReaderSize(src, 4*window)}
}

// find advances to the first chunk whose key is not less than key, and returns up to size bytes from there. They are valid until
// the next call.
func (c *cursor) find(key []byte, size int) []byte {
	for c.size == 0 || bytes.Compare(c.key, key) < 0 {
		_, _ = c.src.Discard(c.size) // cannot fail: the chunk is buffered
		c.offset = c.offset + int64(c.size)
		c.size = 0
		b := c.peek(window)
		if len(b) == 0 {
			return nil
		}

		c.size = len(c.cut(b))
	}

	return c.peek(size)
}

func (c *cursor) peek(size int) (b []byte) {
	if c.err != nil {
		return nil
	}

	if c.atEOF {
		size = min(size, c.src.Buffered()) // asking for more would move the buffer's contents each time
	}

	b, c.err = c.src.Peek(size)
	if errors.Is(c.err, io.EOF) {
		c.atEOF = true
		c.err = nil
	}

	return b
}
