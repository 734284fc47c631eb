package core

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

// smallBank is a load of transfers between four accounts each, on three silos.
type smallBank struct {
	kinds    []grains.Kind
	callers  int
	skewed   bool // Zipf 1.5, and otherwise uniform
	planned  bool
	failover bool
	follows  bool   // placement follows the transactions
	advice   string // empty if there must be no warning
}

// run makes transfers until ctx ends. The accounts are empty, so each moves nothing, but takes the locks.
func (b smallBank) run(ctx context.Context, t *testing.T, c *graintest.Cluster) {
	const accounts = 2000
	var tries, commits atomic.Int64
	var all sync.WaitGroup
	for caller := range b.callers {
		all.Go(func() {
			r := rand.New(rand.NewPCG(1, uint64(caller)))
			zipf := rand.NewZipf(r, 1.5, 1, accounts)
			transfer := shop.Account.Transfer
			if b.planned {
				transfer = shop.Account.TransferPlanned
			}

			for ; ctx.Err() == nil; time.Sleep(untilRush()) {
				var ids []shop.AccountID
				for len(ids) < 4 {
					id := shop.AccountID(r.IntN(accounts))
					if b.skewed {
						id = shop.AccountID(zipf.Uint64())
					}
					if !slices.Contains(ids, id) {
						ids = append(ids, id)
					}
				}

				if n, err := transfer(shop.GetAccount(c, ids[0]), ctx, 0, ids[1:]); err == nil {
					tries.Add(n)
					commits.Add(1)
				}
			}
		})
	}

	all.Wait()
	t.Logf("%d commits in %d attempts", commits.Load(), tries.Load())
}

func contentionWarnings(t *testing.T, c *graintest.Cluster) []string {
	r, err := c.Inspect(t.Context(), cluster.Inspection{})
	require.NoError(t, err)
	return slices.DeleteFunc(r.Warnings, func(w string) bool { return !strings.HasPrefix(w, "transaction ") })
}

func TestTheStatusSaysWhenADirectiveWouldHelp(t *testing.T) {
	t.Parallel()
	for name, b := range map[string]smallBank{
		"skew": {
			kinds:   shop.Grains(),
			callers: 32,
			skewed:  true,
			advice:  `.* has Config\.FixedPlacement\. .* //grain:place ledger [^.]*\. If .* txn\.Planned`,
		},
		"a low rate":      {kinds: shop.Grains(), callers: 4, skewed: true},
		"uniform":         {kinds: shop.Grains(), callers: 32},
		"a failover":      {kinds: shop.Grains(), callers: 32, failover: true},
		"with the ledger": {kinds: shop.WithLedger(), callers: 32, skewed: true},
		"by default":      {kinds: shop.Grains(), callers: 32, skewed: true, follows: true},
		"with a plan":     {kinds: shop.Grains(), callers: 32, skewed: true, planned: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: b.kinds, FixedPlacement: !b.follows})
				c.Settle()

				for i := range 3 {
					c.Delay(i, (i+1)%3, time.Millisecond)
					c.Delay((i+1)%3, i, time.Millisecond)
				}

				ctx, stop := context.WithCancel(t.Context())
				var load sync.WaitGroup
				load.Go(func() { b.run(ctx, t, c) })
				defer load.Wait()
				defer stop()

				for i := range 5 {
					if i == 1 && b.failover {
						c.Kill(siloAt(t, ledgerLeader(t, c)))
					}

					time.Sleep(5 * time.Second)
					if b.advice == "" || i == 0 {
						require.Empty(t, contentionWarnings(t, c))
					}
				}

				if b.advice == "" {
					return
				}

				warnings := contentionWarnings(t, c)
				require.Len(t, warnings, 1)
				require.Regexp(t, `^transaction shop\.Account: its transactions keep aborting each other \(.*\)\. `+b.advice, warnings[0])

				stop()
				time.Sleep(11 * time.Second)
				require.Empty(t, contentionWarnings(t, c))
			})
		})
	}
}
