package devices

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// This file declares the texts and lists that the tests edit on devices.

// Card has sequences beside a type with dots, and one that requires the silos.
//
//crdt:lattice
type Card struct {
	Title *crdt.Text
	Steps *crdt.List[string]
	Tags  *crdt.Set[string]
	Views *crdt.ResetCounter
}

// Texts and lists.
var (
	Essay = variable.Text("essay")
	// Memos have one replica, so a device's silo is seldom that.
	Memos   = variable.By[string](variable.Text("memos", variable.Replicas(1)))
	Remarks = variable.List[string]("remarks")
	Column  = variable.MovableList[string]("column")
	TheCard = variable.Of[*Card]("card")
)
