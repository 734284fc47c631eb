package device

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	vars "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The silo postpones all changes of one family, and answers one push per tick. Trying them all takes longer than the delay
// between two attempts.
func TestChangesThatWaitHoldUpNoOthers(t *testing.T) {
	t.Parallel()

	const waiting = 3 * retryTicks * MaxChanges
	kinds := map[string]wire.Kind{}
	for _, name := range []string{"new", "old"} {
		kinds[name] = vars.CounterKindBy(vars.By[string](vars.Counter(name)))
	}

	m := New(Config{Kinds: kinds, Now: func() int64 { return 1 }, Random: rand.Uint64, Keep: time.Hour, MaxPending: 64 << 20})
	m.Start()
	require.NoError(t, m.Connect(Welcome{Cluster: "c", Now: 1, MaxMessage: 1 << 20}))
	add := func(kind string, key int) {
		must(m.Make(wire.NewID(kind, fmt.Sprint(key)), crdt.CounterOp{N: 1}.Append(nil)))
		m.Stored(1)
	}

	postponed := "new"
	tick := func() {
		m.Tick()
		for _, s := range m.Take().Sends {
			var answer commit.Handed
			for _, c := range s.Message.HandIn.Changes {
				a := commit.Answered{Sequence: c.Sequence(), Receipt: commit.Receipt{Count: c.Number, Sum: c.Sum}}
				if c.Variable.Kind() == postponed {
					a = commit.Answered{Sequence: c.Sequence(), Stop: commit.CauseLater, Reason: "not yet"}
				}
				answer.Sequences = append(answer.Sequences, a)
			}

			require.NoError(t, m.Receive(Silo, Message{Handed: &answer}))
		}
	}

	for key := range waiting {
		add("new", key)
	}

	for range 2 * waiting / MaxChanges {
		tick()
	}

	for range 20 {
		add("old", 0)
		tick()
		tick()
		require.Equal(t, waiting, m.Count())
		require.LessOrEqual(t, len(m.queue.entries), 1, "what was applied has left memory")
	}

	require.Equal(t, "variable new/0: not yet", m.Why())

	postponed = ""
	for range 2 * waiting / MaxChanges {
		tick()
	}

	require.Zero(t, m.Count())
	require.Empty(t, m.Why())
	require.Empty(t, m.queue.parked)
	require.Empty(t, m.vars.byID)
}
