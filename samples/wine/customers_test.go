package wine_test

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/samples/wine"
)

// Every device holds the pairs of each customer's favourites.
func TestOneCustomerDoesNotFillTheDevicesOfOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		listed := wine.OnlyWines(func(id wine.WineID) bool { return strings.HasPrefix(string(id), "wine ") })
		c := graintest.StartWith(t, graintest.Config{Grains: wine.Grains(nil), AuthorizeRead: wine.CustomerMayRead,
			Authorize: func(ctx context.Context, call grains.Call) error {
				if err := wine.CustomerMay(ctx, call); err != nil {
					return err
				}
				return listed(ctx, call)
			}})
		ctx := t.Context()
		bob := c.Device("bob")
		var many []wine.WineID
		var ratings []wine.Rating
		for i := range wine.MaxFavorites {
			many = append(many, wine.WineID(fmt.Sprint("wine ", i)))
			ratings = append(ratings, wine.Rating{Wine: many[i], Stars: 5})
		}
		for _, wines := range [][]wine.WineID{{"wine a", "wine b"}, {"invented"}, many} {
			require.NoError(t, wine.AddFavorites(ctx, bob, "bob", wines...))
			require.NoError(t, bob.Flush(ctx))
		}
		require.Len(t, bob.Refused(), 2*2, "each is two writes")

		online, err := bob.Online(ctx)
		require.NoError(t, err)
		user := wine.GetUser(online, "bob")
		require.ErrorIs(t, user.Rate(ctx, ratings), grains.ErrDenied)
		require.ErrorIs(t, user.Rate(ctx, []wine.Rating{{Wine: "invented", Stars: 5}}), grains.ErrDenied)
		require.ErrorIs(t, user.RemoveFavorite(ctx, "invented"), grains.ErrDenied)
		require.ErrorContains(t, user.Rate(ctx, []wine.Rating{{Wine: "wine c", Stars: math.NaN()}}), "give 1 to 5")
		require.NoError(t, user.Rate(ctx, ratings[:1]))
		time.Sleep(5 * time.Second)

		pairs, err := dataflow.On(c.Device("alice"), wine.Together).All(ctx)
		require.NoError(t, err)
		require.Len(t, slices.Collect(pairs), 3)
	})
}

func TestWhatCustomersMay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Grains: wine.Grains(nil), Authorize: wine.CustomerMay, AuthorizeRead: wine.CustomerMayRead})
		ctx := t.Context()
		alice, err := c.Device("alice").Online(ctx)
		require.NoError(t, err)

		for _, v := range wine.Visible(alice, "alice")[:7] {
			require.NoError(t, wine.CustomerMayRead(ctx, grains.Reading{Principal: "alice", Variable: v.ID()}))
			require.Error(t, wine.CustomerMayRead(ctx, grains.Reading{Principal: "bob", Variable: v.ID()}))
		}

		for reading, may := range map[grains.Reading]bool{
			{Principal: "alice", View: "together"}:                                          true,
			{View: "together"}:                                                              false,
			{Principal: "alice", View: "favorites"}:                                         false,
			{Principal: "alice", Variable: wine.Thumbnails.At(alice, "alice").ID()}:         false,
			{Principal: "alice", Variable: wine.Orders.At(alice, "alice").ID(), Keys: true}: false,
		} {
			require.Equal(t, may, wine.CustomerMayRead(ctx, reading) == nil, reading)
		}

		_, err = wine.GetUser(alice, "alice").Upload(ctx, nil)
		require.ErrorIs(t, err, wine.ErrNoLabels, "it is allowed")

		for i := range wine.MaxPhotos {
			require.NoError(t, wine.Photos.At(c.Silo(0), "alice").Add(ctx, wine.PhotoID(fmt.Sprint(i))))
		}

		failure := func(_ any, err error) error { return err }
		atSilo := variable.WithLevel(ctx, variable.Majority)
		require.NoError(t, wine.Joined.At(c.Silo(0), "alice").Set(atSilo, "ours"))
		require.NoError(t, wine.Lists.At(alice, "ours").Add(atSilo, "rioja"))

		for what, err := range map[string]error{
			"joining a list":         wine.Joined.At(alice, "alice").Set(atSilo, "theirs"),
			"another list":           failure(wine.Lists.At(alice, "theirs").Len(atSilo)),
			"toasts of another list": wine.Toasts.At(alice, "theirs").Add(atSilo, 1),
			"another's favourites":   wine.Favorites.At(alice, "bob").Add(atSilo, "rioja"),
			"orders":                 wine.Orders.At(alice, "alice").Add(atSilo, wine.Order{ID: "free"}),
			"photographs":            wine.Photos.At(alice, "alice").Add(atSilo, "none"),
			"one upload too many":    failure(wine.GetUser(alice, "alice").Upload(ctx, nil)),
			"another's account":      failure(wine.GetUser(alice, "bob").Balance(ctx)),
			"a deposit":              wine.GetUser(alice, "alice").Deposit(ctx, 1),
			"a cellar":               failure(wine.GetCellar(alice, "alice").Take(ctx, 1)),
		} {
			require.ErrorIs(t, err, grains.ErrDenied, what)
		}

		require.Error(t, wine.CustomerMay(ctx, grains.Call{Principal: "alice", Grain: wine.GetUser(alice, "alice").GrainID()}), "a block")
	})
}
