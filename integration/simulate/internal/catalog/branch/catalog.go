// Package branch is a build that conflicts with second: its field Item.Stock has the number of Item.Cents.
package branch

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc .

// Item is a value of Items.
type Item struct {
	ID    int64
	Stock int64
}

// Card is a struct of CRDTs.
//
//crdt:lattice
type Card struct {
	Phones *crdt.Set[int64]
}

// The variables that all builds declare.
var (
	Items = variable.Map[int64, Item]("catalog-items", variable.Global)
	Cards = variable.Of[*Card]("catalog-card", variable.Global)
)
