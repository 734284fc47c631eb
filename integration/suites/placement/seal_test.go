package placement

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

// A transaction keeps its slot from moving, and then needs another grain of that slot. This is the shortest cycle of slots that wait
// for each other.
func TestAMoveDoesNotStallATransactionWithinOneSlot(t *testing.T) {
	t.Parallel()

	onCluster(t, graintest.Config{Silos: 4}, func(t *testing.T, f *fixture) {
		payer := f.hot[0]
		payee := payer + 1
		for f.View().Slot(idOf(payee)) != f.View().Slot(idOf(payer)) {
			payee++
		}

		owner, _ := f.View().Owner(idOf(payer))
		holder := 0
		for f.Silo(holder).Addr() != owner.Addr {
			holder++
		}

		f.isHeavy.Store(true)
		began := time.Now()

		var stopping sync.WaitGroup
		stopping.Go(func() { assert.NoError(t, f.Stop(t.Context(), holder)) })
		for time.Since(began) < time.Second {
			require.NoError(t, f.transfer(t.Context(), payer, []shop.AccountID{payee}), fmt.Sprint("after ", time.Since(began)))
		}
		stopping.Wait()

		require.Less(t, time.Since(began), 10*time.Second)
	})
}
