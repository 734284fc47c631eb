package crdt

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// findings returns what Effect records in Naming.Found about a draft.
func findings[L Lattice[L]](t *testing.T, draft, writerState L) Findings {
	m := &Minter{Actor: FirstOpening + 1}
	n := &Naming{}
	done := m.Name(n)
	_, err := Effect(draft, m, writerState)
	done()
	require.NoError(t, err)

	return n.Found
}

func TestWhichChangesRequireTheSilos(t *testing.T) {
	t.Parallel()
	as := NewDraft().Actor
	rich := NewBoundedCounter()
	rich.Inc(1, 5)
	taken, err := BoundedCounterOp{Dec: 1}.Effect(as, rich.Clone())
	require.NoError(t, err)
	given, err := BoundedCounterOp{Give: 1, To: 7}.Effect(as, rich.Clone())
	require.NoError(t, err)
	require.NotEmpty(t, findings(t, taken, NewBoundedCounter()).Online)
	require.NotEmpty(t, findings(t, given, NewBoundedCounter()).Online)
	require.Equal(t, Findings{Rows: true}, findings(t, NewBoundedCounter().Inc(as, 1), NewBoundedCounter()))

	counted := NewResetCounter()
	counted.Add(1, 2)
	reset := findings(t, counted.Clone().Reset(), NewResetCounter())
	require.True(t, reset.Online != "" && !reset.Observed)
	counted.Add(FirstOpening, 2)
	require.True(t, findings(t, counted.Reset(), NewResetCounter()).Observed)

	pair := func() *LexPair[*GFlag, *Set[int]] { return NewLexPair(NewGFlag(), NewSet[int]()) }
	require.NotEmpty(t, findings(t, pair().ChangeSecond(func(s *Set[int]) *Set[int] { return s.Add(NewDraft(), 1) }), pair()).Online)
}

func TestObservedDotsAreTranslatedAndOwnOnesWithdrawn(t *testing.T) {
	t.Parallel()

	shown := NewSet[string]()
	shown.Add(&Minter{Actor: FirstOpening}, "a", "b")
	shown.Add(&Minter{Actor: 1 << 63}, "c")
	draft := shown.Remove("b", "c")
	draft.Join(shown.Add(NewDraft(), "d"))

	for withdraw, live := range map[bool]int{false: 1, true: 0} {
		m := &Minter{Actor: 1, Next: 50}
		n := &Naming{Withdraw: withdraw, Became: func(r Run, each func(Run)) error {
			each(Run{1, r.From + 40, r.To + 40})
			return nil
		}}

		done := m.Name(n)
		delta, err := Effect(draft, m, NewSet[string]())
		done()
		require.NoError(t, err)
		require.Equal(t, []Run{{1, 42, 42}, {1, 51, 51}, {1 << 63, 1, 1}}, delta.ctx.runs)
		require.Equal(t, live, delta.Len())
		require.Equal(t, Findings{First: 50, Last: 51, Observed: true}, n.Found)
	}
}
