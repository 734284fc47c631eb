package core

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
)

// collide has callers move money among a few accounts in transactions that take a little time, and returns the attempts per
// transaction.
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
				ctx := t.Context()
				c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: shop.Grains(), Incoming: one.incoming, FixedPlacement: true})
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

// slowCommits starts three silos, and returns a wallet whose messages to the leader take 200 ms.
func slowCommits(t *testing.T, config graintest.Config) (*graintest.Cluster, shop.WalletID) {
	config.Silos = 3
	config.FixedPlacement = true
	c := graintest.StartWith(t, config)
	leader := siloAt(t, ledgerLeader(t, c))
	for id := shop.WalletID(0); ; id++ {
		if m, _ := c.View().Owner(shop.GetWallet(c, id).GrainID()); siloAt(t, m.Addr) != leader {
			require.NoError(t, shop.GetWallet(c, id).Deposit(t.Context(), 0))
			c.Delay(siloAt(t, m.Addr), leader, 200*time.Millisecond)
			return c, id
		}
	}
}

func TestCallsWithoutTheTurnCountInTheQueue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const queue = 4
		c, id := slowCommits(t, graintest.Config{Grains: shop.Grains(), Queue: queue})
		var served atomic.Int64
		var all sync.WaitGroup
		for range 3 * queue {
			all.Go(func() {
				if err := shop.GetWallet(c, id).Deposit(t.Context(), 1); err == nil {
					served.Add(1)
				} else {
					assert.ErrorIs(t, err, grains.ErrOverloaded)
				}
			})

			synctest.Wait()
		}

		all.Wait()
		require.EqualValues(t, 1+queue, served.Load())
	})
}

func TestAnErasureWaitsForACallWithoutTheTurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, id := slowCommits(t, graintest.Config{Grains: shop.Grains()})
		data, err := c.Operator().Data(t.Context())
		require.NoError(t, err)
		var deposit sync.WaitGroup
		deposit.Go(func() { assert.NoError(t, shop.GetWallet(c, id).Deposit(t.Context(), 1)) })
		synctest.Wait()
		done, err := data.Erase(t.Context(), []cluster.EraseKey{{Kind: "shop.Wallet", Key: fmt.Sprint(id)}}, cluster.EraseOptions{})
		require.NoError(t, err)
		require.True(t, done.Erased)

		deposit.Wait()
		purse, err := shop.GetWallet(c, id).Purse(t.Context())
		require.NoError(t, err)
		require.Zero(t, purse.Balance)
	})
}

// edited has gained a second transaction in Credit since grainc ran.
type edited struct {
	grains.Implements[shop.Account]
}

var editedRuns, editedOverlaps atomic.Int64

func (e *edited) Credit(ctx context.Context, wallet int64) error {
	if editedRuns.Add(1) > 1 {
		editedOverlaps.Add(1)
	}
	defer editedRuns.Add(-1)

	deposit := func(ctx context.Context) error { return shop.GetWallet(e, shop.WalletID(wallet)).Deposit(ctx, 1) }
	return errors.Join(txn.Atomic(ctx, e, deposit), txn.Atomic(ctx, e, deposit))
}

func (*edited) Balance(context.Context) (int64, error) { return 0, errors.ErrUnsupported }

func (*edited) Transfer(context.Context, int64, []shop.AccountID) (int64, error) {
	return 0, errors.ErrUnsupported
}

func (*edited) TransferPlanned(context.Context, int64, []shop.AccountID) (int64, error) {
	return 0, errors.ErrUnsupported
}

// overlapsOfEdited makes concurrent calls of edited.Credit, and counts those that began beside another. With primed, a single
// call comes first, in which the silo can notice the second transaction.
func overlapsOfEdited(t *testing.T, options wire.KindOptions, primed bool) int64 {
	editedOverlaps.Store(0)
	synctest.Test(t, func(t *testing.T) {
		kinds := slices.DeleteFunc(shop.Grains(), func(k grains.Kind) bool { return k.Name() == "shop.Account" })
		stale := wire.NewKind("shop.Account", options, func(*wire.Grain) *edited { return &edited{} }, shop.AccountMethods()...)
		c, wallet := slowCommits(t, graintest.Config{Grains: append(kinds, stale)})
		with, _ := c.View().Owner(shop.GetWallet(c, wallet).GrainID())
		var account shop.Account
		for id, at := shop.AccountID(0), (view.Member{}); at.ID != with.ID; id++ {
			account = shop.GetAccount(c, id)
			at, _ = c.View().Owner(account.GrainID())
		}

		if primed {
			require.NoError(t, account.Credit(t.Context(), int64(wallet)))
		}

		var all sync.WaitGroup
		for range 4 {
			all.Go(func() { assert.NoError(t, account.Credit(t.Context(), int64(wallet))) })
		}

		all.Wait()
	})

	return editedOverlaps.Load()
}

func TestAMethodThatDoesMoreThanGraincSawKeepsItsTurn(t *testing.T) {
	t.Parallel()
	//lint:ignore SA1019 earlier releases generate this field
	earlier := wire.KindOptions{BlockMethods: "Credit"}
	require.Zero(t, overlapsOfEdited(t, earlier, false), "without the directive, no turn ends early")
	require.Zero(t, overlapsOfEdited(t, wire.KindOptions{Pipelined: "Credit"}, true), "the silo has noticed the second block")
}
