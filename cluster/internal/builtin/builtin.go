// Package builtin declares the global variables through which silos share revocations and logins with linked regions. A silo has
// them if its application has a global variable, which is a variable that is replicated between regions. No client or session can
// use them.
//
// Release 0.4 lacks them, and its replication between regions would pause at their first write. So they are written only while no
// region is known to lack them: see cluster/silo/internal/regions.
package builtin

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The names of the families. Their variables are sets of byte strings.
const (
	// Revocations has one variable, with the empty key. Package cluster/silo/internal/edges defines its elements.
	Revocations = "martinelli.revocations"
	// Logins is described at logins.Directory.
	Logins = "martinelli.logins"
)

// Is reports whether a kind is one of these families.
func Is(kind string) bool { return kind == Revocations || kind == Logins }

var codec = wire.Codec[string]{
	Append: func(b []byte, v string) []byte { return append(b, v...) },
	Decode: func(b []byte) (string, error) { return string(b), nil },
}

func family(kind string) variable.Family[string, *variable.SetHandle[string]] {
	return variable.By[string](variable.Set[string](kind, variable.Global, variable.Everywhere))
}

// Kinds returns the kinds of both families.
//
//go:noinline
func Kinds() []wire.Kind {
	return []wire.Kind{variable.SetKindBy(family(Revocations), codec), variable.SetKindBy(family(Logins), codec)}
}

// Read returns the elements of a variable, sorted. A deleted variable has none.
//
//go:noinline
func Read(ctx context.Context, p wire.Place, id wire.ID) ([]string, error) {
	all, err := family(id.Kind()).At(p, id.Key()).All(ctx)
	if err != nil {
		return nil, err
	}
	return slices.Sorted(all), nil
}

// Change adds and removes elements of a variable in one write.
//
//go:noinline
func Change(ctx context.Context, p wire.Place, id wire.ID, add, remove []string) error {
	return family(id.Kind()).At(p, id.Key()).Change(ctx, add, remove)
}

// Added returns the elements that a delta adds.
//
//go:noinline
func Added(delta []byte) ([]string, error) {
	set, err := crdt.SetCodec(codec).Decode(delta)
	if err != nil {
		return nil, err
	}
	return slices.Collect(set.All()), nil
}
