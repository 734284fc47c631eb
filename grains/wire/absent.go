package wire

import "context"

type absentKey struct{}

// ExpectAbsent returns a context under which an atomic block assumes that a state which is not in memory does not exist, and
// does not load it. The ledger validates that assumption like any read. Use it in the first attempt only: a block that
// assumes wrongly in each attempt would never end.
func ExpectAbsent(ctx context.Context) context.Context {
	return context.WithValue(ctx, absentKey{}, true)
}

// ExpectsAbsent says whether ctx comes from ExpectAbsent.
func ExpectsAbsent(ctx context.Context) bool { return ctx.Value(absentKey{}) != nil }
