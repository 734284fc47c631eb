package wire

// Encoded represents a value of any type, in the encoding of its own codec. Code that knows types only by their schema, such as
// the JSON API, uses it as the type of arguments, results, events, and the data of sagas.
type Encoded []byte

// EncodedCodec returns a codec that passes encodings through. recode converts an encoding that was read to the current version of
// its type, and may be nil.
func EncodedCodec(recode func([]byte) ([]byte, error)) Codec[Encoded] {
	return Codec[Encoded]{
		Append: func(b []byte, e Encoded) []byte { return append(b, e...) },
		Decode: func(b []byte) (Encoded, error) {
			if recode != nil {
				return recode(b)
			}
			return append(Encoded(nil), b...), nil
		},
		Clone: CloneBytes[Encoded],
	}
}
