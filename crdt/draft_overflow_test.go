package crdt_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
)

// overfills checks that a draft holds an amount fits times, and no more.
func overfills[L crdt.Lattice[L], N any](empty L, add func(L, crdt.Actor, N) L, amount N, fits int) func(*testing.T) {
	return func(t *testing.T) {
		state := empty.Clone()
		draft := empty.Clone()
		as := crdt.NewDraft().Actor
		for range fits {
			draft.Join(add(state, as, amount))
			require.NoError(t, crdt.CheckDraft(draft, empty))
		}

		for range 2 {
			draft.Join(add(state, as, amount))
			require.ErrorIs(t, crdt.CheckDraft(draft, empty), crdt.ErrOverflow)
		}

		require.ErrorIs(t, crdt.CheckDraft(crdt.NewPair(empty, draft), crdt.NewPair(empty, empty)), crdt.ErrOverflow)
		require.ErrorIs(t, crdt.CheckDraft(crdt.NewLexPair(draft, empty), crdt.NewLexPair(empty, empty)), crdt.ErrOverflow)
		_, err := crdt.Effect(draft, &crdt.Minter{Actor: 1}, empty.Clone())
		require.ErrorIs(t, err, crdt.ErrOverflow)

		m := &crdt.Minter{Actor: 1}
		writerState := crdt.NewLexPair(empty.Clone(), empty.Clone())
		_, err = crdt.Effect(crdt.NewLexPair(draft, empty), m, writerState)
		require.ErrorIs(t, err, crdt.ErrOverflow)
		require.True(t, writerState.IsEmpty())

		m.Replay()
		_, err = crdt.Effect(crdt.NewLexPair(draft, empty), m, writerState)
		require.NoError(t, err, "format 5 took every name in a first part for observed")
		_, err = crdt.Effect(draft, m, empty.Clone())
		require.ErrorAs(t, err, new(*crdt.ForeignChange), "as in format 5")
	}
}

func TestADraftWhoseAmountsOverflowIsRefused(t *testing.T) {
	const third = math.MaxUint64 / 3 // three fill a row to its end
	t.Run("up", overfills(new(crdt.Counter), (*crdt.Counter).Add, third, 3))
	t.Run("down", overfills(new(crdt.Counter), (*crdt.Counter).Add, math.MinInt64, 1))
	t.Run("grows", overfills(new(crdt.GCounter), (*crdt.GCounter).Add, third, 3))
	t.Run("lex up", overfills(new(crdt.LexCounter), (*crdt.LexCounter).Add, math.MaxInt64, 1))
	t.Run("lex down", overfills(new(crdt.LexCounter), (*crdt.LexCounter).Add, math.MinInt64/2, 2))
	t.Run("reset up", overfills(new(crdt.ResetCounter), (*crdt.ResetCounter).Add, third, 3))
	t.Run("reset down", overfills(new(crdt.ResetCounter), (*crdt.ResetCounter).Add, -third, 3))
	t.Run("bounded", overfills(new(crdt.BoundedCounter), (*crdt.BoundedCounter).Inc, third, 3))
}

func TestADecrementAfterAnOverflowNamesIt(t *testing.T) {
	c := new(crdt.BoundedCounter)
	as := crdt.NewDraft().Actor
	c.Inc(as, 1)
	c.Inc(as, math.MaxUint64)
	_, err := c.Dec(as, 10)
	require.ErrorIs(t, err, crdt.ErrOverflow)
}

func TestAnEffectThatFailsHasClippedNothing(t *testing.T) {
	of := func(a crdt.Actor) *crdt.GCounter { return new(crdt.GCounter).Add(a, math.MaxUint64) }
	m := &crdt.Minter{Actor: 1}
	writerState := crdt.NewPair(of(1), new(crdt.GCounter))
	_, err := crdt.Effect(crdt.NewPair(of(crdt.NewDraft().Actor), of(2)), m, writerState)
	require.ErrorAs(t, err, new(*crdt.ForeignChange))
	require.False(t, m.Clipped())
}
