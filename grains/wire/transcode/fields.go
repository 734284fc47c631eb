package transcode

// This file is for code that reads single fields of an encoding, as queries do.

// GoName returns the current Go name of a struct's field. It returns "" for the two fields of a type of the class Entry, such as
// the key and the value of a map's entry.
func (f Field) GoName() string {
	if len(f.aliases) == 0 {
		return ""
	}
	return f.aliases[0]
}
