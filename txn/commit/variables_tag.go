package commit

import (
	"encoding/binary"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Tag is a hash that stands for a variable where its name must not be revealed: see [TagOf]. Users choose keys, so the hash is
// collision-resistant. Tags are stored, and sent to devices and regions.
type Tag [16]byte

// DecodeTag decodes a field that contains a Tag.
func DecodeTag(f wire.Field) (none Tag, _ error) {
	_, b := f.Raw()
	if len(b) != len(none) {
		return none, f.Errorf("a tag of %d bytes", len(b))
	}
	return Tag(b), nil
}

// Tagged returns the bytes that are hashed to compute a variable's tag. The tag is a prefix of their SHA-256 hash.
func Tagged(id wire.ID) []byte {
	b := make([]byte, 0, 4+len(id.Kind())+len(id.Key()))
	b = binary.BigEndian.AppendUint32(b, uint32(len(id.Kind())))
	return append(append(b, id.Kind()...), id.Key()...)
}

// Owned is a receipt with its owner and its sequence.
type Owned struct {
	Owner Owner
	Sequence
	Receipt
	// Shared is set if other devices may still have the receipt's changes.
	Shared bool
}
