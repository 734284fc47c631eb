package wire

import (
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// Each request identifies the interface that its caller was compiled with. This file has the encoding of that identity, and the
// comparisons by which the grain's silo decides whether the two builds are compatible. Interface (call.go) defines fingerprint
// and lineage.

// AppendInterface appends what a silo needs to know about a caller's interface, apart from its kind. That takes 8 bytes if the
// interface is still in its original version, and up to 26 otherwise.
func AppendInterface(b []byte, i Interface) []byte {
	b = binary.LittleEndian.AppendUint64(b, i.Fingerprint)
	if i.Version == 0 && i.Lineage == i.Fingerprint {
		return b
	}

	b = binary.LittleEndian.AppendUint64(b, i.Lineage)
	if i.Version == 0 {
		return b
	}

	return protowire.AppendVarint(b, uint64(i.Version))
}

// DecodeInterface decodes what AppendInterface appended. It ignores trailing bytes, which come from a later release.
func DecodeInterface(f Field) (i Interface, err error) {
	b, err := f.Bytes()
	if err != nil {
		return i, err
	}
	if len(b) < 8 {
		return i, f.Errorf("a fingerprint of %d bytes, of 8", len(b))
	}

	i.Fingerprint = binary.LittleEndian.Uint64(b)
	i.Lineage = i.Fingerprint
	b = b[8:]
	if len(b) == 0 {
		return i, nil
	}
	if len(b) < 8 {
		return i, f.Errorf("a lineage of %d bytes, of 8", len(b))
	}

	i.Lineage = binary.LittleEndian.Uint64(b)
	b = b[8:]
	if len(b) == 0 {
		return i, nil
	}

	v, n := protowire.ConsumeVarint(b)
	if n < 0 || v > 1<<32-1 {
		return i, f.Errorf("the version is not a 32-bit number")
	}

	i.Version = uint32(v)
	return i, nil
}

// Same reports whether two builds have the same interface, or one of them does not identify its interface. In both cases they are
// compatible.
func (i Interface) Same(other Interface) bool {
	return i.Fingerprint == other.Fingerprint || i.Fingerprint == 0 || other.Fingerprint == 0
}

// Related reports whether method and field numbers mean the same in both interfaces.
func (i Interface) Related(other Interface) bool { return i.Same(other) || i.Lineage == other.Lineage }

// String returns a text such as "version 3 (fingerprint 00c0ffee00c0ffee)", or "fingerprint …" if there is no version.
func (i Interface) String() string {
	switch {
	case i.Fingerprint == 0:
		return "a version that it does not tell"
	case i.Version == 0:
		return fmt.Sprintf("fingerprint %016x", i.Fingerprint)
	}

	return fmt.Sprintf("version %d (fingerprint %016x)", i.Version, i.Fingerprint)
}

// BadArguments is the error of arguments that are not a valid encoding of the method's parameters. The method was not called.
type BadArguments struct {
	Method string
	Err    error
}

func (e *BadArguments) Error() string {
	return "arguments of " + e.Method + ": cannot decode: " + e.Err.Error()
}

// Unwrap makes the error match ErrDecode.
func (e *BadArguments) Unwrap() []error { return []error{ErrDecode, e.Err} }
