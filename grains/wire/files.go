package wire

// NewFilesKind returns the kind of a file store of package files. Only silos host it.
func NewFilesKind(name string, store any) Kind { return Kind{name: name, files: store} }

// Files returns the *seam.Store of a file store, or nil if k is not a file store.
func (k Kind) Files() any { return k.files }
