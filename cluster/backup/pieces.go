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

// Each file of a backup has sorted records, so one pass over two files finds what they share. For that they are cut into pieces:
// records, and parts of long ones. The keys of the pieces ascend by their bytes.
//
// A cutter cuts the new file, for a Sender (outline.go) or a differ (changes.go). A cursor cuts the base, and finds a key there.
//
// Keys only say where to look, and nothing stored depends on them. If they are wrong, a backup is larger, but has the same contents.

const (
	// window is how many bytes are looked at to cut one piece. No piece is longer.
	window = 128 << 10
	// pieceSize is the length of the parts of a long record, unless its key is long too.
	pieceSize = 2 << 10
)

// cutter cuts one file into pieces.
type cutter struct {
	name string // of the file
	key  []byte // of the last piece: that of its record, and then count

	record []byte // the key of the last record
	count  uint64 // of the pieces with that key
	left   uint64 // bytes of that record that are not cut yet
	stream string // in the file Streams: the name of the stream that is being read
}

// cut returns the piece with which b begins, and sets key. b has a window of bytes, or all that is left of the file.
func (c *cutter) cut(b []byte) []byte {
	b = b[:min(len(b), window)]

	// A new record begins. Consecutive records with equal keys go on counting, so the keys of their pieces still ascend.
	if c.left == 0 {
		h := head{rest: b}
		key, body := c.readHead(&h, c.key[:0])
		c.left = uint64(len(b)-len(h.rest)) + min(body, math.MaxInt64)
		if h.broken {
			c.left = math.MaxUint64 // the rest of the file counts as one record
		}

		if !bytes.Equal(key, c.record) {
			c.record = append(c.record[:0], key...)
			c.count = 0
		}
	}

	size := min(c.left, uint64(min(len(b), max(pieceSize, 4*len(c.record)))))
	c.left = c.left - size
	c.count = c.count + 1
	c.key = keyNumber(append(c.key[:0], c.record...), c.count)

	return b[:size]
}

// cutAll calls each with the pieces of b that can be cut by now, and returns the other bytes. end says that no more will come.
func (c *cutter) cutAll(b []byte, end bool, each func(piece []byte)) (rest []byte) {
	for len(b) >= window || end && len(b) > 0 {
		piece := c.cut(b)
		each(piece)
		b = b[len(piece):]
	}

	return b
}

// ledgerOrder says how txn/commit sorts the records of a snapshot. For each type of record, it lists the fields of the sort
// key, each as a path of protobuf field numbers. Records of other types are few.
var ledgerOrder = map[uint64][][]int{
	2:  {{1}},                // clients
	3:  {{1, 1}, {1, 2}},     // outcomes of blocks, by fields of their attempts
	4:  {{1}, {2}, {3}},      // states
	5:  {{1}, {2}},           // variables
	10: {{4}},                // past changes of variables
	13: {{2}, {1}},           // devices
	14: {{1}, {2}, {4}, {3}}, // receipts
}

// readHead reads the head of a record from h, and appends the record's sort key to key. body is how many bytes of the record
// follow the head.
func (c *cutter) readHead(h *head, key []byte) (_ []byte, body uint64) {
	switch all := h.rest; {
	case c.name == Variables: // the kind and the key, each after its length, and the length of the state
		h.text()
		h.text()
		key = append(key, all[:len(all)-len(h.rest)]...)
		return key, h.number()
	case c.count == 0: // the first line names the format
		_, h.rest, _ = bytes.Cut(all, []byte("\n"))
		return key, 0
	case c.name == Ledger: // the type of the record, and the length of its protobuf message
		number, body := h.number(), h.number()
		key = keyNumber(key, number)
		for _, path := range ledgerOrder[number] {
			key = keyField(key, h.peek(body), path)
		}

		return key, body
	}

	// The file Streams. An entry has a sequence, a time, a subject, a header and data. One with sequence 0 begins a stream.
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

	return keyNumber(keyText(key, []byte(c.stream)), seq), body
}

// keyField appends a field of a message. One that is left out sorts first.
func keyField(key, message []byte, path []int) []byte {
	var f wire.Field
	var err error
	for at := 0; at < len(message); {
		at, err = f.Read(message, at)
		if err != nil {
			break
		}

		switch number, text := f.Raw(); {
		case int(f.Number) != path[0]:
		case len(path) > 1:
			return keyField(key, text, path[1:])
		case f.Type == protowire.BytesType:
			return keyText(key, text)
		default:
			return keyNumber(key, number)
		}
	}

	return append(key, 0)
}

// keyNumber appends a number after its length, so that keys sort as numbers do.
func keyNumber(key []byte, n uint64) []byte {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], n)
	digits := b[bits.LeadingZeros64(n)/8:]
	return append(append(key, byte(len(digits))), digits...)
}

// keyText appends a text and then a zero, so that keys sort as texts do. The bytes 0 and 1 of the text become 1 1 and 1 2.
func keyText(key, text []byte) []byte {
	for _, c := range text {
		if c <= 1 {
			key = append(key, 1)
			c = c + 1
		}
		key = append(key, c)
	}

	return append(key, 0)
}

// head reads varints, and texts after their lengths.
type head struct {
	rest   []byte
	broken bool // something was not there
}

func (h *head) number() uint64 {
	n, size := binary.Uvarint(h.rest)
	h.rest = h.rest[max(size, 0):]
	h.broken = h.broken || size <= 0
	return n
}

func (h *head) peek(most uint64) []byte { return h.rest[:min(most, uint64(len(h.rest)))] }

func (h *head) text() []byte {
	size := h.number()
	text := h.peek(size)
	h.rest = h.rest[len(text):]
	h.broken = h.broken || uint64(len(text)) < size
	return text
}

// cursor goes through the pieces of a file, forward only.
type cursor struct {
	cutter
	from *bufio.Reader
	at   int64 // where the present piece begins
	size int   // of that piece; 0 before the first and after the last
	end  bool  // the rest of the file is buffered
	err  error // of reading. Nothing is found afterwards
}

func newCursor(name string, from io.Reader) *cursor {
	return &cursor{cutter: cutter{name: name}, from: bufio.NewReaderSize(from, 4*window)}
}

// find goes to the first piece whose key is not less, and returns up to size bytes from there. They last until the next call.
func (c *cursor) find(key []byte, size int) []byte {
	for c.size == 0 || bytes.Compare(c.key, key) < 0 {
		_, _ = c.from.Discard(c.size) // it is buffered
		c.at = c.at + int64(c.size)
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

	if c.end {
		size = min(size, c.from.Buffered()) // to ask for more would move the buffer each time
	}

	b, c.err = c.from.Peek(size)
	if errors.Is(c.err, io.EOF) {
		c.end = true
		c.err = nil
	}

	return b
}
