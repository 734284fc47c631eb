package wire

// ID names a grain, or one variable of a family: its kind ("wine.User") and the text of its key
// ("alice"). IDs compare with == and print as kind/key.
type ID struct{ kind, key string }

// NewID returns the ID with that kind and key. The key is the text that generated code derives from a typed key. A kind that has
// only one instance has the key "".
func NewID(kind, key string) ID { return ID{kind, key} }

// Kind returns the qualified name of the kind, "package.Interface".
func (i ID) Kind() string { return i.kind }

// Key returns the text of the key.
func (i ID) Key() string { return i.key }

// IsZero reports whether i is the zero ID.
func (i ID) IsZero() bool { return i == ID{} }

func (i ID) String() string {
	if i.key == "" {
		return i.kind
	}
	return i.kind + "/" + i.key
}
