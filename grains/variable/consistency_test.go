package variable_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAuthorizeSeesWritesWithDemands(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		deny := func(_ context.Context, call grains.Call) error { return fmt.Errorf("no writes to %v", call.Variable) }
		c := graintest.StartWith(t, graintest.Config{Grains: allKinds(), Authorize: deny})
		ctx := t.Context()
		n := hits.On(c)
		for _, err := range []error{
			n.Add(variable.WithLevel(ctx, variable.All), 1),
			n.Add(variable.WithSession(ctx, new(variable.Session)), 1),
			n.AddOnce(ctx, new(variable.Once), 1),
		} {
			require.ErrorContains(t, err, "no writes to test.hits")
		}

		value, err := hits.On(c.Silo(0)).Value(ctx)
		require.NoError(t, err)
		require.Zero(t, value)
	})
}

func TestDemandsInAPartition(t *testing.T) {
	t.Parallel()
	onSilos(t, 3, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		session := variable.WithSession(ctx, new(variable.Session))
		majority := variable.WithLevel(ctx, variable.Majority)
		require.NoError(t, stock.On(c.Silo(1)).Add(variable.WithLevel(ctx, variable.All), 5))
		time.Sleep(time.Second) // The first silo may have been the only replica, and levels need it until the others have its writes.
		c.Partition(0)
		require.NoError(t, hits.On(c.Silo(1)).Add(majority, 1))
		require.NoError(t, hits.On(c.Silo(2)).Add(session, 1))
		require.NoError(t, stock.On(c.Silo(2)).Take(ctx, 4))

		alone := hits.On(c.Silo(0))
		began := time.Now()
		_, err := alone.Value(session)
		require.ErrorIs(t, err, variable.ErrBehind)
		require.ErrorIs(t, alone.Add(majority, 100), grains.ErrNotExecuted)
		require.ErrorAs(t, stock.On(c.Silo(0)).Take(ctx, 1), new(*crdt.NoRights))
		require.Less(t, time.Since(began), 10*time.Second)
	})
}

func TestABadTokenIsRefused(t *testing.T) {
	t.Parallel()

	var crowded []byte
	for silo := range uint64(1000) {
		var s wire.Session
		s.Saw(wire.NewID("k", ""), nil, wire.Stamp{Silo: silo})
		crowded = s.Append(crowded)
	}

	for _, token := range []string{"?", "abcd", base64.RawURLEncoding.EncodeToString(crowded)} {
		_, err := variable.ResumeSession(token)
		require.ErrorContains(t, err, "not a session token")
	}
}
