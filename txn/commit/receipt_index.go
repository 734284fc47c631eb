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

// receiptIndex finds the receipts of a variable. It is nil until somebody asks, so only clusters with friends pay for it.
type receiptIndex struct {
	keys  map[Tag][]receiptKey
	tagOf func(wire.ID) Tag // TagOf, which pages lack
}

func (x *receiptIndex) add(k receiptKey) {
	if x != nil {
		tag := x.tagOf(k.Variable)
		x.keys[tag] = append(x.keys[tag], k)
	}
}

// remove is cheap for the oldest receipts, which are the ones that the ledger forgets.
func (x *receiptIndex) remove(k receiptKey) {
	if x == nil {
		return
	}
	tag := x.tagOf(k.Variable)
	all := x.keys[tag]
	for i := range all {
		if all[i] == k {
			all[i] = all[0]
			if x.keys[tag] = all[1:]; len(all) == 1 {
				delete(x.keys, tag)
			}
			return
		}
	}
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
