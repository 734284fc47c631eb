package crdttest

import (
	"errors"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
)

var errNotCanonical = errors.New("not the canonical encoding")

// Strings returns a codec that encodes a string as its bytes, which must be valid UTF-8.
func Strings() crdt.Codec[string] {
	return crdt.Codec[string]{
		Append: func(b []byte, v string) []byte { return append(b, v...) },
		Decode: func(b []byte) (string, error) {
			if !utf8.Valid(b) {
				return "", errNotCanonical
			}
			return string(b), nil
		},
	}
}

// Uints returns a codec that encodes an unsigned integer as one varint in its shortest form.
func Uints() crdt.Codec[uint64] {
	return crdt.Codec[uint64]{
		Append: protowire.AppendVarint,
		Decode: func(b []byte) (uint64, error) {
			v, n := protowire.ConsumeVarint(b)
			if n != len(b) || n != protowire.SizeVarint(v) {
				return 0, errNotCanonical
			}
			return v, nil
		},
	}
}
