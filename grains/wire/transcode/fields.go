package transcode

// This file is for code that reads single fields of an encoding, as queries do.

// GoName returns the present name in Go of a field of a struct. The halves of an entry have none.
func (f Field) GoName() string {
	if len(f.aliases) == 0 {
		return ""
	}
	return f.aliases[0]
}
