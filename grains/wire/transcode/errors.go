package transcode

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file converts errors that wire.AppendError has encoded. In JSON an error inside a value is an object with "message".
// It has "name" if it is one of the package's errors, and "value" if that is a struct. If the encoding holds more than
// these, it comes along in "encoded", so that nothing is lost when the value is sent back.

// The fields of the messages Error and NumberedError of package wire.
const (
	errorText, errorEntry     = 1, 3
	entryNumber, entryPayload = 1, 2
)

// Error returns the name of the package's error in what wire.AppendError wrote, or "". A struct comes with its JSON.
func (k *Kind) Error(encoded []byte) (name string, value []byte) {
	known, payload, err := knownError(k.Errors, encoded)
	if err != nil || known == nil {
		return "", nil
	}

	if known.Type != nil {
		value, _ = known.Type.ToJSON(nil, payload) // the name alone is still true
	}

	return known.Name, value
}

// knownError finds one of a package's errors in an encoded error. It prefers a struct, which says more than a sentinel.
func knownError(all []Field, encoded []byte) (known *Field, payload []byte, err *Error) {
	err = each(encoded, errorEntry, func(_ protowire.Type, _ uint64, entry []byte) *Error {
		number, _, err := last(entry, entryNumber, protowire.VarintType)
		at := slices.IndexFunc(all, func(f Field) bool { return uint64(f.Number) == number })
		if err != nil || at < 0 {
			return err
		}

		if known == nil || known.Type == nil && all[at].Type != nil {
			known = &all[at]
			_, payload, err = last(entry, entryPayload, protowire.BytesType)
		}

		return err
	})

	return known, payload, err
}

// errorNamed returns the error that a name stands for, or nil. A struct and the pointer to it share their name.
func errorNamed(all []Field, name string) *Field {
	if at := slices.IndexFunc(all, func(f Field) bool { return f.Name == name }); at >= 0 {
		return &all[at]
	}
	return nil
}

// errorValue decodes an error inside a value. If text, name and value are not all of it, its encoding comes too.
func (d *decoder) errorValue(all []Field, encoded []byte) *Error {
	_, text, err := last(encoded, errorText, protowire.BytesType)
	if err != nil {
		return err
	}

	known, payload, err := knownError(all, encoded)
	if err != nil {
		return err
	}

	d.out = appendString(append(d.out, `{"message":`...), text)
	untold := -1 // counts the fields of the encoding that the JSON does not show; -1 allows for the text
	_ = wire.EachField(encoded, func(wire.Field) error {
		untold++
		return nil
	})

	if known != nil {
		d.out = AppendText(append(d.out, `,"name":`...), known.Name)
		if known.Type != nil {
			d.write(`,"value":`)
			err = d.alone(known.Type, payload).in("value")
		}

		// The name stands for this field only if the encoder would find the same error by it.
		if errorNamed(all, known.Name) == known {
			untold--
		}
	}

	if err == nil && untold > 0 {
		d.out = appendBlob(append(d.out, `,"encoded":`...), encoded)
	}

	d.write("}")
	return err
}

// errorValue encodes an error inside a value. "encoded" wins over the other members. Without it the encoding has the text,
// and the entry of the error with that name.
func (e *encoder) errorValue(number uint32, all []Field) *Error {
	var text, name, encoded []byte
	value := scan([]byte("{}"), 1) // it is read when its type is known
	err := e.object(func(member []byte) (err *Error) {
		switch string(member) {
		case "message":
			text, err = e.text("a string")
		case "name":
			name, err = e.text("a string")
		case "value":
			value = e.scanner
			_, err = e.skip()
		case "encoded":
			encoded, err = e.blob()
		default:
			err = e.fail("unknown field. Expected: message, name, value, encoded")
		}

		return err
	})
	if err != nil || len(encoded) > 0 {
		e.putBytes(number, encoded)
		return err
	}
	defer e.seal(e.open(number))

	e.putBytes(errorText, text)
	if len(name) == 0 {
		return nil
	}

	known := errorNamed(all, string(name))
	if known == nil {
		return e.fail("the package has no error " + shown(name)).in("name")
	}
	defer e.seal(e.open(errorEntry))

	e.out = wire.AppendUint(e.out, entryNumber, known.Number)
	if known.Type == nil {
		e.putBytes(entryPayload, nil)
		return nil
	}

	// Go back to the member "value", now that its type is known, and then on behind the object.
	rest := e.scanner
	e.scanner = value
	err = e.wrapped(entryPayload, known.Type).in("value")
	e.scanner = rest

	return err
}
