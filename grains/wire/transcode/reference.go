package transcode

import "github.com/martinelli-go/martinelli/grains/wire"

// ReferenceWithKind is a value of wire.TypeSchema.Class that an administration tool assigns to the references in a schema, in
// place of "reference". It is never stored. A reference to a grain whose kind differs from the declared one is then {"kind": …,
// "key": …} in JSON, so that an export loses nothing. Clients must not have that form, because it would let them choose the kind.
const ReferenceWithKind = "reference with kind"

func (d *decoder) referenceWithKind(message []byte) *Error {
	id, err := wire.DecodeOtherKind(message)
	if err != nil {
		return decodeError(err.Error())
	}

	d.write(`{"kind":`)
	d.out = appendString(d.out, []byte(id.Kind()))
	d.write(`,"key":`)
	d.out = appendString(d.out, []byte(id.Key()))
	d.write("}")

	return nil
}

func (e *encoder) referenceWithKind() *Error {
	members := map[string]string{}
	err := e.object(func(name []byte) *Error {
		member := string(name)
		if _, duplicate := members[member]; duplicate || member != "kind" && member != "key" {
			return e.fail("unknown or repeated field. Expected: kind, key")
		}

		text, err := e.text("a string")
		members[member] = string(text)

		return err
	})
	if err != nil {
		return err
	}

	key, hasKey := members["key"]
	if members["kind"] == "" || !hasKey {
		return e.fail("a reference needs both kind and key")
	}
	e.out = wire.AppendOtherKind(e.out, wire.NewID(members["kind"], key))

	return nil
}
