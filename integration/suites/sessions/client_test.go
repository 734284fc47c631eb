package sessions

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/txn"
)

// spread is enough grains to have some on each silo.
const spread = 12

func account(i int) bank.AccountID { return bank.AccountID(strconv.Itoa(i)) }

// checkErrors calls an empty account. Nothing tells apart where the caller is, and where the grain. Only a session does not see
// the value of a panic.
func checkErrors(t *testing.T, ctx context.Context, at grains.Caller, id bank.AccountID, isSession bool) {
	a := bank.GetAccount(at, id)
	require.Equal(t, a, bank.GetAccount(at, id), "references compare")
	require.Equal(t, "bank.Account/"+string(id), fmt.Sprint(a))

	_, err := a.Deposit(ctx, -1)
	require.ErrorIs(t, err, bank.ErrNoMoney)
	require.ErrorContains(t, err, "account "+string(id)+": not enough money")
	_, err = a.Deposit(ctx, 0)
	var refused *bank.Refused
	require.ErrorAs(t, err, &refused)
	require.Zero(t, refused.Amount)
	_, err = a.Transfer(ctx, id, 1, "")
	require.Equal(t, bank.ErrSelf, err, "an error without more text is the error itself")

	err = a.Panic(ctx)
	require.ErrorIs(t, err, grains.ErrPanic)
	require.Equal(t, !isSession, strings.Contains(err.Error(), "as asked"), err)

	require.Len(t, must(a.Big(ctx, 900_000)), 900_000)

	short, cancel := context.WithTimeout(ctx, 30*time.Millisecond)
	err = a.Wait(short)
	cancel()
	require.Error(t, err)
	_, ended := a.Deposit(short, 1)
	require.ErrorIs(t, ended, grains.ErrNotExecuted, "a context that has ended begins nothing")
	require.True(t, errors.Is(err, grains.ErrUnknown) || errors.Is(err, context.DeadlineExceeded), "%v", err)
}

func TestCalls(t *testing.T) {
	t.Parallel()
	bothWays(t, testCalls)
}

func testCalls(t *testing.T, w way) {
	f := w.start(t, 3, silo.Config{})
	ctx, c := f.ctx, f.connect("alice", f.urls[0])
	tenant := grains.NewValue[string]("tenant")
	var pokes atomic.Int32
	f.probe.Store(new(Probe(func(ctx context.Context, method string) {
		if method == "Poke" && tenant.Of(ctx) == "north" {
			pokes.Add(1)
		}
	})))

	for i := range spread {
		for _, at := range []grains.Caller{c, f.silos[0], f.silos[1], f.silos[2]} {
			checkErrors(t, ctx, at, account(i), at == grains.Caller(c) && f.way == byWebSocket)
		}

		a := bank.GetAccount(c, account(i))
		d := GetDesk(c, int64(i))
		require.EqualValues(t, 5, must(a.Deposit(ctx, 5)))

		_, err := a.Big(ctx, 2<<20)
		require.ErrorIs(t, err, grains.ErrTooLarge)
		_, err = d.Echo(ctx, make([]byte, 2<<20))
		require.ErrorIs(t, err, grains.ErrTooLarge)
		require.ErrorIs(t, err, grains.ErrNotExecuted)

		var next int64
		for n, err := range d.Count(ctx, 300) {
			require.NoError(t, err)
			require.Equal(t, next, n)
			next++
		}

		require.EqualValues(t, 300, next)
		for range 200 {
			require.NoError(t, d.Poke(tenant.With(ctx, "north")))
		}
	}

	require.Eventually(t, func() bool { return pokes.Load() == 200*spread && c.OneWay().Pending == 0 }, patience, tick)
	require.Equal(t, grains.OneWayCounts{Delivered: 200 * spread}, c.OneWay())

	last := GetDesk(c, 0)
	require.NoError(t, last.Poke(ctx))
	require.NoError(t, c.Close())
	require.ErrorIs(t, last.Poke(ctx), grains.ErrNotExecuted)
	require.Equal(t, grains.OneWayCounts{Delivered: 200*spread + 1}, c.OneWay(), "Close waits for what is on its way, and takes no more")
}

func TestWhatAClientByWebSocketLacks(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	ctx, c := f.ctx, f.connect("alice", f.urls[0])
	require.Empty(t, c.Membership().Living())

	_, err := c.Audit(ctx)
	require.ErrorIs(t, err, wire.ErrUnsupported)
	_, err = c.Inspect(ctx, cluster.Inspection{})
	require.ErrorIs(t, err, wire.ErrUnsupported)
	require.NoError(t, c.Close())
	_, err = GetDesk(c, 1).Sum(ctx)
	require.ErrorIs(t, err, cluster.ErrOffline)
}

func TestVariablesAndViews(t *testing.T) {
	t.Parallel()
	bothWays(t, testVariablesAndViews)
}

func testVariablesAndViews(t *testing.T, w way) {
	f := w.start(t, 3, silo.Config{MaxMessage: 64 << 10})
	ctx, c := f.ctx, f.connect("alice", f.urls[1])
	var seen variable.Session
	strict := variable.WithLevel(variable.WithSession(ctx, &seen), variable.Majority)
	for i := range spread {
		journal := bank.Journal.At(c, account(i))
		require.Zero(t, must(journal.Len(ctx)))
		require.NoError(t, journal.Add(strict, "a", "b"))
		require.True(t, must(journal.Contains(strict, "a")))
		require.Equal(t, []string{"a", "b"}, slices.Sorted(must(journal.All(ctx))))
		require.Len(t, must(wire.ConsistencyOf(strict).Session.Stamps(wire.NewID("bank.journal", string(account(i))))), 1)
		var once variable.Once
		require.NoError(t, bank.Sent.At(c, account(i)).AddOnce(ctx, &once, 2))
		require.EqualValues(t, 2, must(bank.Sent.At(c, account(i)).Value(ctx)))
	}
	require.Len(t, must(wire.Of(c).Keys(ctx, "bank.journal")), spread)
	require.ErrorAs(t, Stock.On(c).Take(ctx, 1), new(*crdt.NoRights))

	large := bank.Journal.At(c, "large") // It grows beyond a message between silos.
	for i := range 10 {
		require.NoError(t, large.Add(ctx, fmt.Sprintf("%040000d", i)))
	}
	require.Len(t, slices.Collect(must(large.All(ctx))), 10)

	require.NoError(t, Numbers.On(c).Add(ctx, 1))
	next, stop := iter.Pull2(Numbers.On(c).Watch(ctx, nil))
	defer stop()
	change, err, _ := next()
	require.NoError(t, err)
	require.Equal(t, []int64{1}, change.Added)
	require.NoError(t, Numbers.On(f.silos[2]).Add(ctx, 2))
	change, err, _ = next()
	require.NoError(t, err)
	require.Equal(t, []int64{2}, change.Added)
	require.Eventually(t, func() bool { return must(dataflow.On(c, Even).Contains(ctx, 2)) }, patience, tick)
}

func TestBlocks(t *testing.T) {
	withLedgers(t, func(t *testing.T, ledgers int) {
		bothWays(t, func(t *testing.T, w way) { testTransactions(t, w.start(t, 3, silo.Config{Ledgers: ledgers})) })
	})
}

func testTransactions(t *testing.T, f *fixture) {
	ctx, c := f.ctx, f.connect("alice", f.urls[0])
	clients := []grains.Caller{c, f.connect("bob", f.urls[1]), f.silos[2], c}
	var all sync.WaitGroup
	for n, c := range clients {
		all.Go(func() {
			for i := range 25 { // They take the same locks in different orders.
				from, to := int64((n+i)%3), int64((n+i+1+n%2)%3)
				assert.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error {
					if _, err := GetDesk(c, from).Add(ctx, -1); err != nil {
						return err
					}
					_, err := GetDesk(c, to).Add(ctx, 2)
					return errors.Join(err, bank.Sent.At(c, "all").Add(ctx, 1))
				}))
			}
		})
	}

	all.Wait()
	sum := func() int64 {
		return must(txn.AtomicValue(ctx, c, func(ctx context.Context) (sum int64, err error) {
			for i := int64(0); i < 3 && err == nil; i++ {
				var n int64
				n, err = GetDesk(c, i).Sum(ctx)
				sum += n
			}

			return sum, err
		}))
	}
	require.EqualValues(t, 100, sum())
	require.Eventually(t, func() bool { return must(bank.Sent.At(c, "all").Value(ctx)) == 100 }, patience, tick)

	own := errors.New("changed my mind")
	var over context.Context
	undone := func(end func() error) error {
		return txn.Atomic(ctx, c, func(ctx context.Context) error {
			over = context.WithoutCancel(ctx)
			must(GetDesk(c, 0).Add(ctx, 1000))
			require.NoError(t, bank.Journal.At(c, "x").Add(ctx, "note"))
			require.True(t, must(bank.Journal.At(c, "x").Contains(ctx, "note")), "a block sees its own changes")
			require.ErrorIs(t, GetDesk(c, 0).Poke(ctx), wire.ErrOneWayInBlock)

			if err := bank.Journal.At(clients[1], "x").Add(ctx, "foreign"); f.way == byPort {
				require.NoError(t, err, "the block is in this process, so another client joins it")
			} else {
				require.ErrorIs(t, err, txn.ErrOutsideBlock)
			}

			return end()
		})
	}
	require.Equal(t, own, undone(func() error { return own }))
	require.PanicsWithValue(t, own, func() { _ = undone(func() error { panic(own) }) })
	require.EqualValues(t, 100, sum())

	if _, err := GetDesk(c, 0).Add(over, 1); f.way == byWebSocket { // By port the call reaches the grain's silo.
		require.ErrorIs(t, err, grains.ErrNotExecuted)
	}

	require.EqualValues(t, 100, sum(), "a call in a block that is over has no effect")
	require.Zero(t, must(bank.Journal.At(c, "x").Len(ctx)))

	for i := range spread {
		require.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error { return bank.Journal.At(c, account(i)).Add(ctx, "mine") }))
		require.True(t, must(bank.Journal.At(c, account(i)).Contains(ctx, "mine")), "a client sees what it has committed")
	}
}

// A call that the function gives up may have run or not. The attempt must not commit.
func TestBlockRunsAgainAfterCallOfUnknownFate(t *testing.T) {
	t.Parallel()
	bothWays(t, testTxnRunsAgainAfterCallInDoubt)
}

func testTxnRunsAgainAfterCallInDoubt(t *testing.T, w way) {
	f := w.start(t, 1, silo.Config{})
	c := f.connect("alice", f.urls[0])
	attempts := 0
	require.NoError(t, txn.Atomic(f.ctx, c, func(ctx context.Context) error {
		attempts++
		if attempts > 1 {
			return nil
		}

		ctx, cancel := context.WithCancel(ctx)
		returned := make(chan struct{})
		defer close(returned)

		f.once("Add", func() {
			cancel()
			<-returned
		})

		_, err := GetDesk(c, 1).Add(ctx, 1)
		require.ErrorIs(t, err, grains.ErrUnknown)
		return nil
	}))

	require.Equal(t, 2, attempts)
	require.Zero(t, must(GetDesk(c, 1).Sum(f.ctx)))
}

func TestOverload(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	c := f.connect("alice", f.urls[0])
	var running atomic.Int32
	release := make(chan struct{})
	f.probe.Store(new(Probe(func(context.Context, string) {
		running.Add(1)
		<-release
	})))

	var all sync.WaitGroup
	for i := range int64(1024) {
		all.Go(func() {
			_, err := GetDesk(c, i).Echo(f.ctx, nil)
			for errors.Is(err, grains.ErrOverloaded) { // the client's own periodic request takes a place for a moment
				_, err = GetDesk(c, i).Echo(f.ctx, nil)
			}
			assert.NoError(t, err)
		})
	}

	require.Eventually(t, func() bool { return running.Load() == 1024 }, patience, tick)
	_, err := GetDesk(c, -1).Echo(f.ctx, nil)
	require.ErrorIs(t, err, grains.ErrOverloaded)
	require.NoError(t, Numbers.On(f.connect("bob", f.urls[0])).Add(f.ctx, 1), "others are served")
	close(release)
	all.Wait()
	must(GetDesk(c, -1).Echo(f.ctx, nil))
}
