package wire

import "context"

type absentKey struct{}

// ExpectAbsent returns a context under which a block takes a state that is not in memory for absent, and does not load it. The
// ledger validates that like any read. Use it in a first attempt only, or a block that is wrong would never end.
func ExpectAbsent(ctx context.Context) context.Context {
	return context.WithValue(ctx, absentKey{}, true)
}

// ExpectsAbsent says whether ctx comes from ExpectAbsent.
func ExpectsAbsent(ctx context.Context) bool { return ctx.Value(absentKey{}) != nil }
