package core

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/txn"
)

// Bob reads what AuthorizeRead lets him, and Alice everything. Config.Authorize is not asked about reads.
func TestWhoMayReadWhat(t *testing.T) {
	t.Parallel()

	ctx := within(t, 60*time.Second)
	network := silo.NewNetwork()
	s, err := silo.Start(ctx, silo.Config{
		Grains: wine.Grains(nil), Network: network, Advertise: "silo:1", Logger: slog.New(slog.DiscardHandler),
		Authorize: func(_ context.Context, c grains.Call) error {
			if c.Principal == "bob" {
				return errors.New("bob changes nothing")
			}
			return nil
		},
		AuthorizeRead: func(_ context.Context, r grains.Reading) error {
			if r.Principal == "alice" || r.Variable.Key() == "bob" || r.View == "together" {
				return nil
			}
			return errors.New("bob reads his own alone")
		},
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Stop(context.WithoutCancel(ctx))) }()

	as := func(name string) *cluster.Client {
		network.Messages.Certify(name, name)
		c, err := cluster.Connect(ctx, cluster.Config{
			Silos:   "silo:1",
			Listen:  name,
			Grains:  wine.Shared(),
			Network: network.Messages,
			Logger:  slog.New(slog.DiscardHandler),
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })

		return c
	}

	reads := func(c *cluster.Client) map[string]error {
		all := map[string]error{}
		_, all["his own"] = wine.Favorites.At(c, "bob").Len(ctx)
		_, all["her own"] = wine.Favorites.At(c, "alice").All(ctx)
		_, all["how many"] = wine.Favorites.At(c, "alice").Len(ctx)
		_, all["whether"] = wine.Favorites.At(c, "alice").Contains(ctx, "rioja")

		for _, err := range wine.Favorites.Keys(ctx, c) {
			all["who"] = err
		}

		_, all["a view"] = dataflow.On(c, wine.Likes).All(ctx)
		_, all["a view again"] = dataflow.On(c, wine.Likes).All(ctx)
		_, all["another view"] = dataflow.On(c, wine.Together).All(ctx)
		all["in a block"] = txn.Atomic(ctx, c, func(ctx context.Context) error {
			_, err := wine.Favorites.At(c, "alice").All(ctx)
			return err
		})

		all["by what a removal observes"] = txn.Atomic(ctx, c, func(ctx context.Context) error {
			return wine.Favorites.At(c, "alice").Remove(ctx, "rioja")
		})

		return all
	}

	require.NoError(t, wine.Favorites.At(s, "alice").Add(ctx, "rioja"))
	bob := reads(as("bob"))
	for _, may := range []string{"his own", "another view"} {
		require.NoError(t, bob[may], may)
		delete(bob, may)
	}

	require.Len(t, bob, 8)
	for what, err := range bob {
		require.ErrorIs(t, err, grains.ErrDenied, what)
	}

	require.ErrorContains(t, bob["her own"], "bob reading favorites/alice: bob reads his own alone")
	require.ErrorContains(t, bob["who"], "bob listing the keys of favorites")
	require.ErrorContains(t, bob["a view"], "bob following likes")

	for what, err := range reads(as("alice")) {
		require.NoError(t, err, what)
	}
}
