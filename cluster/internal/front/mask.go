package front

import (
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// A caller may remove an element without seeing all its fields, because another build has written more fields. So a removal
// carries a field mask, which tells a replica which fields the caller sees. A mask is a message with the numbers of those fields. An
// operation has no field for the mask, so the list of removals repeats its first element at the end, with the mask in the field
// maskField. The lattice's Mark method returns that element with the mask of this build. The replica's side is in
// grains/variable/mask.go.

const maskField = protowire.MaxValidNumber

// seesUnknown is the encoded field that appears in the mask of a struct that embeds grains.Unknown, and so keeps the fields of
// other builds.
var seesUnknown = string(wire.AppendUint(nil, maskField, uint64(1)))

// withMask appends the mask to a list of removed elements, if the lattice needs one. Each removal then also applies to the stored
// elements that look the same in JSON.
func (w *write) withMask(removed []string) []string {
	l, ok := w.lattice.(interface{ Mark(string) (string, bool) })
	if !ok || len(removed) == 0 {
		return removed
	}

	first := removed[0]
	masked, needed := l.Mark(first)
	if !needed {
		return removed
	}

	// A JSON caller never sees unknown fields, so such a mask must be replaced. In all other cases the build's own mask is
	// better, because any other mask makes a replica read all elements.
	if strings.Contains(masked[len(first):], seesUnknown) {
		masked = string(wire.AppendBytes([]byte(first), maskField, maskOf(w.types[0])))
	}

	return append(removed, masked)
}

// maskOf returns the mask of the fields that a type declares.
func maskOf(t *transcode.Type) (mask []byte) {
	for _, f := range t.Fields {
		if number := protowire.Number(f.Number); f.Type.Class == transcode.Struct || f.Type.Class == transcode.Entry {
			mask = protowire.AppendBytes(protowire.AppendTag(mask, number, protowire.BytesType), maskOf(f.Type))
		} else {
			mask = wire.AppendUint(mask, number, uint64(1))
		}
	}

	return mask
}
