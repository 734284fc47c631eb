package simulatedtime

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

func requireTexts(t *testing.T, m Memo, want string) {
	t.Helper()
	got, err := m.Texts(t.Context())
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func requireNoMemo(t *testing.T, c *graintest.Cluster) {
	t.Helper()

	data, err := c.Operator().Data(t.Context())
	require.NoError(t, err)
	page, err := data.Keys(t.Context(), cluster.KeyQuery{Kind: "Memo"})
	require.NoError(t, err)
	require.Empty(t, page.Keys)
}

func TestAStateExpiresAfterItsLastWrite(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]graintest.Config{"one ledger": three, "ledgers and a provider": {Silos: 3, Ledgers: 2, States: &state.Memory{}}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, config, func(t *testing.T, c *graintest.Cluster) {
				ctx := t.Context()
				undone := errors.New("undone")

				each := func(f func(Memo)) {
					for i := range 9 {
						f(GetMemo(c, fmt.Sprint(i)))
					}
				}

				after := func(d time.Duration, want string) {
					c.Advance(d)
					each(func(m Memo) { requireTexts(t, m, want) })
				}

				each(func(m Memo) { require.NoError(t, errors.Join(m.Update(ctx, "a"), m.Save(ctx, "b"))) })
				after(50*time.Minute, "a/b")
				each(func(m Memo) { require.NoError(t, errors.Join(m.Update(ctx, "c"), m.Leave(ctx, "d"))) })
				after(time.Minute, "c/d")
				c.Kill(0)
				c.Restart(0)
				after(55*time.Minute, "c/d")
				each(func(m Memo) {
					require.ErrorIs(t, txn.Atomic(ctx, c, func(ctx context.Context) error { return errors.Join(m.Update(ctx, "e"), undone) }), undone)
				})
				after(5*time.Minute, "/d")
				after(22*time.Hour+55*time.Minute, "/d")
				after(5*time.Minute, "/")
				requireNoMemo(t, c)
				require.Empty(t, inspect(t, c).Problems)
			})
		})
	}
}

func TestOnlyItsGrainChangesAnExpiry(t *testing.T) {
	simulate(t, graintest.Config{}, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		m := GetMemo(c, "a")
		require.NoError(t, errors.Join(m.Update(ctx, "a"), m.Save(ctx, "b")))
		set, err := grains.Reminders(ctx, m)
		require.NoError(t, err)
		require.Len(t, set, 2)

		for _, r := range set {
			tick := new(wire.GrainKind).Method(r.Method).(*wire.Method[wire.Tick, struct{}])
			_, err = wire.Call(ctx, wire.NewRef(c, "diary.Memo", "a"), tick, wire.Tick{})
			require.ErrorIs(t, err, grains.ErrDenied)

			_, err = wire.Call(ctx, wire.NewRef(c.Silo(0), "diary.Memo", "a"), tick, wire.Tick{})
			require.ErrorContains(t, err, "does not expire yet", "the tick of an earlier value")
			require.ErrorIs(t, grains.ClearReminder(ctx, m, r), grains.ErrDenied)
			require.NoError(t, grains.ClearReminder(ctx, m, grains.Reminder{Method: 1, ID: r.ID}))
		}

		requireTexts(t, m, "a/b")
		left, err := grains.Reminders(ctx, m)
		require.NoError(t, err)
		require.Len(t, left, 2)

		require.NoError(t, m.Delete(ctx))
		left, err = grains.Reminders(ctx, m)
		require.NoError(t, err)
		require.Empty(t, left)

		requireNoMemo(t, c)
	})
}

// unclearing is a provider whose clears can fail.
type unclearing struct {
	state.Memory
	fails atomic.Bool
}

func (p *unclearing) Save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (string, error) {
	if r.Value == nil && p.fails.Load() {
		return "", errors.New("the storage is down")
	}
	return p.Memory.Save(ctx, by, f, r)
}

func TestAnExpiryThatFailsIsRepeatedAndTakesNoNewValue(t *testing.T) {
	p := &unclearing{}
	simulate(t, graintest.Config{States: p}, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		old := GetMemo(c, "old")
		renewed := GetMemo(c, "renewed")
		require.NoError(t, errors.Join(old.Save(ctx, "a"), renewed.Save(ctx, "a")))
		p.fails.Store(true)
		c.Advance(24*time.Hour + time.Minute)
		require.NoError(t, renewed.Save(ctx, "b"))

		p.fails.Store(false)
		c.Advance(time.Hour)
		requireTexts(t, old, "/")
		requireTexts(t, renewed, "/b")
	})
}

func TestAValueIsKeptUntilItsNextWrite(t *testing.T) {
	simulate(t, graintest.Config{States: &state.Memory{}}, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		m := GetMemo(c.Silo(0), "a")
		require.NoError(t, m.Save(ctx, "a"))
		set, err := grains.Reminders(ctx, m)
		require.NoError(t, err)
		require.NoError(t, grains.ClearReminder(ctx, m, set[0]))

		c.Advance(2 * Day)
		requireTexts(t, m, "/a")
		require.NoError(t, m.Save(ctx, "b"))
		c.Advance(2 * Day)
		requireTexts(t, m, "/")
	})
}
