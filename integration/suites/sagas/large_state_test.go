package sagas

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// A grain on the silo that leads the ledger commits without a message, so its state can exceed one.
func TestAStateThatExceedsAMessageStaysReadableWhenItsGrainMoves(t *testing.T) {
	var large strings.Builder
	for i := 0; large.Len() < 200<<10; i++ {
		fmt.Fprint(&large, i, " ")
	}

	withConfig(t, graintest.Config{Silos: 3, MaxMessage: 32 << 10}, nil, func(t *testing.T, b *bench) {
		diaryAtItsSilo := func(key string) Diary { return GetDiary(b.Silo(b.holder("sagas.Diary", key)), key) }

		var stored []string
		for i := range 60 {
			key := fmt.Sprint(i)
			if err := diaryAtItsSilo(key).Note(t.Context(), large.String()); err != nil {
				require.ErrorIs(t, err, grains.ErrTooLarge)
				continue
			}
			stored = append(stored, key)
		}

		require.NoError(t, b.Stop(t.Context(), b.holder("sagas.Diary", stored[0])))
		b.Settle()

		holders := map[int]bool{}
		for _, key := range stored {
			notes, err := diaryAtItsSilo(key).Notes(t.Context())
			require.NoError(t, err)
			require.Equal(t, []string{large.String()}, notes)
			holders[b.holder("sagas.Diary", key)] = true
		}
		require.Len(t, holders, 2, "one of them does not lead the ledger")
	})
}
