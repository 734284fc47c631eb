package core

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/txn"
)

// fleet is silos with directories of their own, which are replaced by other builds.
type fleet struct {
	t       *testing.T
	configs []silo.Config
	silos   []*silo.Silo
}

func newFleet(t *testing.T, kinds []grains.Kind, addrs ...string) *fleet {
	f := &fleet{t: t, silos: make([]*silo.Silo, len(addrs))}
	network := silo.NewNetwork()
	for _, a := range addrs {
		f.configs = append(f.configs, silo.Config{
			Grains: kinds, DataDir: t.TempDir(), Network: network, Advertise: a, Join: strings.Join(addrs, ","), Logger: slog.New(slog.DiscardHandler),
		})
	}

	var all sync.WaitGroup
	for i := range addrs {
		all.Go(func() { f.start(i) })
	}

	all.Wait()
	t.Cleanup(func() {
		for i := range f.silos {
			f.stop(i)
		}
	})

	return f
}

func (f *fleet) start(i int) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	s, err := silo.Start(ctx, f.configs[i])
	if err != nil {
		f.t.Error(err)
	}

	f.silos[i] = s
}

func (f *fleet) stop(i int) {
	if f.silos[i] == nil {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()

	_ = f.silos[i].Stop(ctx)
	f.silos[i] = nil
}

// replace stops a silo and starts another build in its place.
func (f *fleet) replace(i int, kinds []grains.Kind) {
	f.stop(i)
	f.configs[i].Grains = kinds
	f.start(i)
}

// fine says that no silo has failed.
func (f *fleet) fine() {
	for _, s := range f.silos {
		select {
		case err := <-s.Failed():
			f.t.Error(err)
		default:
		}
	}
}

// Transactions change a variable once the builds of all silos have it, and not before: each silo decides them by itself.
func TestNewVariablesInARollingUpgrade(t *testing.T) {
	t.Parallel()

	without := slices.DeleteFunc(bank.Grains(), func(k grains.Kind) bool { return k.Name() == bank.Sent.Name })
	f := newFleet(t, without, "build-a:1", "build-b:1", "build-c:1")
	ctx := within(t, 2*time.Minute)
	accounts := []bank.AccountID{"a", "b", "c", "d", "e", "f"}
	for _, a := range accounts {
		_, err := bank.GetAccount(f.silos[0], a).Deposit(ctx, 100)
		require.NoError(t, err)
	}

	balance := func(at int, a bank.AccountID) int64 {
		b, err := bank.GetAccount(f.silos[at], a).Balance(ctx)
		require.NoError(t, err)
		return b
	}

	for i := range f.silos[1:] {
		f.replace(i, bank.Grains())
		for _, a := range accounts {
			_, err := bank.GetAccount(f.silos[i], a).Transfer(ctx, "bank", 10, "tea")
			require.ErrorContains(t, err, "bank.sent")
			require.ErrorIs(t, err, grains.ErrNoSuchKind)
			require.EqualValues(t, 100, balance(2, a))
		}

		var lacking *variable.NotEverywhere
		err := txn.Atomic(ctx, f.silos[i], func(ctx context.Context) error { return bank.Sent.At(f.silos[i], "a").Add(ctx, 1) })
		require.ErrorAs(t, err, &lacking)
		require.Equal(t, bank.Sent.Name, lacking.Variable)
		require.Contains(t, lacking.Silos, "build-c:1")

		err = txn.Atomic(ctx, f.silos[i], func(ctx context.Context) error { return bank.Journal.At(f.silos[i], "a").Add(ctx, "x") })
		require.NoError(t, err, "one that all have")
	}

	f.replace(2, bank.Grains())
	for _, a := range accounts {
		_, err := bank.GetAccount(f.silos[2], a).Transfer(ctx, "bank", 10, "tea")
		require.NoError(t, err)
		require.EqualValues(t, 90, balance(0, a))
	}

	require.EqualValues(t, 60, balance(1, "bank"))
	f.fine()
}

// A name that no silo could keep is refused before the transaction is submitted.
func TestLongNamesInBlocks(t *testing.T) {
	t.Parallel()

	f := newFleet(t, bank.Grains(), "names:1")
	ctx := within(t, time.Minute)
	long := bank.AccountID(strings.Repeat("x", 4200))
	_, err := bank.GetAccount(f.silos[0], long).Deposit(ctx, 100)
	require.NoError(t, err, "grains may be called so")
	_, err = bank.GetAccount(f.silos[0], long).Transfer(ctx, "bob", 1, "tea")
	require.ErrorIs(t, err, grains.ErrTooLarge)

	for range 2 {
		b, err := bank.GetAccount(f.silos[0], long).Balance(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 100, b)
		f.fine()
		f.replace(0, bank.Grains())
	}
}
