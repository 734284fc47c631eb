package transcode

import "google.golang.org/protobuf/encoding/protowire"

// These functions read and write the JSON envelopes around values, such as the requests and messages of a protocol.

// Members calls visit with the name and the JSON of each member of an object. It returns the first error of visit unchanged.
func Members(json []byte, visit func(name string, value []byte) error) error {
	s := newScanner(json, depthLimit)
	return causeOrError(s.finish(s.object(func(name []byte) *Error {
		value, err := s.skip()
		if err != nil {
			return err
		}
		return s.wrap(visit(string(name), value))
	})))
}

// Elements is like Members, for an array.
func Elements(json []byte, visit func(value []byte) error) error {
	s := newScanner(json, depthLimit)
	return causeOrError(s.finish(s.array(func(n int) *Error {
		value, err := s.skip()
		if err != nil {
			return err.atIndex(n)
		}
		return s.wrap(visit(value))
	})))
}

func causeOrError(err *Error) error {
	if err != nil && err.Cause != nil {
		return err.Cause
	}
	return err.orNil()
}

// Text reads a string.
func Text(json []byte) (string, error) {
	s := newScanner(json, 0)
	text, err := s.text("a string")
	return string(text), s.finish(err).orNil()
}

// Integer reads an integer, which may be in a string.
func Integer(json []byte) (int64, error) {
	s := newScanner(json, 0)
	bits, err := s.number(&Type{Name: "int64", Class: Int, Len: 64})
	return protowire.DecodeZigZag(bits), s.finish(err).orNil()
}

// AppendText appends a string.
func AppendText(dst []byte, s string) []byte { return appendString(dst, []byte(s)) }

// AppendInteger appends an integer. It is written as a string if JavaScript would round it.
func AppendInteger(dst []byte, n int64) []byte {
	if n < 0 {
		return appendInteger(dst, "-", -uint64(n))
	}
	return appendInteger(dst, "", uint64(n))
}
