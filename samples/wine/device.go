package wine

import (
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Device returns what a customer's device hosts: [Shared], and the process recommend, which runs there while it is offline.
func Device() []grains.Kind { return append(Shared(), recommend.Kind()) }

// Named is the handle of a variable, or a view.
type Named interface{ ID() grains.ID }

// Visible returns all that a customer may read. A device that holds it can do without the silos.
func Visible(p variable.Place, u UserID) []Named {
	return []Named{
		Favorites.At(p, u), rated.At(p, u), dismissed.At(p, u), Recs.At(p, u), Orders.At(p, u), Photos.At(p, u), Verdicts.At(p, u),
		dataflow.On(p, Likes), dataflow.On(p, Together),
	}
}

// The rules for customers. The principal of a customer is their UserID.
var (
	readableKinds = []string{Favorites.Name, rated.Name, dismissed.Name, Recs.Name, Orders.Name, Photos.Name, Verdicts.Name}
	writableKinds = []string{Favorites.Name, rated.Name, dismissed.Name}
	// Customers do not call Deposit: the shop does, when it has been paid.
	callable = []string{"Rate", "RemoveFavorite", "Upload", "Photo", "RemovePhoto", "Balance", "Purchase"}
)

// CustomerMay is a silo's Config.Authorize for customers. They write their own favourites, and call their own [User].
func CustomerMay(_ context.Context, c grains.Call) error {
	if own(c.Principal, c.Variable, writableKinds...) || own(c.Principal, c.Grain, "wine.User") && slices.Contains(callable, c.Method) {
		return nil
	}
	return errors.New("customers may only change their own favourites, and use their own account")
}

// CustomerMayRead is a silo's Config.AuthorizeRead for customers. They read what [Visible] lists.
func CustomerMayRead(_ context.Context, r grains.Reading) error {
	if r.View == Likes.Spec().Name || r.View == Together.Spec().Name || !r.Keys && own(r.Principal, r.Variable, readableKinds...) {
		return nil
	}
	return errors.New("customers may only read their own data, and how many like which wines")
}

func own(principal string, id grains.ID, kinds ...string) bool {
	return principal != "" && id.Key() == principal && slices.Contains(kinds, id.Kind())
}
