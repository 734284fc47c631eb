package placement

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
)

const (
	account = "shop.Account"
	// hotAccounts is how many accounts the contended transfers share.
	hotAccounts = 6
	funds       = 1 << 30
	// rushEvery is the time between two rushes of calls.
	rushEvery = 500 * time.Millisecond
)

// fixture is a cluster whose hot accounts have funds each.
type fixture struct {
	*graintest.Cluster
	t      *testing.T
	config graintest.Config
	random *rand.Rand
	hot    []shop.AccountID

	// isHeavy makes each transfer take time.
	isHeavy atomic.Bool
	// stuck holds up TransferPlanned until it is closed, whatever its context says.
	stuck chan struct{}
	// mayFail allows calls to fail, after a crash.
	mayFail bool
	// transfer makes one transfer.
	transfer func(ctx context.Context, from shop.AccountID, to []shop.AccountID) error
}

// onCluster runs a test. By default, the cluster has three silos that host the shop.
func onCluster(t *testing.T, config graintest.Config, test func(t *testing.T, f *fixture)) {
	t.Helper()

	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, config: config, random: rand.New(rand.NewPCG(1, 2))}
		f.config.Silos = max(config.Silos, 3)
		f.config.Incoming = []grains.Interceptor{f.slowDown}
		if config.Grains == nil {
			f.config.Grains = shop.Grains()
		}
		f.transfer = func(ctx context.Context, from shop.AccountID, to []shop.AccountID) error {
			_, err := shop.GetAccount(f, from).Transfer(ctx, 1, to)
			return err
		}

		f.Cluster = graintest.StartWith(t, f.config)
		f.Settle()
		for from := range f.config.Silos {
			for to := range f.config.Silos {
				if from != to {
					f.Delay(from, to, time.Millisecond)
				}
			}
		}

		f.chooseHotAccounts()
		for _, id := range f.hot {
			require.NoError(t, credit(t.Context(), f, funds, id))
		}

		test(t, f)
	})
}

// chooseHotAccounts takes an account from each silo in turn. Placement is random, and accounts on one silo do not abort each other.
func (f *fixture) chooseHotAccounts() {
	for id := shop.AccountID(0); len(f.hot) < hotAccounts; id++ {
		wanted := f.Silo(len(f.hot) % f.config.Silos)
		owner, _ := f.View().Owner(idOf(id))
		if owner.Addr == wanted.Addr() {
			f.hot = append(f.hot, id)
		}

		if id == 10_000 {
			f.t.Fatalf("silo %s has no account", wanted.Addr())
		}
	}
}

func idOf(id shop.AccountID) wire.ID { return wire.NewID(account, fmt.Sprint(id)) }

func (f *fixture) slowDown(ctx context.Context, call grains.CallInfo, next func(context.Context) error) error {
	if call.Method == "TransferPlanned" {
		<-f.stuck
	}
	if call.Method == "Transfer" && f.isHeavy.Load() {
		time.Sleep(50 * time.Millisecond)
	}

	return next(ctx)
}

// shopWith returns the shop's kinds, with a change to that of the accounts.
func shopWith(change func(*wire.GrainKind)) []grains.Kind {
	kinds := shop.Grains()
	for _, k := range kinds {
		if k.Name() == account {
			change(k.Grain())
		}
	}

	return kinds
}

// rush lets callers make one transfer each at every rushEvery. Each uses three of the hot accounts.
func (f *fixture) rush(callers int, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		next := time.Now().Add(rushEvery)

		var calls sync.WaitGroup
		for range callers {
			var ids []shop.AccountID
			for _, i := range f.random.Perm(hotAccounts)[:3] {
				ids = append(ids, f.hot[i])
			}

			calls.Go(func() {
				if err := f.transfer(f.t.Context(), ids[0], ids[1:]); !f.mayFail {
					assert.NoError(f.t, err)
				}
			})
		}

		calls.Wait()
		time.Sleep(time.Until(next))
	}
}

// contend makes transfers that keep aborting each other while the accounts are spread. With 20 callers, the conflicts of some rushes
// would cost less than tuning.AttractGain.
func (f *fixture) contend(d time.Duration) { f.rush(32, d) }

// work makes a few slow transfers.
func (f *fixture) work(d time.Duration) {
	f.isHeavy.Store(true)
	defer f.isHeavy.Store(false)

	f.rush(1, d)
}

// during runs a change while transfers contend.
func (f *fixture) during(d time.Duration, change func()) {
	var load sync.WaitGroup
	defer load.Wait()

	load.Go(func() { f.contend(d) })
	change()
}

func (f *fixture) report() *cluster.Report {
	r, err := f.Inspect(f.t.Context(), cluster.Inspection{Grains: true})
	require.NoError(f.t, err)

	return r
}

// leader returns the index of the silo that leads the ledger.
func (f *fixture) leader() int {
	r := f.report()
	return slices.IndexFunc(r.Silos, func(s cluster.SiloReport) bool { return s.Addr == r.LedgerLeader })
}

// requireAtLeader checks that the accounts are with the ledger, and that no money is missing.
func (f *fixture) requireAtLeader() {
	f.t.Helper()
	f.requireFunds()

	r := f.report()
	require.Len(f.t, r.Relocations, 1)
	require.True(f.t, r.Relocations[0].WithLedger)
	for _, s := range r.Silos {
		require.Equal(f.t, s.LeadsLedger, s.Grains[account] > 0, "silo %s", s.Addr)
	}
}

// requireSpread checks that the accounts were spread again for a reason, and that no money is missing.
func (f *fixture) requireSpread(because string) {
	f.t.Helper()
	f.requireFunds()

	r := f.report()
	require.Len(f.t, r.Relocations, 1)
	require.False(f.t, r.Relocations[0].WithLedger)
	require.Contains(f.t, r.Relocations[0].Because, because)
	for _, s := range r.Silos {
		require.Less(f.t, s.Grains[account], hotAccounts)
	}
}

func (f *fixture) requireFunds() {
	f.t.Helper()

	var sum int64
	for _, id := range f.hot {
		balance, err := shop.GetAccount(f, id).Balance(f.t.Context())
		require.NoError(f.t, err)
		sum += balance
	}
	require.EqualValues(f.t, hotAccounts*funds, sum)
}

// warnings returns the health warnings about contention.
func (f *fixture) warnings() []string {
	return slices.DeleteFunc(f.report().Warnings, func(w string) bool { return !strings.HasPrefix(w, "transaction ") })
}

// credit adds an amount to accounts, in a transaction that the caller begins.
func credit(ctx context.Context, c grains.Caller, amount int64, ids ...shop.AccountID) error {
	return txn.Atomic(ctx, c, func(ctx context.Context) error {
		for _, id := range ids {
			if err := shop.GetAccount(c, id).Credit(ctx, amount); err != nil {
				return err
			}
		}

		return nil
	})
}
