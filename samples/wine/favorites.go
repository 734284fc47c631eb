package wine

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/samples/wine/internal/catalogue"
	"github.com/martinelli-go/martinelli/txn"
)

// Favorites has two writers, the customer and the process classify, and a set does not say who added an element.
// These variables tell classify what the customer has decided. Only atomic blocks write them.
var (
	// rated are the favourites that do not depend on a photograph.
	rated = variable.By[UserID](variable.Set[WineID]("rated"))
	// tracked says that rated is kept up to date, from the customer's first upload on. Until then classify does
	// not run for the customer, and a rating needs no block.
	tracked = variable.By[UserID](variable.EWFlag("tracked"))
	// dismissed are the wines that no photograph makes a favourite.
	dismissed = variable.By[UserID](variable.Set[WineID]("dismissed"))
)

func (u *user) Rate(ctx context.Context, ratings []Rating) error {
	var liked []WineID
	for _, r := range ratings {
		if r.Stars >= catalogue.FavoriteStars {
			liked = append(liked, r.Wine)
		}
	}
	if len(liked) == 0 {
		return nil
	}
	on, err := tracked.At(u, u.Key()).On(ctx)
	if err != nil {
		return err
	}
	if !on {
		return Favorites.At(u, u.Key()).Add(ctx, liked...)
	}
	return txn.Atomic(ctx, u, func(ctx context.Context) error {
		if err := rated.At(u, u.Key()).Add(ctx, liked...); err != nil {
			return err
		}
		return Favorites.At(u, u.Key()).Add(ctx, liked...)
	})
}

func (u *user) RemoveFavorite(ctx context.Context, wine WineID) error {
	return txn.Atomic(ctx, u, func(ctx context.Context) error {
		if err := dismissed.At(u, u.Key()).Add(ctx, wine); err != nil {
			return err
		}
		if err := rated.At(u, u.Key()).Remove(ctx, wine); err != nil {
			return err
		}
		return Favorites.At(u, u.Key()).Remove(ctx, wine)
	})
}

// trackRatings runs in the block of each upload. At the first, no favourite comes from a photograph, so all are rated.
func (u *user) trackRatings(ctx context.Context) error {
	if on, err := tracked.At(u, u.Key()).On(ctx); err != nil || on {
		return err
	}
	liked, err := Favorites.At(u, u.Key()).All(ctx)
	if err != nil {
		return err
	}
	if err := rated.At(u, u.Key()).Add(ctx, slices.Collect(liked)...); err != nil {
		return err
	}
	return tracked.At(u, u.Key()).Enable(ctx)
}
