package commit

import (
	"encoding/binary"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Tag is a hash that stands for a variable where its name must not be told: see [TagOf]. Users choose keys, so it is a hash
// that they cannot make collide. Tags are stored, and sent to devices and regions.
type Tag [16]byte

// DecodeTag reads a field that has one.
func DecodeTag(f wire.Field) (none Tag, _ error) {
	_, b := f.Raw()
	if len(b) != len(none) {
		return none, f.Errorf("a tag of %d bytes", len(b))
	}
	return Tag(b), nil
}

// Tagged returns the bytes whose SHA-256 begins with the tag of a variable.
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
	// Shared says that other devices may still have its changes.
	Shared bool
}
