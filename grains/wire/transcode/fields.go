package transcode

// This file is for code that reads single fields of an encoding, as queries do.

// GoName returns the current Go name of a struct's field. It returns "" for the two fields of an entry.
func (f Field) GoName() string {
	if len(f.aliases) == 0 {
		return ""
	}
	return f.aliases[0]
}
