package wine_test

import (
	"bytes"
	"image"
	"image/jpeg"
	"image/png"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/internal/catalogue"
	"github.com/martinelli-go/martinelli/samples/wine/internal/label"
)

// bottles are the labels that the silos know, and pictures to upload.
type bottles struct {
	labels                           *label.Index
	rioja, riojaAgain, barolo, noise []byte
}

var drawBottles = sync.OnceValues(func() (b bottles, err error) {
	builtin := catalogue.Builtin(1)
	photos := map[string][]byte{}
	for i, name := range []string{"rioja", "barolo", "rueda"} {
		photos[name], err = builtin.Photo(builtin.Photographed()[i])
		if err != nil {
			return b, err
		}
	}

	rng := rand.New(rand.NewPCG(1, 2))
	var shots [3][]byte
	for i, name := range []string{"rioja", "rioja", "barolo"} {
		shots[i], err = label.Disturb(photos[name], rng)
		if err != nil {
			return b, err
		}
	}

	labels, err := label.New(photos)
	return bottles{labels, shots[0], shots[1], shots[2], label.Noise(rng)}, err
})

// shop is a cluster in simulated time. Its methods act for the customer alice.
type shop struct {
	bottles
	t     *testing.T
	c     *graintest.Cluster
	alice wine.User
}

func inShop(t *testing.T, silos int, kinds func(*label.Index) []grains.Kind, test func(*testing.T, shop)) {
	t.Parallel()

	b, err := drawBottles()
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, silos, kinds(b.labels))
		test(t, shop{b, t, c, wine.GetUser(c, "alice")})
	})
}

func (s shop) upload(jpeg []byte) wine.Match {
	s.t.Helper()
	m, err := s.alice.Upload(s.t.Context(), jpeg)
	require.NoError(s.t, err)
	return m
}

func (s shop) remove(jpeg []byte) {
	s.t.Helper()
	require.NoError(s.t, s.alice.RemovePhoto(s.t.Context(), wine.PhotoIDOf(jpeg)))
}

func (s shop) rate(id wine.WineID) {
	s.t.Helper()
	require.NoError(s.t, s.alice.Rate(s.t.Context(), []wine.Rating{{Wine: id, Stars: 5}}))
}

// likes checks the favourites once classify is idle, so that it also notices a change that should not happen.
func (s shop) likes(want ...wine.WineID) {
	s.t.Helper()
	time.Sleep(time.Second) // simulated
	all, err := wine.Favorites.At(s.c, "alice").All(s.t.Context())
	require.NoError(s.t, err)
	require.ElementsMatch(s.t, want, slices.Collect(all))
}

// owns checks that exactly these photographs are listed and have a verdict, and that each can be fetched.
func (s shop) owns(want ...[]byte) {
	s.t.Helper()
	time.Sleep(time.Second) // simulated
	var ids []wine.PhotoID
	for _, jpeg := range want {
		ids = append(ids, wine.PhotoIDOf(jpeg))
		got, err := s.alice.Photo(s.t.Context(), wine.PhotoIDOf(jpeg))
		require.NoError(s.t, err)
		require.True(s.t, bytes.Equal(jpeg, got), "the photograph has changed")
	}

	listed, err := wine.Photos.At(s.c, "alice").All(s.t.Context())
	require.NoError(s.t, err)
	require.ElementsMatch(s.t, ids, slices.Collect(listed))

	verdicts, err := wine.Verdicts.At(s.c, "alice").All(s.t.Context())
	require.NoError(s.t, err)
	require.ElementsMatch(s.t, ids, slices.Collect(maps.Keys(maps.Collect(verdicts))))
}

// With five silos, a grain or a process may run where its variables have no replica.
func TestPhotographBecomesFavouriteAndRecommendation(t *testing.T) {
	inShop(t, 5, wine.Shop, func(t *testing.T, s shop) {
		require.NoError(t, wine.GetUser(s.c, "bob").Rate(t.Context(), []wine.Rating{{Wine: "rioja", Stars: 5}, {Wine: "rueda", Stars: 5}}))
		m := s.upload(s.rioja)
		require.Equal(t, wine.Match{Wine: "rioja", Score: m.Score, Known: true, Photo: wine.PhotoIDOf(s.rioja)}, m)
		require.True(t, label.Threshold <= m.Score && m.Score <= 1, m.Score)
		s.likes("rioja")
		same(t, recs(s.c, "alice"), "rueda")

		s.upload(s.riojaAgain)
		s.remove(s.rioja)
		s.likes("rioja")
		s.remove(s.riojaAgain)
		s.likes()
		s.owns()

		s.upload(s.rioja)
		s.likes("rioja")
	})
}

func TestUnrecognisedPhotographHasAVerdict(t *testing.T) {
	inShop(t, 1, wine.Shop, func(t *testing.T, s shop) {
		m := s.upload(s.noise)
		require.False(t, m.Known)
		require.False(t, m.Pending)
		s.owns(s.noise)
		s.likes()
	})
}

func TestUploadIsPendingWithoutClassify(t *testing.T) {
	inShop(t, 1, wine.WithoutClassify, func(t *testing.T, s shop) {
		require.Equal(t, wine.Match{Photo: wine.PhotoIDOf(s.rioja), Pending: true}, s.upload(s.rioja))
		s.likes()
	})
}

func TestPictureIsKeptOnceUntilItsLastOwnerRemovesIt(t *testing.T) {
	inShop(t, 3, wine.Shop, func(t *testing.T, s shop) {
		ctx := t.Context()
		bob := wine.GetUser(s.c, "bob")
		m := s.upload(s.rioja)
		require.Equal(t, m, s.upload(s.rioja))
		for _, id := range []wine.PhotoID{m.Photo, "", "nonsense"} {
			_, err := bob.Photo(ctx, id)
			require.ErrorIs(t, err, wine.ErrNoPhoto)
			require.ErrorIs(t, bob.RemovePhoto(ctx, id), wine.ErrNoPhoto)
		}
		require.ErrorContains(t, wine.GetPicture(s.c, m.Photo).Keep(ctx, "bob", s.noise), "cannot be kept as")

		his, err := bob.Upload(ctx, s.rioja)
		require.NoError(t, err)
		require.Equal(t, m, his)
		require.NoError(t, bob.RemovePhoto(ctx, m.Photo))
		s.owns(s.rioja)

		s.remove(s.rioja)
		s.owns()
		_, err = s.alice.Photo(ctx, m.Photo)
		require.ErrorIs(t, err, wine.ErrNoPhoto)
		small, _, err := wine.Thumbnails.At(s.c, m.Photo).Value(ctx)
		require.NoError(t, err)
		require.Empty(t, small)
	})
}

func TestRatedWineOutlivesItsPhotograph(t *testing.T) {
	for when, name := range []string{"rated before the upload", "rated before the removal", "rated after the removal"} {
		t.Run(name, func(t *testing.T) {
			inShop(t, 3, wine.Shop, func(_ *testing.T, s shop) {
				steps := []func(){func() { s.upload(s.rioja) }, func() { s.remove(s.rioja) }}
				for _, step := range slices.Insert(steps, when, func() { s.rate("rioja") }) {
					step()
					time.Sleep(time.Second) // simulated
				}

				s.likes("rioja")
			})
		})
	}
}

func TestRemovedFavouriteStaysRemoved(t *testing.T) {
	inShop(t, 3, wine.Shop, func(t *testing.T, s shop) {
		s.upload(s.rioja)
		require.NoError(t, s.alice.RemoveFavorite(t.Context(), "rioja"))
		s.upload(s.barolo)
		s.likes("barolo")
		require.NoError(t, wine.Favorites.At(s.c, "alice").Remove(t.Context(), "barolo"))
		s.remove(s.rioja)
		s.likes()
		s.upload(s.riojaAgain)
		s.likes()

		s.rate("rioja")
		s.likes("rioja")
		require.NoError(t, s.alice.RemoveFavorite(t.Context(), "rioja"))
		s.likes()
	})
}

// Each silo is killed in turn, so the grains and the process all move.
func TestPhotographsSurviveKilledSilos(t *testing.T) {
	inShop(t, 3, wine.Shop, func(t *testing.T, s shop) {
		largest := padded(s.rioja, wine.MaxPhoto)
		s.upload(largest)
		s.upload(s.barolo)
		require.NoError(t, s.alice.RemoveFavorite(t.Context(), "barolo"))

		for i := range 3 {
			s.c.Kill(i)
			s.c.Settle()
			s.owns(largest, s.barolo)
			s.likes("rioja")
			s.remove(largest)
			s.likes()
			s.c.Restart(i)
			s.likes()
			s.upload(largest)
		}
	})
}

// padded appends zeros, which a decoder ignores.
func padded(jpeg []byte, size int) []byte { return slices.Concat(jpeg, make([]byte, size-len(jpeg))) }

func TestBadUploadIsRefusedAndNotKept(t *testing.T) {
	inShop(t, 1, wine.Shop, func(t *testing.T, s shop) {
		var drawn, tiny bytes.Buffer
		require.NoError(t, png.Encode(&drawn, image.NewGray(image.Rect(0, 0, 240, 320))))
		require.NoError(t, jpeg.Encode(&tiny, image.NewGray(image.Rect(0, 0, 8, 8)), nil))

		for _, c := range []struct {
			upload []byte
			is     error // nil for a *NotJPEG
			says   string
		}{
			{nil, nil, "empty"},
			{drawn.Bytes(), nil, "not a JPEG but image/png"},
			{s.rioja[:len(s.rioja)/3], nil, "incomplete JPEG"},
			{tiny.Bytes(), wine.ErrPhotoSize, "at least 32 x 32"},
			{padded(s.rioja, wine.MaxPhoto+1), wine.ErrPhotoSize, "the limit is 1000000"},
			{padded(s.rioja, 2<<20), grains.ErrTooLarge, "too large"},
		} {
			_, err := s.alice.Upload(t.Context(), c.upload)
			require.ErrorContains(t, err, c.says)
			if c.is == nil {
				require.ErrorAs(t, err, new(*wine.NotJPEG))
			} else {
				require.ErrorIs(t, err, c.is)
			}

			_, err = s.alice.Photo(t.Context(), wine.PhotoIDOf(c.upload))
			require.ErrorIs(t, err, wine.ErrNoPhoto)
		}

		s.owns()
	})
}

func TestSiloWithoutLabelsSaysSo(t *testing.T) {
	t.Parallel()
	c := graintest.Start(t, 1, wine.Shop(nil))
	_, err := wine.GetUser(c, "alice").Upload(t.Context(), []byte("anything"))
	require.ErrorIs(t, err, wine.ErrNoLabels)
}
