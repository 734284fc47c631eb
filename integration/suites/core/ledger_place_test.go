package core

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

func ledgerLeader(t *testing.T, c *graintest.Cluster) string {
	r, err := c.Inspect(t.Context(), cluster.Inspection{})
	require.NoError(t, err)
	return r.LedgerLeader
}

// awaitTogether waits until each slot of the accounts is on the silo that leads its ledger, and returns the silo of the first.
func awaitTogether(t *testing.T, c *graintest.Cluster) int {
	t.Helper()

	c.Settle()
	ctx := t.Context()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		r, err := c.Inspect(ctx, cluster.Inspection{})
		require.NoError(t, err)
		table := c.View()
		for slot := range view.Slots {
			leader := r.LedgerLeader
			if n := table.Ledgers().OfSlot(slot); n > 0 {
				leader = r.Ledgers[n-1].Leader
			}

			m, _ := table.OwnerOfSlot("shop.Account", slot)
			require.Equal(t, leader, m.Addr, "slot %d", slot)
		}
	}, 20*time.Second, 250*time.Millisecond)

	m, _ := c.View().OwnerOfSlot("shop.Account", 0)
	return siloAt(t, m.Addr)
}

func siloAt(t *testing.T, addr string) (silo int) {
	_, err := fmt.Sscanf(addr, "silo-%d:", &silo)
	require.NoError(t, err)
	return silo
}

// A kind takes the directive in a rolling upgrade. Its grains and the lead then stay together, while money moves.
func TestGrainsStayWhereTheirLedgerLeads(t *testing.T) {
	t.Parallel()
	for _, ledgers := range []int{0, 4} {
		t.Run(fmt.Sprint(ledgers, " ledgers"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: shop.Grains(), Ledgers: ledgers, FixedPlacement: true})
				for id := range shop.AccountID(busyAccounts) {
					require.NoError(t, shop.GetAccount(c, id).Credit(ctx, busyFunds))
				}

				over := make(chan struct{})
				var paying sync.WaitGroup
				for id := range shop.AccountID(busyAccounts) {
					paying.Go(func() {
						for {
							_, _ = shop.GetAccount(c, id).Transfer(ctx, 1, []shop.AccountID{(id + 1) % busyAccounts}) // the sum tells
							select {
							case <-over:
								return
							case <-time.After(untilRush()):
							}
						}
					})
				}

				stop := sync.OnceFunc(func() {
					close(over)
					paying.Wait()
				})
				defer stop()

				for i := range 3 {
					require.False(t, c.View().WithLedger("shop.Account"))
					c.Upgrade(i, shop.WithLedger())
				}

				drained := awaitTogether(t, c)
				require.NoError(t, c.Stop(ctx, drained))
				awaitTogether(t, c)
				c.Restart(drained)
				killed := awaitTogether(t, c)
				c.Kill(killed)
				awaitTogether(t, c)
				c.Restart(killed)
				awaitTogether(t, c)
				c.Upgrade(killed, shop.Grains())
				c.Settle()
				require.False(t, c.View().WithLedger("shop.Account"), "a rollback spreads them")

				stop()
				require.EqualValues(t, busyAccounts*busyFunds, sumOfAccounts(t, c))
			})
		})
	}
}
