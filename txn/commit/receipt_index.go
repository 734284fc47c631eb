package commit

import (
	"encoding/binary"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Tag stands for a variable where its name is not to be told. Users choose keys, so it is a hash that they cannot make collide.
// Tags travel.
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

// Owned is a receipt with what it is for.
type Owned struct {
	Owner Owner
	Sequence
	Receipt
	// Shared says that other devices may still have its changes.
	Shared bool
}

// Tapped is what the ledger has done to some variables up to a position.
type Tapped struct {
	Position uint64
	// Variables lacks those whose deltas were too large, and all if the ledger was restored from a snapshot meanwhile.
	Variables map[wire.ID]*Trace
}

// Trace is the deltas of a variable since a tap began, and all its receipts and ties at the end.
type Trace struct {
	Deltas   [][]byte
	Receipts []Owned
	Ties     Ties
}

// tap collects deltas while it has room.
type tap struct {
	traces map[wire.ID]*Trace
	room   int
}

func (t *tap) add(d Delta) {
	trace := t.traces[d.Variable]
	if trace == nil || len(d.Bytes) > t.room {
		delete(t.traces, d.Variable)
		return
	}
	trace.Deltas, t.room = append(trace.Deltas, slices.Clone(d.Bytes)), t.room-len(d.Bytes)
}
