// Package first is the oldest of three builds that simulated regions deploy. The builds second and branch both derive from it.
package first

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc .

// Item is a value of Items.
type Item struct {
	ID int64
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
