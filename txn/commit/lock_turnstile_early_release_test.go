package commit

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// hot is a grain at which a younger transaction always waits.
type hot struct {
	Turnstile
	seq uint64
}

func aged(seq uint64) Holder {
	return Holder{Attempt: attempt(1, seq, 1), Timestamp: Timestamp{Time: int64(seq), Client: 1, Seq: seq}}
}

func newHot() *hot {
	h := &hot{seq: 1}
	h.Arrive(1, aged(1), 0)
	return h
}

// call runs the call of the next transaction, and returns the advice.
func (h *hot) call() bool {
	h.Lock(CallID(h.seq), aged(h.seq))
	h.Arrive(CallID(h.seq+1), aged(h.seq+1), 0)
	h.Leave(CallID(h.seq))
	return h.Returned(aged(h.seq).Attempt)
}

func (h *hot) end() {
	h.Release(aged(h.seq).Attempt)
	h.seq++
}

// untilAdvised counts the transactions that keep their locks.
func (h *hot) untilAdvised() (n int) {
	for ; !h.call(); n++ {
		h.end()
	}
	return n
}

func TestPassingIsAdvisedAfterAStreak(t *testing.T) {
	t.Parallel()

	h := newHot()
	require.EqualValues(t, tuning.Get().PassStreak, h.untilAdvised())

	for range 3 { // one failure takes others with it
		h.Failed(aged(h.seq).Attempt)
	}

	h.end()
	require.EqualValues(t, 2*tuning.Get().PassStreak, h.untilAdvised())
	require.False(t, h.Returned(aged(h.seq).Attempt), "a second call")

	h.end()
	require.EqualValues(t, 4*tuning.Get().PassStreak, h.untilAdvised())

	for range tuning.Get().WorthStreak {
		h.end()
		require.True(t, h.call())
	}

	h.Failed(aged(h.seq).Attempt)
	h.end()
	require.EqualValues(t, 2*tuning.Get().PassStreak, h.untilAdvised(), "it has paid off")
}

func TestPassingIsNotAdvisedWhereNobodyWaits(t *testing.T) {
	t.Parallel()
	var ts Turnstile
	for seq := uint64(1); seq < 10*uint64(tuning.Get().PassStreak); seq++ {
		ts.Arrive(CallID(seq), aged(seq), 0)
		ts.Lock(CallID(seq), aged(seq))
		ts.Leave(CallID(seq))
		require.False(t, ts.Returned(aged(seq).Attempt))
		ts.Release(aged(seq).Attempt)
	}
}

func TestALockThatIsPassedOnIsGoneForGood(t *testing.T) {
	t.Parallel()

	h := newHot()
	first := aged(1)
	h.Lock(1, first)
	passed, _ := h.Pass(first.Attempt)
	require.False(t, passed, "its call still runs")

	h.call()
	passed, out := h.Pass(first.Attempt)
	require.True(t, passed)
	require.Equal(t, []Signal{{Kind: Grant, Call: 2}}, out)

	h.Leave(2)
	h.Arrive(3, first, 0)
	granted, out := h.Lock(3, first)
	require.False(t, granted)
	require.Equal(t, []Signal{{Kind: Refuse, Call: 3}}, out)

	h.Release(first.Attempt)
	require.False(t, h.Passed(first.Attempt))
}
