// Package after is the second of two builds whose variables have elements with other fields.
package after

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc .

//grain:dropped field Task.Note

// Task has lost Note and gained Due, and its Size is wider.
type Task struct {
	Title string
	Size  int64
	At    Place
	Due   int64
}

// Place is a nested struct.
type Place struct {
	City string
	Zip  string
}

// Label keeps the fields that its build lacks.
type Label struct {
	grains.Unknown
	Text   string
	Colour string
}

// Card is a struct of lattices.
//
//crdt:lattice
type Card struct {
	Tasks  *crdt.Set[Task]
	Visits *crdt.Counter
	Tags   *crdt.Set[string]
}

// One variable of each type.
var (
	Set      = variable.Set[Task]("set")
	RWSet    = variable.RWSet[Task]("rwset")
	GSet     = variable.GSet[Task]("gset")
	Register = variable.Register[Task]("register")
	Values   = variable.MVRegister[Task]("values")
	Map      = variable.Map[Task, Task]("map")
	ORMap    = variable.ORMap[Task, *crdt.SetStore[Task]]("ormap")
	Cards    = variable.By[string](variable.Of[*Card]("cards"))
	Labels   = variable.Map[string, Label]("labels")
	LabelSet = variable.Set[Label]("labelset")
)
