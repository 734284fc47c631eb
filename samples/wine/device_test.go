package wine_test

import (
	"testing"

	"github.com/stretchr/testify/require"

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

// Package wine does not import package catalogue, which browsers could not afford.
func TestShopAndCatalogueAgreeOnFavourites(t *testing.T) {
	require.Equal(t, catalogue.FavoriteStars, wine.FavoriteStars)
}
