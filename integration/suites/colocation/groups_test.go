package colocation

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

const grouped = "tenants.Wallet tenants.Stock tenants.Shop"

// The text of a struct key has these with escapes.
func tenantsOf(n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprintf(`Smith, Jones \ %d`, i))
	}
	return all
}

// positions returns how far each of several ledgers is.
func (r *rig) positions() (all []uint64) {
	for _, l := range must(r.operator.Inspect(r.ctx, cluster.Inspection{})).Ledgers {
		all = append(all, l.Applied)
	}
	return all
}

func TestAGroupSharesASiloAndALedger(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var mu sync.Mutex
		ran := map[int]bool{} // the silos that have run a call
		r := start(t, 4, func(i int, c *silo.Config) {
			c.Ledgers = 6
			c.Incoming = []grains.Interceptor{func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error {
				mu.Lock()
				ran[i] = true
				mu.Unlock()
				return next(ctx)
			}}
		})

		const purchases = 20
		silos, ledgers := map[int]bool{}, map[int]bool{}
		for _, tenant := range tenantsOf(12) {
			clear(ran)
			before := r.positions()

			for i := range purchases {
				require.NoError(t, GetWallet(r, User{tenant, fmt.Sprint("user", i)}).Buy(r.ctx, int64(i)))
			}

			require.Len(t, ran, 1, "no call inside a group is remote")
			at := slices.Collect(maps.Keys(ran))[0]
			holder, _ := r.Membership().Owner(GetStock(r, Item{7, tenant}).GrainID())
			require.Equal(t, address(at), holder.Addr, "a client calls that silo directly")

			var busy []int
			for ledger, after := range r.positions() {
				if entries := after - before[ledger]; entries > purchases/4 {
					require.InDelta(t, purchases, entries, 3, "a block is one entry")
					busy = append(busy, ledger)
				}
			}

			require.Len(t, busy, 1)
			silos[at], ledgers[busy[0]] = true, true
			require.EqualValues(t, purchases, must(GetShop(r, tenant).Earn(r.ctx, 0)))
		}

		require.Greater(t, len(silos), 2)
		require.Greater(t, len(ledgers), 3)
	})
}

func TestASiloWithoutTheKindsFindsTheLedgerOfAGroup(t *testing.T) {
	simulated(t, func(t *testing.T) {
		r := start(t, 3, func(i int, c *silo.Config) {
			c.Ledgers = 6
			if i == 0 {
				c.Grains = only(false, grouped)
			}
		})

		for _, tenant := range tenantsOf(12) {
			for range 2 {
				require.NoError(t, txn.Atomic(r.ctx, r.silos[0], func(ctx context.Context) error {
					return GetWallet(r.silos[0], User{tenant, "ada"}).Buy(ctx, 1)
				}))
			}

			require.EqualValues(t, 2, must(GetShop(r, tenant).Earn(r.ctx, 0)))
		}
	})
}

func TestGroupsAreRestoredIntoOtherLedgers(t *testing.T) {
	simulated(t, func(t *testing.T) {
		r := start(t, 1, func(_ int, c *silo.Config) { c.Ledgers = 2 })
		for _, tenant := range tenantsOf(12) {
			require.NoError(t, GetWallet(r, User{tenant, "ada"}).Buy(r.ctx, 1))
		}

		next := r.restored(5, only(false, "tenants.Stock")) // the silo that divides the ledger lacks a kind
		require.NoError(t, next.restart(0, func(c *silo.Config) { c.Grains = Grains() }))

		for _, tenant := range tenantsOf(12) {
			require.NoError(t, GetWallet(next.silos[0], User{tenant, "ada"}).Buy(r.ctx, 1))
			require.EqualValues(t, -2, must(GetStock(next.silos[0], Item{1, tenant}).Add(r.ctx, 0)))
		}
	})
}

func TestAKindKeepsItsGroups(t *testing.T) {
	simulated(t, func(t *testing.T) {
		r := start(t, 1, func(int, *silo.Config) {})
		must(GetWallet(r, User{"acme", "ada"}).Add(r.ctx, 5))

		for kind, to := range map[string]wire.Grouping{"tenants.Wallet": 2, "tenants.Shop": wire.Ungrouped, "tenants.Member": wire.ByWholeKey} {
			err := r.restart(0, func(c *silo.Config) {
				c.Grains = append(only(false, kind), only(true, kind)...)
				c.AcceptSchemas = []string{kind}
				c.Grains[len(c.Grains)-1].Grain().Group = to
			})

			var wrong *silo.WrongBuild
			require.ErrorAs(t, err, &wrong)
			require.Equal(t, []string{kind}, wrong.Kinds)
			require.ErrorContains(t, err, "and this build places them "+to.String())
		}

		require.NoError(t, r.restart(0, func(*silo.Config) {}))
		require.EqualValues(t, 5, must(GetWallet(r.silos[0], User{"acme", "ada"}).Add(r.ctx, 0)))
	})
}
