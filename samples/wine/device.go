package wine

import (
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Device returns what a customer's device hosts: [Shared], and the process recommend, which runs there while it is offline.
func Device() []grains.Kind { return append(Shared(), recommend.Kind()) }

// Named is the handle of a variable, or a view.
type Named interface{ ID() grains.ID }

// Visible returns everything that a customer may read, apart from a shared list. A device that holds all of it can work offline.
func Visible(p variable.Place, u UserID) []Named {
	return []Named{
		Favorites.At(p, u), rated.At(p, u), dismissed.At(p, u), Recs.At(p, u), Orders.At(p, u), Photos.At(p, u), Verdicts.At(p, u),
		Joined.At(p, u), dataflow.On(p, Likes), dataflow.On(p, Together),
	}
}
