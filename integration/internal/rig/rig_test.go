package rig

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

func TestMain(m *testing.M) {
	child.Roles{"bank": serveBank}.Play()
	m.Run()
}

// serveBank deposits each amount that it is asked for, and answers with the balance.
func serveBank(ctx context.Context, p *child.Parent) error {
	return Serve(ctx, p, silo.Config{Grains: bank.Grains(), Logger: p.Logger(slog.LevelError)}, func(ctx context.Context, s *silo.Silo) error {
		p.Tell(s.Addr())
		return child.Answer(ctx, p, func(ctx context.Context, amount int64) (int64, error) {
			if amount == 0 {
				return 0, errors.New("nothing to deposit")
			}
			balance, err := bank.GetAccount(s, "ada").Deposit(ctx, amount)
			return balance, err
		})
	})
}

func TestSilosInMemoryKeepTheirDataWhenKilled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c, err := Start(ctx, 3, silo.Config{Grains: bank.Grains()})
		require.NoError(t, err)
		_, err = bank.GetAccount(c.Silos[1], "ada").Deposit(ctx, 5)
		require.NoError(t, err)
		c.Kill()
		require.Equal(t, make([]*silo.Silo, 3), c.Silos)

		require.NoError(t, c.Start(ctx))
		client, err := c.Connect(ctx, cluster.Config{Grains: bank.Shared()})
		require.NoError(t, err)
		balance, err := bank.GetAccount(client, "ada").Balance(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 5, balance)
		require.NoError(t, errors.Join(client.Close(), c.Close()))
	})
}

func TestAProcessKeepsItsDataAndReportsItsErrors(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	p, err := Spawn(ctx, 1, t.TempDir(), Role("bank"))
	require.NoError(t, err)
	defer p.Discard()
	require.Equal(t, p.Addr(0), p.Silos[0].Ready)
	var balance int64
	require.NoError(t, p.Silos[0].AskJSON(ctx, 5, &balance, child.StartWithin))
	require.ErrorContains(t, p.Silos[0].AskJSON(ctx, 0, &balance, child.StartWithin), "nothing to deposit")

	require.NoError(t, p.Restart(ctx, 0))
	require.NoError(t, p.Silos[0].AskJSON(ctx, 2, &balance, child.StartWithin))
	require.EqualValues(t, 7, balance)
	require.NoError(t, p.Close())
	require.NoDirExists(t, p.Dir)
}

func TestAFailedSpawnLeavesNothing(t *testing.T) {
	t.Parallel()

	parent := t.TempDir()
	_, err := Spawn(t.Context(), 2, parent, Role("bakery"))
	require.ErrorContains(t, err, `no role "bakery"`)

	left, err := os.ReadDir(parent)
	require.NoError(t, err)
	require.Empty(t, left)
}
