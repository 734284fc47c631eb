package host

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestAnsweredIDs(t *testing.T) {
	t.Parallel()
	for range 4 {
		var a acknowledgedIDs
		known := map[uint64]bool{}
		upTo := uint64(0)
		for i := range uint64(4 * rememberedIDs) {
			seq := i + 1
			if i%1000 == 0 { // shuffled a little
				seq = i + 1 + rand.Uint64N(1000)
			}

			if rand.IntN(rememberedIDs/2) == 0 {
				continue // never answered
			}

			a.add(seq)
			known[seq] = true
			upTo = max(upTo, seq-min(seq, rememberedIDs))
			for known[upTo+1] {
				upTo++
			}

			if a.upTo.Load() != upTo {
				require.Equal(t, upTo, a.upTo.Load(), "after %d", seq)
			}
		}
	}
}

// As transactions continue, the ledger forgets the outcomes that their callers know. A client that ends leaves nothing behind,
// unless a caller still holds an id to ask about.
func TestOutcomesAreForgottenOnceKnown(t *testing.T) {
	t.Parallel()
	for _, doubt := range []bool{false, true} {
		c, d := coordinator(t, faults{})
		ctx := bounded(t, 20*time.Second)
		var ran int
		newTxn := func(i int) wire.Closure { return writeAt(fmt.Sprint(i), &ran, fmt.Sprint(i)) }
		for i := range 300 {
			id := c.NextCall(ctx)
			require.NoError(t, c.Atomic(ctx, newTxn(i), &turn{id: id, answered: c.Answered(id.Client)}))
			if doubt && i == 250 {
				continue
			}

			c.Answer(id)
		}

		left := d.ledger.Remembered()
		require.NoError(t, c.End(ctx))
		if doubt {
			require.Greater(t, left, 50*100)
			require.Equal(t, left, d.ledger.Remembered())
			continue
		}

		require.Less(t, left, 1000)
		require.Zero(t, d.ledger.Remembered())
		_, err := c.propose(ctx, commit.Register{})
		require.NoError(t, err)
	}
}
