package commit

import "bytes"

// byteCopier copies small byte slices into shared chunks, so that many copies need only one allocation. Retaining a copy also
// retains the rest of its chunk.
type byteCopier struct{ unused []byte }

// Chunk sizes, in bytes.
const (
	transientChunk = 1 << 10 // for copies that are soon dropped
	longLivedChunk = 64      // for keys and values, which may be kept for ever
)

// clone returns a copy of b. A copier must always be used with the same chunkSize.
func (c *byteCopier) clone(b []byte, chunkSize int) []byte {
	if len(b) == 0 || len(b) > chunkSize/4 {
		return bytes.Clone(b)
	}

	if len(c.unused) < len(b) {
		c.unused = make([]byte, chunkSize)
	}

	n := copy(c.unused, b)
	b = c.unused[:n:n]
	c.unused = c.unused[n:]

	return b
}
