package transcode

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file converts errors that wire.AppendError has encoded. In JSON an error inside a value is an object with "message". It
// has "name" if it is one of the package's errors, and "value" if that error is a struct. If the encoding holds more than these,
// it is included as "encoded", so that nothing is lost when the value is sent back.

// The fields of the messages Error and NumberedError of package wire.
const (
	errorText, errorEntry     = 1, 3
	entryNumber, entryPayload = 1, 2
)

// Error inspects an error that wire.AppendError has encoded. If that contains one of the errors that the kind's package declares,
// Error returns its name, and otherwise "". For an error struct, it also returns the struct as JSON.
func (k *Kind) Error(encoded []byte) (name string, value []byte) {
	known, payload, err := knownError(k.Errors, encoded)
	if err != nil || known == nil {
		return "", nil
	}

	if known.Type != nil {
		value, _ = known.Type.ToJSON(nil, payload) // if this fails, the name is still correct
	}

	return known.Name, value
}

// knownError finds one of a package's errors in an encoded error. It prefers a struct, which carries more information than a
// sentinel.
func knownError(all []Field, encoded []byte) (known *Field, payload []byte, err *Error) {
	err = eachOccurrence(encoded, errorEntry, func(_ protowire.Type, _ uint64, entry []byte) *Error {
		number, _, err := lastOccurrence(entry, entryNumber, protowire.VarintType)
		i := slices.IndexFunc(all, func(f Field) bool { return uint64(f.Number) == number })
		if err != nil || i < 0 {
			return err
		}

		if known == nil || known.Type == nil && all[i].Type != nil {
			known = &all[i]
			_, payload, err = lastOccurrence(entry, entryPayload, protowire.BytesType)
		}

		return err
	})

	return known, payload, err
}

// errorNamed returns the error that a name refers to, or nil. A struct and the pointer to it share their name.
func errorNamed(all []Field, name string) *Field {
	if i := slices.IndexFunc(all, func(f Field) bool { return f.Name == name }); i >= 0 {
		return &all[i]
	}
	return nil
}

// errorValue decodes an error inside a value. If the text, name and value do not represent it completely, the encoding is
// included too.
func (d *decoder) errorValue(all []Field, encoded []byte) *Error {
	_, text, err := lastOccurrence(encoded, errorText, protowire.BytesType)
	if err != nil {
		return err
	}

	known, payload, err := knownError(all, encoded)
	if err != nil {
		return err
	}

	d.out = appendString(append(d.out, `{"message":`...), text)
	omitted := -1 // counts the encoded fields that the JSON omits; starts at -1 because the text is shown
	_ = wire.EachField(encoded, func(wire.Field) error {
		omitted++
		return nil
	})

	if known != nil {
		d.out = AppendText(append(d.out, `,"name":`...), known.Name)
		if known.Type != nil {
			d.write(`,"value":`)
			// The payload is a whole message.
			err = d.standalone(known.Type, payload).inField("value")
		}

		// The name represents this field only if the encoder would find the same error by it.
		if errorNamed(all, known.Name) == known {
			omitted--
		}
	}

	if err == nil && omitted > 0 {
		d.out = appendBlob(append(d.out, `,"encoded":`...), encoded)
	}

	d.write("}")
	return err
}

// errorValue encodes an error inside a value. "encoded" wins over the other members. Without it the encoding has the text,
// and the entry of the error with that name.
func (e *encoder) errorValue(number uint32, all []Field) *Error {
	var text, name, encoded []byte
	value := newScanner([]byte("{}"), 1) // it is read when its type is known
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
	defer e.endField(e.beginField(number))

	e.putBytes(errorText, text)
	if len(name) == 0 {
		return nil
	}

	known := errorNamed(all, string(name))
	if known == nil {
		return e.fail("the package has no error " + truncateInput(name)).inField("name")
	}
	defer e.endField(e.beginField(errorEntry))

	e.out = wire.AppendUint(e.out, entryNumber, known.Number)
	if known.Type == nil {
		e.putBytes(entryPayload, nil)
		return nil
	}

	// Go back to the member "value", now that its type is known, and then resume after the object.
	rest := e.scanner
	e.scanner = value
	err = e.wrapped(entryPayload, known.Type).inField("value")
	e.scanner = rest

	return err
}
