package view

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Slots with background work serve until they are reported, and do not keep the others from moving.
func TestSlotsWindDownBeforeTheyAreSealed(t *testing.T) {
	t.Parallel()
	a := newKeeping(t, 100)
	a.k.cfg.WindsDown = true
	a.serve()
	a.join(1, 1)

	effects := a.step(a.Current())
	require.Len(t, effects, 1)
	busy := effects[0].(WindDown).Rows
	require.Len(t, busy, 100)
	require.Empty(t, a.step(Heard{}), "the keeper waits for the host's first answer")

	row := busy[0]
	grant := Grant{Kind: a.Table().Kinds(row.Pool)[0], Slot: row.Slot, Token: row.Token}
	require.NoError(t, a.k.Standing().Begin(a.now, grant))
	require.ErrorIs(t, a.k.Standing().BeginBackground(grant), ErrNotServed)

	effects = a.step(WoundDown{})
	require.Len(t, effects, 1)
	idle := effects[0].(WindDown).Rows
	require.Len(t, idle, 100)
	require.NotContains(t, idle, row)
	require.Equal(t, []Effect{Seal{idle}}, a.step(WoundDown{idle}))
	require.NoError(t, a.k.Standing().Begin(a.now, grant))

	require.Equal(t, []Effect{Seal{busy}}, a.step(WoundDown{busy}))
	require.ErrorIs(t, a.k.Standing().Begin(a.now, grant), ErrNotServed)
	require.ErrorIs(t, a.k.Standing().BeginBackground(grant), ErrNotServed)
	require.Empty(t, a.step(WoundDown{busy}), "a slot is sealed once")
}

// Triggers and iterators that were held back resume only under a new token. So the slot must be released, although it stays here.
func TestASlotKeepsWindingDownWhenItsPoolIsSplit(t *testing.T) {
	t.Parallel()
	self := member(0, 1, "k", "l")
	keeper, err := NewKeeper(KeeperConfig{Member: self, MaxSealed: Slots, WindsDown: true})
	require.NoError(t, err)
	a := &keeping{newLog(t), keeper, self.Run, time.Second}
	a.serve()

	target := a.join(1, 1, "k", "l")
	busy := a.step(a.Current())[0].(WindDown).Rows
	a.step(WoundDown{})
	a.step(a.put(Remove{Run: target}))

	splitting, err := NewJoin(member(2, 1, "k"))
	require.NoError(t, err)
	effects := a.step(a.put(splitting))
	require.Len(t, effects, 1)
	parts := effects[0].(WindDown).Rows
	require.Len(t, parts, 2*len(busy))
	require.Equal(t, a.run, parts[0].Target)

	require.Empty(t, a.step(WoundDown{busy}), "their pool is gone")
	require.Equal(t, []Effect{Seal{parts}}, a.step(WoundDown{parts}))
}
