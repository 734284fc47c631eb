package view

import "google.golang.org/protobuf/encoding/protowire"

// Later builds may add fields to this package's messages, but its decoders accept only the exact bytes that this build would
// write. So when decoding fails, decodeKnown strips the unknown fields and tries again. Replicas still compute the same tables,
// because a build writes a new field only when every member knows it (see [Table.Format]). An unknown command is not stripped but
// refused, because its effect would be missing here.

// schema lists the fields of a message that this build knows. A field that holds a nested message maps to the schema of that
// message.
type schema map[protowire.Number]schema

const (
	hasFormatByte = 0  // as a key in a schema: the message begins with a format byte
	rejectUnknown = -1 // as a key in a schema: unknown fields are not stripped, so the decoder rejects them
)

var (
	runSchema      = schema{1: nil, 2: nil}
	renewalSchema  = schema{1: nil, 2: nil, 3: nil}
	absenceSchema  = schema{1: nil, 2: nil, 3: nil, 4: nil}
	pairSchema     = schema{1: nil, 2: nil}
	memberSchema   = schema{1: nil, 2: nil, 3: nil, 4: nil, 5: pairSchema, 6: pairSchema, 7: nil, 8: nil, 9: nil, 10: nil}
	commandsSchema = schema{
		hasFormatByte: nil, rejectUnknown: nil,
		tagJoin: memberSchema, tagReady: runSchema, tagLeave: runSchema, tagLeft: runSchema, tagRenew: {1: renewalSchema},
		tagRelease: {1: nil, 2: nil, 3: nil, 4: nil, 5: nil}, tagRemove: renewalSchema, tagPromote: {1: nil}, tagDemote: {1: nil},
		tagSteer: {1: nil, 2: {1: nil, 2: nil, 3: nil}}, tagGather: {}, tagAbsent: {1: absenceSchema},
		tagRelocate: {1: nil, 2: nil, 3: nil, 4: nil, 5: nil},
	}
	tableSchema    = schema{hasFormatByte: nil, 1: nil, 2: memberSchema, 3: {1: nil, 2: nil, 3: nil}, 4: nil, 5: {1: nil, 2: nil, 3: nil, 4: nil}}
	snapshotSchema = schema{hasFormatByte: nil, 1: tableSchema, 2: nil, 3: nil, 4: renewalSchema, 5: absenceSchema}
	probeSchema    = schema{hasFormatByte: nil, 1: nil, 2: nil, 3: runSchema, 4: runSchema, 5: runSchema}
	voteSchema     = schema{hasFormatByte: nil, 1: runSchema, 2: runSchema, 3: nil}
)

// withoutUnknown returns b without the fields that are not in the schema. It returns b itself if there are none, or if b is
// malformed.
func withoutUnknown(b []byte, s schema) []byte {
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
func decodeKnown[T any](b []byte, s schema, decode func([]byte) (T, error)) (T, error) {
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
