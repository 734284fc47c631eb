// Package cents is the build after base. It adds a field to each struct, and widens an integer.
package cents

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc .

// These are global.
var (
	Items   = variable.Map[string, Item]("items", variable.Global)
	Records = variable.Map[string, Item]("records", variable.Global, variable.MergeFields)
	Cards   = variable.Of[*Card]("cards", variable.Global)
	Total   = variable.Counter("total", variable.Global)
)

// Item is a plain struct.
type Item struct {
	Name  string
	Shelf int64
	Cents int64
}

// Card is a struct of lattices.
//
//crdt:lattice
type Card struct {
	Phones *crdt.Set[string]
	Tags   *crdt.Set[string]
}
