package graintest

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// queryPackage is among the imports of a schema if the Shared of its package has that schema too.
const queryPackage = "github.com/martinelli-go/martinelli/grains/query"

// asShared takes from variables and views the schema that the Shared of their package lacks. Otherwise a query at a client or a
// device would pass its test, and fail in production.
func asShared(kinds []grains.Kind) []grains.Kind {
	kinds = slices.Clone(kinds)
	isQuery := func(imported *wire.Schema) bool { return imported.Package == queryPackage }
	for i, k := range kinds {
		if k.Node() != nil && k.Described() && !slices.ContainsFunc(k.Table().Imports, isQuery) {
			wire.WithSchema(new(wire.Schema), kinds[i:i+1])
		}
	}
	return kinds
}
