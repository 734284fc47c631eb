package commit

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// moving has two ledgers. After the first round, a transaction changes a variable in ledger 0 and the states in ledger 1.
type moving struct{ rounds int }

func (m *moving) Pause(int) bool { return true }

func (m *moving) Ask(requests ...Request) (replies []Reply) {
	m.rounds++
	for _, r := range requests {
		reply := Reply{Cut: CutAt, Since: Since{Pos: 10}}
		values := make([]Value, len(r.Reads))
		if m.rounds > 1 {
			reply.Since.Pos++
			for i := 0; i < len(values) && r.Ledger == 1; i++ {
				values[i].Version = firstOf(1)
			}
		}

		reply.Stale = Replaced(r.Reads, values)
		replies = append(replies, reply)
	}

	return replies
}

// Copies of variables are brought to the first answer of ledger 0. The reply must not say that the states are of that moment.
func TestACutOfSeveralLedgersIsAfterThePositionOfItsVariables(t *testing.T) {
	t.Parallel()

	key := StateKey{Grain: wire.NewID("k", "x"), State: 1}
	checks := []Check{{Variable: wire.NewID("v", "x"), At: 3}}
	in := func(ledger int) Reply {
		return Router{Ledgers: 1, Of: func(wire.ID) int { return ledger }}.Cut(&moving{}, []Read{{Key: key}}, checks)
	}
	require.Equal(t, Reply{Cut: CutAfter, Since: Since{Pos: 10}, Stale: []Read{{Key: key, Version: firstOf(1)}}}, in(1))
	require.Equal(t, Reply{Cut: CutAt, Since: Since{Pos: 10}}, in(0))
}
