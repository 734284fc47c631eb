package link

import (
	"hash/maphash"
	"sync/atomic"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// beginField begins a field that holds a message, which is appended in place. Pass at to endField after that.
func beginField(b []byte, n protowire.Number) (_ []byte, at int) {
	b = append(protowire.AppendTag(b, n, protowire.BytesType), 0)
	return b, len(b)
}

// endField writes the length of the message that begins at at. One of 128 bytes or more is moved to make room for it.
func endField(b []byte, at int) []byte {
	size := len(b) - at
	if more := protowire.SizeVarint(uint64(size)) - 1; more > 0 {
		b = append(b, make([]byte, more)...)
		copy(b[at+more:], b[at:])
	}
	protowire.AppendVarint(b[:at-1], uint64(size))
	return b
}

// maxName is the longest text that names keeps.
const maxName = 128

// names keeps texts that come in message after message: kinds and addresses. A text takes the place of another with
// the same hash, so peers cannot make it grow.
var (
	names    [512]atomic.Pointer[string]
	nameSeed = maphash.MakeSeed()
)

// nameOf is f.String for such a text. It allocates nothing for one that it has seen lately.
func nameOf(f wire.Field) (string, error) {
	b, err := f.Bytes()
	if err != nil || len(b) > maxName {
		return string(b), err
	}
	place := &names[maphash.Bytes(nameSeed, b)%uint64(len(names))]
	if known := place.Load(); known != nil && *known == string(b) {
		return *known, nil
	}
	name := string(b)
	place.Store(&name)
	return name, nil
}
