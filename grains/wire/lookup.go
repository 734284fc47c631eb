package wire

import "context"

// Lookup describes a kind whose states hold keys of another kind, as an index does. Erasing such a key removes those states
// too.
type Lookup struct {
	// Kind is its name. Its states are in the ledger.
	Kind string
	// Unlink deletes what names a key. The silo calls it before it erases that key, and again if the erasure is repeated.
	Unlink func(ctx context.Context, c Caller, key string) error
}

// WithLookup returns the kind of grains whose keys l names.
func (k Kind) WithLookup(l Lookup) Kind {
	grain := *k.grain
	grain.Lookup = &l
	k.grain = &grain
	return k
}
