package graintest

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// queryPackage is the import path of package query. Generated code has two lists of kinds: Grains for silos, and Shared for
// clients and devices. Grains always has the schema (the description of the types, which queries need), and Shared only if the
// application's package imports queryPackage.
const queryPackage = "github.com/martinelli-go/martinelli/grains/query"

// asShared returns the kinds for the test's client and devices. It removes the schema from the variables and views that
// would lack it in Shared. Otherwise a query at a client or a device would pass its test, and fail in production.
func asShared(kinds []grains.Kind) []grains.Kind {
	kinds = slices.Clone(kinds)
	isQuery := func(imported *wire.Schema) bool { return imported.Package == queryPackage }
	for i, k := range kinds {
		// Described reports whether a kind has a schema, and Table returns that schema.
		if k.Node() != nil && k.Described() && !slices.ContainsFunc(k.Table().Imports, isQuery) {
			wire.WithSchema(new(wire.Schema), kinds[i:i+1])
		}
	}

	return kinds
}
