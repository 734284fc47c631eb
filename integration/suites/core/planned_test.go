package core

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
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
	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
)

const (
	busyAccounts = 5
	busyFunds    = 10_000
	// closedAccount refuses money. A transaction that calls it last fails after it has passed its other accounts on.
	closedAccount shop.AccountID = busyAccounts
	// rushEvery is the time between two rushes, in which all callers begin at once.
	rushEvery = 500 * time.Millisecond
)

func refuseClosed(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
	if c.Grain.Key() == fmt.Sprint(closedAccount) {
		return &shop.Missing{}
	}
	return next(ctx)
}

func untilRush() time.Duration { return time.Until(time.Now().Truncate(rushEvery).Add(rushEvery)) }

// busyBank makes calls, and keeps the balances that their answers imply.
type busyBank struct {
	t        *testing.T
	mu       sync.Mutex
	balances [busyAccounts]int64
	counts   map[string]int // of calls, by kind and result
}

func busyBalances(ctx context.Context, at grains.Caller) (all [busyAccounts]int64, err error) {
	for i := 0; i < len(all) && err == nil; i++ {
		all[i], err = shop.GetAccount(at, shop.AccountID(i)).Balance(ctx)
	}
	return all, err
}

func (b *busyBank) call(at grains.Caller, r *rand.Rand, kind string) {
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()

	order := r.Perm(busyAccounts)
	amount := 1 + r.Int64N(9)
	from := shop.GetAccount(at, shop.AccountID(order[0]))
	to := []shop.AccountID{shop.AccountID(order[1]), shop.AccountID(order[2])}
	read := func(ctx context.Context) ([busyAccounts]int64, error) { return busyBalances(ctx, at) }
	var seen [busyAccounts]int64
	var err error
	switch kind {
	case "planned":
		_, err = from.TransferPlanned(ctx, amount, to)
	case "plain":
		_, err = from.Transfer(ctx, amount, to)
	case "hot":
		err = txn.Atomic(ctx, at, func(ctx context.Context) error {
			if err := shop.GetAccount(at, 0).Credit(ctx, -amount); err != nil {
				return err
			}
			time.Sleep(time.Millisecond) // others queue at account 0
			return shop.GetAccount(at, 1).Credit(ctx, amount)
		})
	case "failing planned":
		_, err = from.TransferPlanned(ctx, amount, append(to, closedAccount))
	case "failing plain":
		_, err = from.Transfer(ctx, amount, append(to, closedAccount))
	case "ReadAtomic":
		seen, err = txn.ReadAtomic(ctx, at, read)
	case "reading block":
		seen, err = txn.AtomicValue(ctx, at, read)
	}

	assert.NoError(b.t, ctx.Err(), "%s has not ended: %v", kind, err)
	result := "aborted"
	switch id, hasID := txn.IDOf(err); {
	case err == nil:
		result = "committed"
	case errors.As(err, new(*shop.Missing)):
		result = "refused"
	case errors.Is(err, txn.ErrAborted), errors.Is(err, grains.ErrNotExecuted):
	case hasID:
		if out, err := txn.Outcome(ctx, at, id); assert.NoError(b.t, err) && out == txn.Committed {
			result = "committed"
		}
	default:
		b.t.Errorf("%s: %v", kind, err)
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	b.counts[kind+" "+result]++
	switch {
	case result != "committed":
	case kind == "planned", kind == "plain":
		b.balances[order[0]] -= 2 * amount
		b.balances[order[1]] += amount
		b.balances[order[2]] += amount
	case kind == "hot":
		b.balances[0] -= amount
		b.balances[1] += amount
	case kind == "failing planned", kind == "failing plain":
		b.t.Errorf("a %s block has committed", kind)
	case err == nil:
		var sum int64
		for _, balance := range seen {
			sum += balance
		}
		assert.EqualValues(b.t, busyAccounts*busyFunds, sum, "%s has seen %v", kind, seen)
	}
}

// goesOn waits until each kind of call has been answered once more.
func (b *busyBank) goesOn(when string) {
	counts := func() map[string]int {
		b.mu.Lock()
		defer b.mu.Unlock()
		return maps.Clone(b.counts)
	}

	before := counts()
	for _, want := range []string{
		"planned committed",
		"plain committed",
		"failing planned refused",
		"failing plain refused",
		"ReadAtomic committed",
		"reading block committed",
	} {
		for began := time.Now(); counts()[want] == before[want]; time.Sleep(100 * time.Millisecond) {
			require.Less(b.t, time.Since(began), time.Minute, "no %s %s", want, when)
		}
	}
}

// Planned, plain, failing and reading transactions share five accounts, whose locks they pass on. The leader of the ledger is
// killed in the middle of a rush, and comes back. Then another silo hands its slots over and stops. Each run draws other calls.
func TestPlannedTransfersUnderFaults(t *testing.T) {
	t.Parallel()
	for name, ledgers := range map[string]int{"one ledger": 0, "three ledgers": 3} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				seed := rand.Uint64()

				c := graintest.StartWith(t, graintest.Config{
					Silos:          3,
					Grains:         shop.Grains(),
					Ledgers:        ledgers,
					FixedPlacement: true,
					Incoming:       []grains.Interceptor{refuseClosed},
				})

				b := &busyBank{t: t, counts: map[string]int{}}
				for i := range b.balances {
					b.balances[i] = busyFunds
					require.NoError(t, shop.GetAccount(c, shop.AccountID(i)).Credit(ctx, busyFunds))
				}

				for i := range 9 {
					c.Delay(i/3, i%3, time.Millisecond) // so that transactions overlap
				}

				report, err := c.Inspect(ctx, cluster.Inspection{})
				require.NoError(t, err)
				var leader int
				_, err = fmt.Sscanf(report.LedgerLeader, "silo-%d:", &leader)
				require.NoError(t, err)

				var over atomic.Bool
				var callers sync.WaitGroup
				finish := func() {
					over.Store(true)
					callers.Wait()
				}

				defer func() {
					finish()
					t.Logf("seed %d: %v", seed, b.counts)
				}()

				for n, kind := range []string{
					"planned", "planned", "planned", "planned", "plain", "failing planned", "failing plain", "ReadAtomic", "reading block",
				} {
					r := rand.New(rand.NewPCG(seed, uint64(n)))
					at := []grains.Caller{c, c.Silo((leader + 1) % 3)}
					callers.Go(func() {
						for !over.Load() {
							time.Sleep(untilRush())
							b.call(at[r.IntN(2)], r, kind)
							b.call(at[r.IntN(2)], r, kind)
						}
					})
				}

				into := time.Duration(1000+seed%20_000) * time.Microsecond
				inRush := func() { time.Sleep(untilRush() + into) }

				crowd := func(all *sync.WaitGroup, each int) {
					for n := range 6 {
						r := rand.New(rand.NewPCG(^seed, uint64(n)))
						at := c.Silo((leader + 1) % 3)
						all.Go(func() {
							for range each {
								b.call(at, r, "hot")
							}
						})
					}
				}

				b.goesOn("at first")

				// Transactions without a plan pass a lock on only after a streak of 32 that have queued for it.
				time.Sleep(untilRush() + rushEvery/3)
				var streak sync.WaitGroup
				crowd(&streak, 8)
				streak.Wait()
				time.Sleep(untilRush() - time.Millisecond)
				crowd(&callers, 4)
				time.Sleep(into)
				c.Kill(leader)
				c.Settle()
				b.goesOn("after the kill")
				inRush()
				c.Restart(leader)
				c.Settle()
				b.goesOn("after the restart")
				inRush()
				require.NoError(t, c.Stop(ctx, (leader+2)%3))

				b.goesOn("after the stop")
				finish()

				balances, err := busyBalances(ctx, c)
				require.NoError(t, err)
				require.Equal(t, b.balances, balances, "each transfer that has committed counts once, and no other")
			})
		})
	}
}
