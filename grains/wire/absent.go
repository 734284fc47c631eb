package wire

import "context"

type absentKey struct{}

// ExpectAbsent returns a context under which a transaction assumes that a grain's state which is not in memory has never been
// stored, and does not load it. The ledger validates that assumption at the commit, like any read. Use it in the first attempt
// only: a transaction that makes the same wrong assumption in every attempt would never finish.
func ExpectAbsent(ctx context.Context) context.Context {
	return context.WithValue(ctx, absentKey{}, true)
}

// ExpectsAbsent reports whether ctx comes from ExpectAbsent.
func ExpectsAbsent(ctx context.Context) bool { return ctx.Value(absentKey{}) != nil }
