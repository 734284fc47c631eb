package web

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// site/composed_test.go uses these variables to read and write structs of CRDTs as JSON.

// Team has a part of each type that JSON can write.
//
//crdt:lattice
type Team struct {
	Name   *crdt.Register[string]
	Motto  *crdt.MVRegister[string]
	Cards  *crdt.Set[Card]
	Pins   *crdt.RWSet[Card]
	Tags   *crdt.GSet[string]
	Prices *crdt.RegisterMap[string, int64]
	Score  *Score
	Piles  *crdt.ORMap[string, *crdt.SetStore[Card]]
	Roles  *crdt.ORMap[string, *crdt.ValueStore[string]]
	Rights *crdt.ORMap[string, *crdt.MapStore[string, *crdt.FlagStore]]
	Closed *crdt.GFlag `json:"-"`
}

// Score is a struct inside another.
//
//crdt:lattice
type Score struct {
	Likes  *crdt.Counter
	Visits *crdt.GCounter
	Seats  *crdt.BoundedCounter
	Lit    *crdt.EWFlag
	Armed  *crdt.DWFlag
}

// JSON writes Teams, and only reads Launched.
var (
	Teams    = variable.By[string](variable.Of[*Team]("teams"))
	Launched = variable.Of[*crdt.GFlag]("launched")
)
