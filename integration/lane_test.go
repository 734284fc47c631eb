package integration

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
)

// collide has callers move money among a few accounts in blocks that take a little time, and returns the tries for each block.
func collide(t *testing.T, c grains.Caller, each int) float64 {
	const callers = 16
	var tries atomic.Int64
	var all sync.WaitGroup
	for caller := range callers {
		all.Go(func() {
			r := rand.New(rand.NewPCG(1, uint64(caller)))
			for range each {
				ids := r.Perm(busyAccounts)
				assert.NoError(t, txn.Atomic(t.Context(), c, func(ctx context.Context) error {
					tries.Add(1)
					if err := shop.GetAccount(c, shop.AccountID(ids[0])).Credit(ctx, -1); err != nil {
						return err
					}
					time.Sleep(100 * time.Microsecond)
					return shop.GetAccount(c, shop.AccountID(ids[1])).Credit(ctx, 1)
				}))
			}
		})
	}
	all.Wait()
	return float64(tries.Load()) / float64(callers*each)
}

func sumOfAccounts(t *testing.T, c grains.Caller) (sum int64) {
	for id := range shop.AccountID(busyAccounts) {
		balance, err := shop.GetAccount(c, id).Balance(t.Context())
		require.NoError(t, err)
		sum += balance
	}
	return sum
}

func TestBlocksThatCollideTakeTheLane(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, shop.Grains())
		collide(t, c.Silo(0), 10)
		require.Equal(t, 1.0, collide(t, c.Silo(0), 20))

		hung, resume := make(chan struct{}), make(chan struct{})
		var hanging sync.WaitGroup
		hanging.Go(func() {
			assert.NoError(t, txn.Atomic(t.Context(), c.Silo(0), func(ctx context.Context) error {
				close(hung)
				<-resume
				return nil
			}))
		})
		<-hung
		began := time.Now()
		require.Equal(t, 1.0, collide(t, c.Silo(0), 1))
		require.Less(t, time.Since(began), 100*time.Millisecond, "a block that hangs has left the lane")
		close(resume)
		hanging.Wait()
		require.Zero(t, sumOfAccounts(t, c))
	})
}

// Eight calls come to one grain at once, far from the leader. They share the time of a commit only if nobody can notice.
func TestATurnEndsAtSubmission(t *testing.T) {
	t.Parallel()
	deposit := func(ctx context.Context, c grains.Caller, id, _ int64) error {
		return shop.GetWallet(c, shop.WalletID(id)).Deposit(ctx, 1)
	}
	passOn := func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error { return next(ctx) }
	for name, one := range map[string]struct {
		call     func(ctx context.Context, c grains.Caller, id, item int64) error
		incoming []grains.Interceptor
		ends     bool
	}{
		"states alone":   {call: deposit, ends: true},
		"an interceptor": {call: deposit, incoming: []grains.Interceptor{passOn}},
		"a variable": {call: func(ctx context.Context, c grains.Caller, id, item int64) error {
			_, err := shop.GetWallet(c, shop.WalletID(id)).Buy(ctx, shop.ItemID(item))
			return err
		}},
		"another field": {call: func(ctx context.Context, c grains.Caller, id, _ int64) error {
			return shop.GetSheet(c, id).Write(ctx, []byte{byte(rand.Int())})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				const calls, delay = 8, 20 * time.Millisecond
				ctx, c := t.Context(), graintest.StartWith(t, graintest.Config{Silos: 3, Grains: shop.Grains(), Incoming: one.incoming})
				leader := ledgerLeader(t, c)
				at := func(ref interface{ GrainID() grains.ID }) string {
					m, _ := c.View().Owner(ref.GrainID())
					return m.Addr
				}
				var id, item int64
				for at(shop.GetWallet(c, shop.WalletID(id))) == leader || at(shop.GetSheet(c, id)) == leader {
					id++
				}
				for at(shop.GetItem(c, shop.ItemID(item))) != at(shop.GetWallet(c, shop.WalletID(id))) {
					item++
				}
				require.NoError(t, shop.GetItem(c, shop.ItemID(item)).Put(ctx, 100, 0))
				require.NoError(t, one.call(ctx, c, id, item))
				for i := range 3 {
					c.Delay(i, (i+1)%3, delay)
					c.Delay((i+1)%3, i, delay)
				}
				began := time.Now()
				var all sync.WaitGroup
				for range calls {
					all.Go(func() { assert.NoError(t, one.call(ctx, c, id, item)) })
				}
				all.Wait()
				commits := int(time.Since(began) / (2 * delay))
				if one.ends {
					require.LessOrEqual(t, commits, 2)
				} else {
					require.GreaterOrEqual(t, commits, calls)
				}
			})
		})
	}
}
