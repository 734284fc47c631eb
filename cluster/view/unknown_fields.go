package view

import "google.golang.org/protobuf/encoding/protowire"

// Later builds may add fields to this package's messages, but its decoders accept only the exact bytes that this build would
// write. So when decoding fails, decodeKnown strips the unknown fields and tries again. Replicas still compute the same tables,
// because a build writes a new field only when every member knows it (see [Table.Format]). An unknown command is not stripped but
// refused, because its effect would be missing here.

// shape lists the fields of a message that this build knows. A field that holds a nested message maps to the shape of that
// message.
type shape map[protowire.Number]shape

const (
	hasFormatByte = 0  // as a key in a shape: the message begins with a format byte
	rejectUnknown = -1 // as a key in a shape: unknown fields are not stripped, so the decoder rejects them
)

var (
	runShape      = shape{1: nil, 2: nil}
	renewalShape  = shape{1: nil, 2: nil, 3: nil}
	absenceShape  = shape{1: nil, 2: nil, 3: nil, 4: nil}
	pairShape     = shape{1: nil, 2: nil}
	memberShape   = shape{1: nil, 2: nil, 3: nil, 4: nil, 5: pairShape, 6: pairShape, 7: nil, 8: nil, 9: nil, 10: nil}
	commandsShape = shape{
		hasFormatByte: nil, rejectUnknown: nil,
		tagJoin: memberShape, tagReady: runShape, tagLeave: runShape, tagLeft: runShape, tagRenew: {1: renewalShape},
		tagRelease: {1: nil, 2: nil, 3: nil, 4: nil, 5: nil}, tagRemove: renewalShape, tagPromote: {1: nil}, tagDemote: {1: nil},
		tagSteer: {1: nil, 2: {1: nil, 2: nil, 3: nil}}, tagGather: {}, tagAbsent: {1: absenceShape},
		tagRelocate: {1: nil, 2: nil, 3: nil, 4: nil, 5: nil},
	}
	tableShape    = shape{hasFormatByte: nil, 1: nil, 2: memberShape, 3: {1: nil, 2: nil, 3: nil}, 4: nil, 5: {1: nil, 2: nil, 3: nil, 4: nil}}
	snapshotShape = shape{hasFormatByte: nil, 1: tableShape, 2: nil, 3: nil, 4: renewalShape, 5: absenceShape}
	probeShape    = shape{hasFormatByte: nil, 1: nil, 2: nil, 3: runShape, 4: runShape, 5: runShape}
	voteShape     = shape{hasFormatByte: nil, 1: runShape, 2: runShape, 3: nil}
)

// withoutUnknown returns b without the fields that are not in the shape. It returns b itself if there are none, or if b is
// malformed.
func withoutUnknown(b []byte, s shape) []byte {
	rest := b
	if _, isKnown := s[hasFormatByte]; isKnown && len(b) > 0 {
		rest = b[1:]
	}

	result := append(make([]byte, 0, len(b)), b[:len(b)-len(rest)]...)
	_, keepUnknown := s[rejectUnknown]
	for len(rest) > 0 {
		number, typ, tagLen := protowire.ConsumeTag(rest)
		if tagLen < 0 {
			return b
		}

		valueLen := protowire.ConsumeFieldValue(number, typ, rest[tagLen:])
		if valueLen < 0 {
			return b
		}

		inner, isKnown := s[number]
		switch {
		case inner != nil && typ == protowire.BytesType:
			body, _ := protowire.ConsumeBytes(rest[tagLen:])
			result = protowire.AppendBytes(append(result, rest[:tagLen]...), withoutUnknown(body, inner))
		case isKnown || keepUnknown:
			result = append(result, rest[:tagLen+valueLen]...)
		}

		rest = rest[tagLen+valueLen:]
	}

	if len(result) == len(b) {
		return b
	}

	return result
}

// decodeKnown decodes b. If that fails, it tries again without the unknown fields, and keeps the first error if that fails
// too.
func decodeKnown[T any](b []byte, s shape, decode func([]byte) (T, error)) (T, error) {
	v, err := decode(b)
	if err != nil {
		if stripped := withoutUnknown(b, s); len(stripped) < len(b) {
			if v, err := decode(stripped); err == nil {
				return v, nil
			}
		}
	}

	return v, err
}
