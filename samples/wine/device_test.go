package wine_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/internal/catalogue"
)

func TestFavouritesOfADeviceAreNotUndone(t *testing.T) {
	inShop(t, 3, wine.Shop, func(t *testing.T, s shop) {
		s.upload(s.rioja)
		s.upload(s.barolo)
		s.likes("rioja", "barolo")
		require.NoError(t, wine.AddFavorites(t.Context(), s.c, "alice", "rioja"))
		require.NoError(t, wine.RemoveFavorite(t.Context(), s.c, "alice", "barolo"))
		s.likes("rioja")
		s.remove(s.rioja)
		s.remove(s.barolo)
		s.upload(s.barolo)
		s.likes("rioja")
	})
}

func TestFavouriteRatedAgainOutlivesTheFirstUpload(t *testing.T) {
	inShop(t, 1, wine.Shop, func(t *testing.T, s shop) {
		require.NoError(t, s.alice.RemoveFavorite(t.Context(), "rioja"))
		s.rate("rioja")
		s.upload(s.rioja)
		s.remove(s.rioja)
		s.likes("rioja")
	})
}

func TestWhatCustomersMay(t *testing.T) {
	t.Parallel()
	id := wire.NewID
	for call, may := range map[grains.Call]bool{
		{Variable: id("favorites", "alice")}:                 true,
		{Variable: id("favorites", "bob")}:                   false,
		{Variable: id("orders", "alice")}:                    false,
		{Variable: id("photos", "alice")}:                    false,
		{Grain: id("wine.User", "alice"), Method: "Upload"}:  true,
		{Grain: id("wine.User", "bob"), Method: "Upload"}:    false,
		{Grain: id("wine.User", "alice"), Method: "Deposit"}: false,
		{Grain: id("wine.User", "alice")}:                    false,
		{Grain: id("wine.Cellar", "alice"), Method: "Take"}:  false,
	} {
		call.Principal = "alice"
		require.Equal(t, may, wine.CustomerMay(t.Context(), call) == nil, call)
	}
	for reading, may := range map[grains.Reading]bool{
		{Variable: id("orders", "alice")}:        true,
		{Variable: id("orders", "bob")}:          false,
		{Variable: id("thumbnails", "alice")}:    false,
		{Variable: id("orders", ""), Keys: true}: false,
		{View: "together"}:                       true,
		{View: "favorites"}:                      false,
	} {
		reading.Principal = "alice"
		require.Equal(t, may, wine.CustomerMayRead(t.Context(), reading) == nil, reading)
	}
}

// Package wine does not import package catalogue, which browsers could not afford.
func TestShopAndCatalogueAgreeOnFavourites(t *testing.T) {
	require.Equal(t, catalogue.FavoriteStars, wine.FavoriteStars)
}
