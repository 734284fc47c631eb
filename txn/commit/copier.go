package commit

import "bytes"

// byteCopier makes small copies, many with one allocation. A copy that is kept also keeps the rest of its chunk in memory.
type byteCopier struct{ room []byte }

// The sizes of chunks, in bytes.
const (
	transientChunk = 1 << 10 // for copies that are soon dropped
	keptChunk      = 64      // for keys and values, which may be kept for ever
)

// of returns a copy of b. Each copier is always used with the same size of chunk.
func (c *byteCopier) of(b []byte, chunk int) []byte {
	if len(b) == 0 || len(b) > chunk/4 {
		return bytes.Clone(b)
	}

	if len(c.room) < len(b) {
		c.room = make([]byte, chunk)
	}

	n := copy(c.room, b)
	b = c.room[:n:n]
	c.room = c.room[n:]

	return b
}
