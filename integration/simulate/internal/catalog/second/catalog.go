// Package second is the build that follows first. It adds the fields Item.Cents and Card.Tags.
package second

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc .

// Item is a value of Items.
type Item struct {
	ID    int64
	Cents int64
}

// Card is a struct of CRDTs.
//
//crdt:lattice
type Card struct {
	Phones *crdt.Set[int64]
	Tags   *crdt.Set[int64]
}

// The variables that all builds declare.
var (
	Items = variable.Map[int64, Item]("catalog-items", variable.Global)
	Cards = variable.Of[*Card]("catalog-card", variable.Global)
)
