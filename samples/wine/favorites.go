package wine

import (
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// FavoriteStars is the lowest rating that makes a wine a favourite.
const FavoriteStars = 4.0

// Favorites has two writers, the customer and the process classify, and a set does not record who added an element. These
// variables tell classify what the customer has decided.
var (
	// rated are the favourites that do not depend on a photograph.
	rated = variable.By[UserID](variable.Set[WineID]("rated"))
	// tracked is on while rated is kept up to date, which is from the customer's first upload on. Until then, classify does not
	// run for the customer, and a rating needs no transaction.
	tracked = variable.By[UserID](variable.EWFlag("tracked"))
	// dismissed are the wines that a photograph must not make a favourite.
	dismissed = variable.By[UserID](variable.Set[WineID]("dismissed"))
	// earlier are the favourites that the customer had at the first upload. They count as rated until they are dismissed.
	// They are not put into rated, because a device that was offline then could not remove them there.
	earlier = variable.By[UserID](variable.Set[WineID]("earlier"))
)

// AddFavorites adds favourites that remain regardless of the customer's photographs. On a device it works offline. Outside a
// transaction it makes two separate writes, so retry it after an error.
func AddFavorites(ctx context.Context, p variable.Place, u UserID, wines ...WineID) error {
	if err := rated.At(p, u).Add(ctx, wines...); err != nil {
		return err
	}
	return Favorites.At(p, u).Add(ctx, wines...)
}

// RemoveFavorite removes a favourite, so that no photograph brings it back. On a device it works offline.
// Outside a transaction it makes three separate writes, so retry it after an error.
func RemoveFavorite(ctx context.Context, p variable.Place, u UserID, wine WineID) error {
	if err := rated.At(p, u).Remove(ctx, wine); err != nil {
		return err
	}
	if err := Favorites.At(p, u).Remove(ctx, wine); err != nil {
		return err
	}

	// This comes last. If a wine is both dismissed and a favourite, trackRatings concludes that it was rated again.
	return dismissed.At(p, u).Add(ctx, wine)
}

func (u *user) Rate(ctx context.Context, ratings []Rating) error {
	var liked []WineID
	for _, r := range ratings {
		if err := r.Wine.check(); err != nil {
			return err
		}
		if !(1 <= r.Stars && r.Stars <= 5) { // also rejects NaN
			return fmt.Errorf("wine %s has %v stars: give 1 to 5", r.Wine, r.Stars)
		}

		if r.Stars >= FavoriteStars {
			liked = append(liked, r.Wine)
		}
	}

	if len(liked) == 0 {
		return nil
	}

	isTracked, err := tracked.At(u, u.Key()).On(ctx)
	if err != nil {
		return err
	}
	if !isTracked {
		return Favorites.At(u, u.Key()).Add(ctx, liked...)
	}

	return txn.Atomic(ctx, u, func(ctx context.Context) error { return AddFavorites(ctx, u, u.Key(), liked...) })
}

func (u *user) RemoveFavorite(ctx context.Context, wine WineID) error {
	if err := wine.check(); err != nil {
		return err
	}
	return txn.Atomic(ctx, u, func(ctx context.Context) error { return RemoveFavorite(ctx, u, u.Key(), wine) })
}

// trackRatings runs in the transaction of each upload, and starts tracking at the first one. At that point no favourite comes
// from a photograph, so all of them count as rated.
func (u *user) trackRatings(ctx context.Context) error {
	if isTracked, err := tracked.At(u, u.Key()).On(ctx); err != nil || isTracked {
		return err
	}

	liked, err := Favorites.At(u, u.Key()).All(ctx)
	if err != nil {
		return err
	}

	removed, err := dismissed.At(u, u.Key()).All(ctx)
	if err != nil {
		return err
	}

	all := slices.Sorted(liked)
	if err := earlier.At(u, u.Key()).Add(ctx, all...); err != nil {
		return err
	}

	for wine := range removed {
		if _, ratedAgain := slices.BinarySearch(all, wine); !ratedAgain {
			continue
		}
		if err := rated.At(u, u.Key()).Add(ctx, wine); err != nil {
			return err
		}
	}

	return tracked.At(u, u.Key()).Enable(ctx)
}
