package wire

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Generated code wraps the codec of a stored type with Migrated or Since once the type has a second version. The resulting
// codec reads values of earlier versions by the application's migration. If the migration has a way back, a function from
// the new type to the old, each value is also written in the earlier version, so that earlier builds can read it.

// A value of version 1 is its plain encoding. Each later version adds a layer behind that: a field that no type has, with
// the version, a hash of all bytes before it, and the value in that version.
//
// A build without the later version skips the layer, and reads what stands before it. If that build changes the value,
// it drops the layer, or keeps it in an Unknown. Then the hash no longer fits, and the layer does not count.
//
// A value without a way back has one zero byte before its layer. That is no message, so all earlier builds refuse it. So
// version 3 is stored as one of these:
//
//	plain version 1, layer 2, layer 3   with both ways back
//	zero byte, layer 2, layer 3         with a way back to version 2 only
//	zero byte, layer 3                  with none
const (
	layerField = 19000 // protobuf reserves it, so lock files never give it out
	noWayBack  = 0
)

// Migrated returns the codec of a stored type in a version from 2 on. It reads an earlier version with the codec earlier,
// and converts it with up. If back is not nil, it writes each value in the earlier version too.
func Migrated[Old, New any](version uint32, earlier Codec[Old], present Codec[New], up func(Old) New, back func(New) Old) Codec[New] {
	c := versioned(version, present, func(b []byte) (v New, err error) {
		old, err := earlier.Decode(b)
		if err != nil {
			return v, err
		}

		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("the migration from version %d to %d panicked: %v", version-1, version, p)
			}
		}()

		return up(old), nil
	})

	if back != nil {
		c.Append = func(b []byte, v New) []byte {
			// back gets a copy, so that it cannot change the caller's value.
			return appendLayer(earlier.Append(b, back(present.Copy(v))), len(b), version, present, v)
		}
	}

	return c
}

// Since returns the codec of a stored type in a version from 2 on, whose migration was removed.
func Since[T any](version uint32, present Codec[T]) Codec[T] {
	return versioned(version, present, func(b []byte) (none T, err error) {
		return none, fmt.Errorf("the value is stored in version %d, and this build reads versions from %d on: put the migration back", VersionOf(b), version)
	})
}

// versioned returns a codec without a way back. older decodes what has no layer of that version.
func versioned[T any](version uint32, present Codec[T], older func([]byte) (T, error)) Codec[T] {
	return Codec[T]{
		Append: func(b []byte, v T) []byte { return appendLayer(append(b, noWayBack), len(b), version, present, v) },
		Decode: func(stored []byte) (none T, err error) {
			l, b := newestLayer(stored, version)
			switch {
			case l.version == version:
				return present.Decode(l.value)
			case len(b) == 1 && b[0] == noWayBack: // all layers are of later versions
				return none, fmt.Errorf("the value is stored in version %d, and this build reads versions up to %d: go back to the later build",
					VersionOf(stored), version)
			}

			return older(b)
		},
		Clone: present.Clone,
	}
}

// Layered returns an encoding of a type in a version from 2 on, as [Converted] reads it. Earlier builds would read zero, so it
// must be encoded again before it is stored.
func Layered(version uint32, encoding []byte) []byte {
	return appendLayer(nil, 0, version, EncodedCodec(nil), encoding)
}

// VersionOf returns the newest version in which a value is stored.
func VersionOf(stored []byte) uint32 {
	l, _ := newestLayer(stored, 1<<32-1)
	return max(1, l.version)
}

// UpTo removes the layers after a version from a stored value, and so returns what a build with that version sees. A value
// without a way back to that version stays as it is.
func UpTo(stored []byte, version uint32) []byte {
	if _, b := newestLayer(stored, version); len(b) != 1 || b[0] != noWayBack {
		return b
	}
	return stored
}

// Newest returns the newest version of a stored value, in the form of [Layered]. Unlike the whole value, it does not depend on
// what the ways back have returned, so it can identify the value. A value of version 1 stays as it is.
func Newest(stored []byte) []byte { return WithEarlier(stored, nil) }

// WithEarlier returns a value that has the newest version of stored, and the earlier versions of other. A value of version 1
// stays as it is.
func WithEarlier(stored, other []byte) []byte {
	l, _ := newestLayer(stored, 1<<32-1)
	if l.version == 0 {
		return stored
	}

	_, earlier := newestLayer(other, l.version-1)
	return appendLayer(slices.Clip(earlier), 0, l.version, EncodedCodec(nil), l.value)
}

type layer struct {
	version uint32
	value   []byte
}

// appendLayer appends a layer to the value that begins at b[begin].
func appendLayer[T any](b []byte, begin int, version uint32, codec Codec[T], v T) []byte {
	head := binary.LittleEndian.AppendUint64(protowire.AppendVarint(nil, uint64(version)), hashOf(b[begin:]))
	return protowire.AppendBytes(protowire.AppendTag(b, layerField, protowire.BytesType), codec.Append(head, v))
}

// newestLayer returns the newest valid layer up to a version, and the bytes of b up to that layer's end. A layer is valid if
// its hash fits, and its version is higher than the one before. Without one it returns the zero layer, and the bytes before
// all layers.
func newestLayer(b []byte, upTo uint32) (newest layer, through []byte) {
	begin, plain := 0, len(b)
	if len(b) > 0 && b[0] == noWayBack {
		begin = 1
	}

	counts := true
	err := EachField(b[begin:], func(f Field) error {
		if f.Number != layerField {
			return nil
		}

		at := begin + f.Offset
		plain = min(plain, at)
		version, n := protowire.ConsumeVarint(f.bytes)
		rises := version > uint64(max(1, newest.version)) && version <= uint64(upTo)

		// Each hash covers the layers before it, so nothing counts behind one that does not.
		counts = counts && n > 0 && len(f.bytes) >= n+8 && rises && binary.LittleEndian.Uint64(f.bytes[n:]) == hashOf(b[:at])
		if counts {
			newest = layer{uint32(version), f.bytes[n+8:]}
			through = b[:min(len(b), at+protowire.SizeTag(layerField)+protowire.SizeBytes(len(f.bytes)))]
		}

		return nil
	})

	switch {
	case err != nil:
		return layer{}, b // its decoder says what is wrong
	case newest.version == 0:
		return newest, b[:plain]
	}

	return newest, through
}

func hashOf(b []byte) uint64 {
	h := fnv.New64a()
	h.Write(b)
	return h.Sum64()
}
