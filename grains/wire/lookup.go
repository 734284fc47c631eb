package wire

import "context"

// Lookup describes a kind whose states hold keys of another kind, as an index does. Erasing such a key removes those states
// too.
type Lookup struct {
	// Kind is its name. Its states are in the ledger.
	Kind string
	// Unlink deletes what names a key. The silo calls it before it erases that key, and again if the erasure is repeated.
	Unlink func(ctx context.Context, c Caller, key string) error
	// Drop is Unlink in linked regions. It also deletes the states of the key itself, because another region may have erased it.
	Drop func(ctx context.Context, c Caller, key string, how Dropping) error
	// Find returns the key of the grain of Kind that names a key, or "". It is set if Drop is.
	Find func(ctx context.Context, c Caller, key string) (string, error)
}

// Dropping describes an erasure for [Lookup.Drop].
type Dropping struct {
	// At is its time in seconds since 1970, or 0 if that is not known. The present time then counts.
	At int64
	// Unshared says that the other regions are not told of it.
	Unshared bool
}

// WithLookup returns the kind of grains whose keys l names.
func (k Kind) WithLookup(l Lookup) Kind {
	grain := *k.grain
	grain.Lookup = &l
	k.grain = &grain
	return k
}
