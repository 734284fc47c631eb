package wire

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Generated code wraps the codec of a stored type with Migrated or Since once the type has a second version. The resulting codec
// reads values of earlier versions through the application's migration. If the migration has a downgrade function, from the new
// type to the old one, each value is also written in the earlier version, so that earlier builds can read it.

// A value of version 1 is its ordinary encoding. Each later version appends a layer to that. A layer is a field whose number no type
// uses, and holds the version, a hash of all preceding bytes, and the value in that version.
//
// A build without the later version skips the layer, and reads the bytes that precede it. If that build changes the value, it
// either drops the layer or keeps it in an Unknown. The hash then no longer matches, and the layer is ignored.
//
// A value that cannot be downgraded has a single zero byte before its layer. That is not a valid message, so all earlier builds
// reject it. Version 3 is therefore stored in one of these forms:
//
//	plain version 1, layer 2, layer 3   with both downgrade functions
//	zero byte, layer 2, layer 3         with a downgrade to version 2 only
//	zero byte, layer 3                  with no downgrade
const (
	layerField  = 19000 // protobuf reserves it, so grainc never assigns it
	noDowngrade = 0
)

// Migrated returns the codec of a stored type whose version is 2 or higher. It decodes an earlier version with the codec earlier,
// and converts it with upgrade. If downgrade is not nil, it writes each value in the earlier version too.
func Migrated[Old, New any](version uint32, earlier Codec[Old], current Codec[New], upgrade func(Old) New, downgrade func(New) Old) Codec[New] {
	c := versioned(version, current, func(b []byte) (v New, err error) {
		old, err := earlier.Decode(b)
		if err != nil {
			return v, err
		}

		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("the migration from version %d to %d panicked: %v", version-1, version, p)
			}
		}()

		return upgrade(old), nil
	})

	if downgrade != nil {
		c.Append = func(b []byte, v New) []byte {
			// downgrade gets a copy, so that it cannot change the caller's value.
			return appendLayer(earlier.Append(b, downgrade(current.Copy(v))), len(b), version, current, v)
		}
	}

	return c
}

// Since returns the codec of a stored type whose version is 2 or higher, and whose migration has been removed.
func Since[T any](version uint32, current Codec[T]) Codec[T] {
	return versioned(version, current, func(b []byte) (none T, err error) {
		return none, fmt.Errorf("the value is stored in version %d, and this build reads versions from %d on: put the migration back", VersionOf(b), version)
	})
}

// versioned returns a codec that writes no earlier versions. decodeOlder decodes values that have no layer of the given version.
func versioned[T any](version uint32, current Codec[T], decodeOlder func([]byte) (T, error)) Codec[T] {
	return Codec[T]{
		Append: func(b []byte, v T) []byte { return appendLayer(append(b, noDowngrade), len(b), version, current, v) },
		Decode: func(stored []byte) (none T, err error) {
			l, b := newestLayer(stored, version)
			switch {
			case l.version == version:
				return current.Decode(l.value)
			case len(b) == 1 && b[0] == noDowngrade: // all layers are of later versions
				return none, fmt.Errorf("the value is stored in version %d, and this build reads versions up to %d: go back to the later build",
					VersionOf(stored), version)
			}

			return decodeOlder(b)
		},
		Clone: current.Clone,
	}
}

// Layered wraps the encoding of a value in a single layer of the given version, which is 2 or higher. The codec of [Converted]
// reads that form. The result has no earlier versions, and earlier builds would read it as the zero value. So it must be decoded
// and encoded again before it is stored.
func Layered(version uint32, encoding []byte) []byte {
	return appendLayer(nil, 0, version, EncodedCodec(nil), encoding)
}

// VersionOf returns the newest version in which a value is stored.
func VersionOf(stored []byte) uint32 {
	l, _ := newestLayer(stored, 1<<32-1)
	return max(1, l.version)
}

// UpTo removes the layers after a version from a stored value, and so returns what a build with that version sees. A value that
// has no downgrade to that version is returned unchanged.
func UpTo(stored []byte, version uint32) []byte {
	if _, b := newestLayer(stored, version); len(b) != 1 || b[0] != noDowngrade {
		return b
	}
	return stored
}

// Newest returns the newest version of a stored value, in the form of [Layered]. Unlike the whole value, it does not depend on
// the results of the downgrade functions, so it can identify the value. A value of version 1 is returned unchanged.
func Newest(stored []byte) []byte { return WithEarlier(stored, nil) }

// WithEarlier returns a value that has the newest version of stored, and the earlier versions of other. A value of version 1 is
// returned unchanged.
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

// appendLayer appends a layer to the value that begins at b[start].
func appendLayer[T any](b []byte, start int, version uint32, codec Codec[T], v T) []byte {
	header := binary.LittleEndian.AppendUint64(protowire.AppendVarint(nil, uint64(version)), hashOf(b[start:]))
	return protowire.AppendBytes(protowire.AppendTag(b, layerField, protowire.BytesType), codec.Append(header, v))
}

// newestLayer returns the newest valid layer up to maxVersion, and the prefix of b that ends with that layer. A layer is valid if
// its hash matches and its version is higher than that of the previous layer. If there is no valid layer, it returns the zero
// layer and the bytes that precede all layers.
func newestLayer(b []byte, maxVersion uint32) (newest layer, prefix []byte) {
	start, plainEnd := 0, len(b)
	if len(b) > 0 && b[0] == noDowngrade {
		start = 1
	}

	valid := true
	err := EachField(b[start:], func(f Field) error {
		if f.Number != layerField {
			return nil
		}

		offset := start + f.Offset
		plainEnd = min(plainEnd, offset)
		version, n := protowire.ConsumeVarint(f.bytes)
		isNextVersion := version > uint64(max(1, newest.version)) && version <= uint64(maxVersion)

		// Each hash covers the layers before it, so every layer after an invalid one is invalid too.
		valid = valid && n > 0 && len(f.bytes) >= n+8 && isNextVersion && binary.LittleEndian.Uint64(f.bytes[n:]) == hashOf(b[:offset])
		if valid {
			newest = layer{uint32(version), f.bytes[n+8:]}
			prefix = b[:min(len(b), offset+protowire.SizeTag(layerField)+protowire.SizeBytes(len(f.bytes)))]
		}

		return nil
	})

	switch {
	case err != nil:
		return layer{}, b // the value's decoder will report the error
	case newest.version == 0:
		return newest, b[:plainEnd]
	}

	return newest, prefix
}

func hashOf(b []byte) uint64 {
	h := fnv.New64a()
	h.Write(b)
	return h.Sum64()
}
