package wire

// NewFilesKind returns the kind of a store of package files. Only silos have it.
func NewFilesKind(name string, store any) Kind { return Kind{name: name, files: store} }

// Files returns the *seam.Store of a store of files, nil if k is none.
func (k Kind) Files() any { return k.files }
