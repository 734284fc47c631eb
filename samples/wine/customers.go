package wine

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// This file defines what a customer's browser may do, as hooks for silo.Config.Authorize and AuthorizeRead. A silo calls them
// before a client's call, write or read, and an error denies it. cmd/wine/web.go installs them.

// Limits per customer. Each pair of favourites is an entry of [Together], which every device holds.
const (
	MaxFavorites = 150
	MaxPhotos    = 100
)

// The variables and methods that customers may use. The principal of a customer is their UserID.
var (
	readableKinds = []string{Favorites.Name, rated.Name, dismissed.Name, Recs.Name, Orders.Name, Photos.Name, Verdicts.Name, Joined.Name}
	writableKinds = []string{Favorites.Name, rated.Name, dismissed.Name}
	// Customers do not call Deposit: the shop does, when it has been paid.
	callable = []string{"Rate", "RemoveFavorite", "Upload", "Photo", "RemovePhoto", "Balance", "Purchase"}
)

// CustomerMay is a silo's Config.Authorize for customers. They write their own favourites and their list, and call their own
// [User], within [MaxFavorites] and [MaxPhotos]. Concurrent requests can exceed these limits, so also use [OnlyWines].
func CustomerMay(ctx context.Context, c grains.Call) error {
	if isListVariable(c.Variable) {
		if err := checkJoined(ctx, c.Principal, c.Variable); err != nil {
			return err
		}
	} else if !owns(c.Principal, c.Variable, writableKinds...) && (!owns(c.Principal, c.Grain, "wine.User") || !slices.Contains(callable, c.Method)) {
		return errors.New("customers may only change their own favourites, and use their own account")
	}

	wines, err := addedWines(ctx, c)
	if err != nil {
		return err
	}

	for _, wine := range wines {
		if err := wine.check(); err != nil {
			return err
		}
	}

	place := grains.HookOf(ctx)
	u := UserID(c.Principal)
	switch {
	case c.Method == "Rate", c.Variable.Kind() == Favorites.Name:
		return checkCapacity(ctx, Favorites.At(place, u), wines)
	case c.Variable.Kind() == rated.Name:
		return checkCapacity(ctx, rated.At(place, u), wines)
	case c.Variable.Kind() == Lists.Name:
		return checkCapacity(ctx, Lists.At(place, ListID(c.Variable.Key())), wines)
	case c.Method == "Upload":
		if n, err := Photos.At(place, u).Len(ctx); err != nil || n < MaxPhotos {
			return err
		}
		return fmt.Errorf("a customer keeps up to %d photographs: remove one first", MaxPhotos)
	}

	return nil
}

// OnlyWines returns a hook for the requests that [CustomerMay] has allowed. It rejects wines that are not in the catalogue.
func OnlyWines(listed func(WineID) bool) func(context.Context, grains.Call) error {
	return func(ctx context.Context, c grains.Call) error {
		wines, err := addedWines(ctx, c)
		if i := slices.IndexFunc(wines, func(wine WineID) bool { return !listed(wine) }); i >= 0 {
			return fmt.Errorf("the catalogue has no wine %.64q", wines[i])
		}
		return err
	}
}

// addedWines returns the wines that a request adds to one of the customer's sets.
func addedWines(ctx context.Context, c grains.Call) (wines []WineID, err error) {
	switch {
	case c.Variable.Kind() == Toasts.Name: // a counter, not a set
	case !c.Variable.IsZero():
		wines, _, err = variable.Elements[WineID](ctx)
	case c.Method == "Rate":
		var ratings []Rating
		ratings, err = grains.Arguments[[]Rating](ctx)
		for _, r := range ratings {
			if r.Stars >= FavoriteStars {
				wines = append(wines, r.Wine)
			}
		}
	case c.Method == "RemoveFavorite": // adds the wine to dismissed
		wines = make([]WineID, 1)
		wines[0], err = grains.Arguments[WineID](ctx)
	}

	return wines, err
}

// checkCapacity rejects wines that would make a set of favourites too large.
func checkCapacity(ctx context.Context, set *variable.SetHandle[WineID], wines []WineID) error {
	if len(wines) == 0 {
		return nil
	}

	current, err := set.All(ctx)
	if err != nil {
		return err
	}

	before := slices.Collect(current)
	after := slices.Concat(before, wines)
	slices.Sort(after)

	if len(slices.Compact(after)) > max(len(before), MaxFavorites) {
		return fmt.Errorf("a customer has up to %d favourites: remove some first", MaxFavorites)
	}

	return nil
}

// CustomerMayRead is a silo's Config.AuthorizeRead for customers. They may read everything that [Visible] returns, and their
// shared list.
func CustomerMayRead(ctx context.Context, r grains.Reading) error {
	if isListVariable(r.Variable) && !r.Keys {
		return checkJoined(ctx, r.Principal, r.Variable)
	}

	shared := r.View == Likes.Spec().Name || r.View == Together.Spec().Name
	if r.Principal != "" && shared || !r.Keys && owns(r.Principal, r.Variable, readableKinds...) {
		return nil
	}

	return errors.New("customers may only read their own data, and how many like which wines")
}

func owns(principal string, id grains.ID, kinds ...string) bool {
	return principal != "" && id.Key() == principal && slices.Contains(kinds, id.Kind())
}
