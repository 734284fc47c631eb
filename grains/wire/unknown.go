package wire

import (
	"math/bits"
	"unsafe"

	"github.com/zeebo/xxh3"
)

// During an upgrade, builds with different fields in a type run side by side. This file has the types that prevent data loss
// between them: Unknown carries fields through a build that lacks them, and BuildLattice lets hosts find states that differ
// between builds.

// Unknown, as a field of a struct, keeps the fields of the struct's message that this build of the code does not know, and writes
// them back after the known fields. The zero value has none. Two Unknowns are equal if they hold the same bytes.
type Unknown struct{ fields string }

// Keep adds the reader's current field, exactly as it is encoded. It is for generated decoders.
func (u *Unknown) Keep(r *Reader) {
	r.Skip()
	if r.err != nil {
		return
	}

	// To keep the time linear in the number of fields, the string's backing memory is rounded up to the next power of two. If n
	// is above half of capacity, the memory already has that size, and the field is appended in place. That changes no byte of an
	// existing string, and only the decoder of this value writes there.
	field := r.b[r.start:r.off]
	n := len(u.fields)
	var b []byte
	if capacity := 1 << bits.Len(uint(n+len(field)-1)); n > capacity/2 {
		b = unsafe.Slice(unsafe.StringData(u.fields), capacity)[:n]
	} else {
		b = append(make([]byte, 0, capacity), u.fields...)
	}

	b = append(b, field...)
	u.fields = unsafe.String(&b[0], len(b))
}

// Append appends the fields to the encoding of a message.
func (u Unknown) Append(b []byte) []byte { return append(b, u.fields...) }

// Len returns the size of the fields, in encoded bytes.
func (u Unknown) Len() int { return len(u.fields) }

// DependsOnBuild tells package crdt that another build may decode the same bytes; see [Codec].
func (*FieldError) DependsOnBuild() {}

// DependsOnBuild tells package crdt that another build may decode the same bytes; see [Codec].
func (*PathError) DependsOnBuild() {}

// BuildLattice is a Lattice whose states may differ between builds.
type BuildLattice interface {
	Lattice
	// NeedsChecksum reports whether two states can have the same Hash but different bytes. That happens if an earlier release has
	// dropped fields from elements, and the Hash covers only their dots.
	NeedsChecksum() bool
	// Fields returns the paths of all fields of the type's structs whose fields are lattices themselves; see crdt.Fields.
	Fields() []string
	// Changes returns the paths of the fields that an operation changes.
	Changes(op []byte) []string
}

// NeedsChecksum reports whether states of a lattice that have the same Hash may have a different [Checksum].
func NeedsChecksum(l Lattice) bool {
	b, ok := l.(BuildLattice)
	return ok && b.NeedsChecksum()
}

// Checksum returns a hash of all bytes of a state. It is never 0.
func Checksum(state []byte) uint64 { return max(1, xxh3.Hash(state)) }
