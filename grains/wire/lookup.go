package wire

import "context"

// Lookup describes a secondary index: a kind of grain whose states hold the keys of grains of another kind. An erasure, which
// permanently removes the data of such a key, removes the states that refer to the key too.
type Lookup struct {
	// Kind is the name of the kind that serves as the index. Its states are in the ledger.
	Kind string
	// Unlink deletes the states that refer to a key. The silo calls it before it erases that key, and again if the erasure is
	// repeated.
	Unlink func(ctx context.Context, c Caller, key string) error
	// Drop is used in place of Unlink if the cluster is linked with other regions. It also deletes the states of the key itself,
	// because the erasure may have been made in another region.
	Drop func(ctx context.Context, c Caller, key string, erasure Dropping) error
	// Find returns the key of the grain of Kind that refers to a key, or "". It is set if Drop is.
	Find func(ctx context.Context, c Caller, key string) (string, error)
}

// Dropping describes an erasure for [Lookup.Drop].
type Dropping struct {
	// At is the time of the erasure in seconds since 1970. If it is 0, the time is unknown and the current time is used.
	At int64
	// Unshared means that the other regions are not notified of the erasure.
	Unshared bool
}

// WithLookup returns k with the Lookup l, whose states hold the keys of k's grains.
func (k Kind) WithLookup(l Lookup) Kind {
	grain := *k.grain
	grain.Lookup = &l
	k.grain = &grain
	return k
}
