package wine

import (
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// ListID names a list of favourites that friends keep together.
type ListID string

// The variables that friends share. Their devices exchange Lists and Toasts directly, even while no silo is reachable.
var (
	// Joined holds the list that each customer has joined, if any. Only the shop writes it.
	Joined = variable.By[UserID](variable.Register[ListID]("joined"))
	// Lists holds the wines of each list. They count as favourites in the recommendations of everyone who has joined the list.
	Lists = variable.By[ListID](variable.Set[WineID]("lists"))
	// Toasts counts how often the friends of a list have raised a glass.
	Toasts = variable.By[ListID](variable.Counter("toasts"))
)

// sharedFavorites returns the wines of a customer's list.
func sharedFavorites(ctx context.Context, p variable.Place, u UserID) ([]WineID, error) {
	list, _, err := Joined.At(p, u).Value(ctx)
	if err != nil || list == "" {
		return nil, err
	}

	all, err := Lists.At(p, list).All(ctx)
	if err != nil {
		return nil, err
	}

	return slices.Collect(all), nil
}

func isListVariable(id grains.ID) bool { return id.Kind() == Lists.Name || id.Kind() == Toasts.Name }

// checkJoined returns an error unless the variable belongs to the list that the customer has joined. Call it only from a hook.
func checkJoined(ctx context.Context, principal string, id grains.ID) error {
	list, _, err := Joined.At(grains.HookOf(ctx), UserID(principal)).Value(ctx)
	if err == nil && (list == "" || string(list) != id.Key()) {
		return errors.New("customers may only use the list that they have joined")
	}
	return err
}
