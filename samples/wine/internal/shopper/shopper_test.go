package shopper_test

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/internal/catalogue"
	"github.com/martinelli-go/martinelli/samples/wine/internal/label"
	"github.com/martinelli-go/martinelli/samples/wine/internal/shopper"
)

const patience = 30 * time.Second

// shop is one silo, and a device of the customer alice.
type shop struct {
	*shopper.Shopper
	t        *testing.T
	silo     *silo.Silo
	config   edge.Config
	rioja    []byte // a photograph
	readOnly atomic.Bool
}

func newShop(t *testing.T) *shop {
	t.Parallel()
	s := &shop{t: t, config: edge.Config{Dir: filepath.Join(t.TempDir(), "alice")}}
	s.serve()
	return s
}

// serve starts a silo without any data. The device connects to it from its next restart on.
func (s *shop) serve() {
	t := s.t
	builtin := catalogue.Builtin(1)
	photo, err := builtin.Photo(builtin.Photographed()[0])
	require.NoError(t, err)
	labels, err := label.New(map[string][]byte{"rioja": photo})
	require.NoError(t, err)

	s.rioja = photo
	s.silo, err = silo.Start(t.Context(), silo.Config{
		Grains: wine.Shop(labels), Network: silo.NewNetwork(), Logger: slog.New(slog.DiscardHandler), Secret: strings.Repeat("s", 32),
		AuthorizeRead: wine.CustomerMayRead,
		Authorize: func(ctx context.Context, c grains.Call) error {
			if s.readOnly.Load() && c.Grain.IsZero() {
				return errors.New("the shop takes stock")
			}
			return wine.CustomerMay(ctx, c)
		},
	})
	require.NoError(t, err)

	started := s.silo
	t.Cleanup(func() { _ = started.Stop(context.Background()) })
	server := httptest.NewServer(s.silo.Edges(func(*http.Request) (string, error) { return "alice", nil }))
	t.Cleanup(server.Close)
	s.config.Sync = "ws" + strings.TrimPrefix(server.URL, "http")
	t.Cleanup(func() { require.NoError(t, s.Close()) })
}

// restart reopens the device's store, with or without a connection.
func (s *shop) restart(online bool) {
	if s.Shopper != nil {
		require.NoError(s.t, s.Close())
	}

	c := s.config
	if !online {
		c.Sync = ""
	}

	next, err := shopper.Open(s.t.Context(), "alice", c)
	require.NoError(s.t, err)
	s.Shopper = next
	s.shows(func(state shopper.State) bool { return state.Complete && state.Online() == online })
}

// shows waits for a state. It looks only when it is told of a change, as the page does.
func (s *shop) shows(is func(shopper.State) bool) shopper.State {
	s.t.Helper()
	for limit := time.After(patience); ; {
		state := s.State(s.t.Context())
		if is(state) {
			return state
		}

		select {
		case <-s.Changed():
		case <-limit:
			s.t.Fatalf("the device shows %+v", state)
		}
	}
}

func TestPhotographsWaitOnTheDevice(t *testing.T) {
	s := newShop(t)
	s.restart(true)
	s.restart(false)
	text := []byte("no picture")
	regretted := label.Noise(rand.New(rand.NewPCG(1, 1)))
	for _, jpeg := range [][]byte{s.rioja, s.rioja, text, regretted} {
		require.NoError(t, s.AddPhoto(t.Context(), jpeg))
	}

	require.NoError(t, s.RemovePhoto(t.Context(), wine.PhotoIDOf(regretted)))

	s.restart(true)
	state := s.shows(func(state shopper.State) bool {
		open := func(p shopper.Photo) bool { return p.Verdict == nil && p.Rejected == "" }
		return len(state.Photos) == 2 && !slices.ContainsFunc(state.Photos, open) && slices.Contains(state.Favorites, "rioja")
	})

	for _, p := range state.Photos {
		if p.ID == wine.PhotoIDOf(text) {
			require.Contains(t, p.Rejected, "not a JPEG")
		} else {
			require.Equal(t, s.rioja, s.JPEG(p.ID))
		}

		require.NoError(t, s.RemovePhoto(t.Context(), p.ID))
	}

	s.shows(func(state shopper.State) bool { return len(state.Photos)+len(state.Favorites) == 0 })
}

// The first upload notes the favourites that the customer has. A device that is offline then does not know that note.
func TestRemovalOutlivesAFirstUploadElsewhere(t *testing.T) {
	s := newShop(t)
	alice := wine.GetUser(s.silo, "alice")
	require.NoError(t, alice.Rate(t.Context(), []wine.Rating{{Wine: "barolo", Stars: 5}, {Wine: "rueda", Stars: 5}}))
	s.restart(true)
	s.restart(false)
	require.NoError(t, s.RemoveFavorite(t.Context(), "barolo"))
	_, err := alice.Upload(t.Context(), s.rioja)
	require.NoError(t, err)
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		n, err := wine.Favorites.At(s.silo, "alice").Len(t.Context())
		require.NoError(c, err)
		require.Equal(c, 3, n)
	}, patience, 10*time.Millisecond)

	s.restart(true)
	s.shows(func(state shopper.State) bool {
		return state.Pending == 0 && slices.Equal(state.Favorites, []wine.WineID{"rioja", "rueda"})
	})
}

func TestBuyingNeedsAConnection(t *testing.T) {
	s := newShop(t)
	require.NoError(t, wine.GetCellar(s.silo, "rioja").Put(t.Context(), 5, 700))
	require.NoError(t, wine.GetUser(s.silo, "alice").Deposit(t.Context(), 1000))
	s.restart(true)
	s.restart(false)
	_, err := s.Buy(t.Context(), "rioja")
	require.ErrorIs(t, err, edge.ErrOffline)

	s.restart(true)
	order, err := s.Buy(t.Context(), "rioja")
	require.NoError(t, err)
	s.shows(func(state shopper.State) bool {
		return slices.Equal(state.Orders, []wine.Order{order}) && state.Wallet != nil && state.Wallet.Balance == 300
	})
	_, err = s.Buy(t.Context(), "rioja")
	require.ErrorIs(t, err, wine.ErrNoMoney)
}

func TestRefusedFavouriteIsTakenBack(t *testing.T) {
	s := newShop(t)
	s.restart(true)
	s.restart(false)
	require.NoError(t, s.AddFavorite(t.Context(), "rueda"))
	s.readOnly.Store(true)
	s.restart(true)
	state := s.shows(func(state shopper.State) bool { return len(state.Refusals) == 2 && len(state.Favorites) == 0 })
	require.Equal(t, []wine.WineID{"rueda"}, state.Refusals[1].Wines)
	require.Contains(t, state.Refusals[1].Reason, "the shop takes stock")

	s.DismissRefused()
	s.shows(func(state shopper.State) bool { return len(state.Refusals) == 0 })
}

func TestAFavouriteThatTheShopHasLostIsHandedBack(t *testing.T) {
	s := newShop(t)
	s.restart(true)
	require.NoError(t, s.AddFavorite(t.Context(), "rueda"))
	s.shows(func(state shopper.State) bool { return state.Pending == 0 })
	require.NoError(t, s.Close())
	s.serve()
	var err error
	s.Shopper, err = shopper.Open(t.Context(), "alice", s.config)
	require.NoError(t, err)
	require.NoError(t, s.HandBack(t.Context()))

	state := s.shows(func(state shopper.State) bool { return state.Online() && state.Complete && state.Pending == 0 })
	require.Len(t, state.Favorites, 1)
	require.Empty(t, state.Refusals)
}
