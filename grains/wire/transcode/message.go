package transcode

// This file converts the application's protobuf messages. They are base64, unless their package has //grain:protojson.

func (e *encoder) protoMessage(number uint32, t *Type) *Error {
	if t.protoJSON == nil {
		return e.binary(number, t)
	}

	json, failure := e.skip()
	if failure != nil {
		return failure
	}

	encoded, err := t.protoJSON.Encode(json)
	if err != nil {
		return e.wrap(err)
	}

	e.putBytes(number, encoded)
	return nil
}

func (d *decoder) protoMessage(t *Type, encoded []byte) *Error {
	if t.protoJSON == nil {
		d.out = appendBlob(d.out, encoded)
		return nil
	}

	out, err := t.protoJSON.AppendJSON(d.out, encoded)
	if err != nil {
		return decodeError(err.Error())
	}

	d.out = out
	return nil
}
