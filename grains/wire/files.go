package wire

// NewFilesKind returns the kind of a file store, which an application declares with package files. store describes it, and is a
// *Store of package grains/files/seam, passed as any. Only silos host such a kind.
func NewFilesKind(name string, store any) Kind { return Kind{name: name, files: store} }

// Files returns the store that was passed to NewFilesKind, or nil if k is not a file store.
func (k Kind) Files() any { return k.files }
