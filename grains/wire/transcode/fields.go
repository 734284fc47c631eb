package transcode

// These methods are for code that reads single fields of an encoding, as queries do.

// GoName returns the present name in Go of a field of a struct. The halves of an entry have none.
func (f Field) GoName() string {
	if len(f.aliases) == 0 {
		return ""
	}
	return f.aliases[0]
}

// Unlayered returns the message of a stored value without the layer of its version, or nil if it has no such layer.
func (t *Type) Unlayered(stored []byte) []byte {
	if t.version <= 1 {
		return stored
	}
	message, _ := t.layer().Decode(stored)
	return message
}
