package transcode

import "google.golang.org/protobuf/encoding/protowire"

// These functions read and write the JSON around values: requests and messages of a protocol.

// Members calls each with the name and the JSON of each member of an object. It returns the first error of each as it is.
func Members(json []byte, each func(name string, value []byte) error) error {
	s := scan(json, deepest)
	return unwrapped(s.finish(s.object(func(name []byte) *Error {
		value, err := s.skip()
		if err != nil {
			return err
		}
		return s.wrap(each(string(name), value))
	})))
}

// Elements is Members for an array.
func Elements(json []byte, each func(value []byte) error) error {
	s := scan(json, deepest)
	return unwrapped(s.finish(s.array(func(n int) *Error {
		value, err := s.skip()
		if err != nil {
			return err.at(n)
		}
		return s.wrap(each(value))
	})))
}

func unwrapped(err *Error) error {
	if err != nil && err.Cause != nil {
		return err.Cause
	}
	return err.orNil()
}

// Text reads a string.
func Text(json []byte) (string, error) {
	s := scan(json, 0)
	text, err := s.text("a string")
	return string(text), s.finish(err).orNil()
}

// Integer reads an integer, which may be in a string.
func Integer(json []byte) (int64, error) {
	s := scan(json, 0)
	bits, err := s.number(&Type{Name: "int64", Class: Int, Len: 64})
	return protowire.DecodeZigZag(bits), s.finish(err).orNil()
}

// AppendText appends a string.
func AppendText(dst []byte, s string) []byte { return appendString(dst, []byte(s)) }

// AppendInteger appends an integer. It is in a string if JavaScript would round it.
func AppendInteger(dst []byte, n int64) []byte {
	if n < 0 {
		return appendInteger(dst, "-", -uint64(n))
	}
	return appendInteger(dst, "", uint64(n))
}
