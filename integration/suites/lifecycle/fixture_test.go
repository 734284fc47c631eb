package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

var tenant = grains.NewValue[string]("lifecycle.tenant")

// fixture is a cluster of three silos in simulated time.
type fixture struct {
	*Script
	t       *testing.T
	cluster *graintest.Cluster
	keys    int // how many keys keyOn has tried
}

func onCluster(t *testing.T, test func(t *testing.T, f *fixture)) {
	onClusterWith(t, graintest.Config{}, test)
}

func onClusterWith(t *testing.T, config graintest.Config, test func(t *testing.T, f *fixture)) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		script := &Script{}
		config.Silos = 3
		config.Grains = Grains(script)

		cluster := graintest.StartWith(t, config)
		cluster.Settle()

		test(t, &fixture{Script: script, t: t, cluster: cluster})
	})
}

func (f *fixture) account(key string) Account { return GetAccount(f.cluster, key) }

// run runs a function in a method of an account.
func (f *fixture) run(key string, body accountFunc) error {
	return f.account(key).Run(f.t.Context(), f.action(body))
}

func nothing(context.Context, *account) error { return nil }

func (f *fixture) deactivate(key string) {
	require.NoError(f.t, f.run(key, func(_ context.Context, self *account) error {
		grains.Deactivate(self)
		return nil
	}))
	time.Sleep(time.Second)
}

// keyOn returns the key of a new account that belongs to a silo, and is not active.
func (f *fixture) keyOn(silo int) string {
	active := func() int { return f.cluster.Silo(silo).Stats().Activations["lifecycle.Account"] }

	for {
		f.keys++
		key := fmt.Sprint("account-", f.keys)

		before := active()
		require.NoError(f.t, f.run(key, nothing))
		found := active() > before

		f.deactivate(key)
		if found {
			return key
		}
	}
}

// eachCaller calls check with a client, with silo 0 and with another silo. Each time, key is that of a new account on silo 0.
func (f *fixture) eachCaller(check func(caller grains.Caller, key string)) {
	for _, caller := range []grains.Caller{f.cluster, f.cluster.Silo(0), f.cluster.Silo(1)} {
		check(caller, f.keyOn(0))
	}
}

func (f *fixture) balance(key string) int {
	balance, err := f.account(key).Balance(f.t.Context())
	require.NoError(f.t, err)

	return balance
}

func (f *fixture) tally(name string) int {
	count, err := Tally.At(f.cluster, name).Value(f.t.Context())
	require.NoError(f.t, err)

	return int(count)
}

func (f *fixture) timeout(limit time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(f.t.Context(), limit)
	f.t.Cleanup(cancel)

	return ctx
}

// kindsOfWork is what doWork adds to a tally.
const kindsOfWork = 8

// doWork does one of everything that needs no state of the grain itself. Each adds one to the tally of name, sooner or later.
func (f *fixture) doWork(ctx context.Context, self *account, name string) error {
	f.on("Remind", self.Key(), func(ctx context.Context, self *account) error { return self.mailbox.Count(ctx, name) })

	return errors.Join(
		self.mailbox.Count(ctx, name),
		self.mailbox.CountOneWay(ctx, name),
		self.mailbox.CountDurable(ctx, name),
		txn.Atomic(ctx, self, func(ctx context.Context) error { return self.mailbox.Count(ctx, name) }),
		Tally.At(self, name).Add(ctx, 1),
		Notices.At(self, "main").Publish(ctx, name),
		Errand.At(self, name).Start(ctx, Order{name}),
		SetAccountRemind(ctx, self, grains.In(time.Second)),
	)
}

// sleep is a query that ends with its context.
func sleep(ctx context.Context, duration time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(duration):
		return nil
	}
}

// concurrently calls work on count goroutines, and waits for them.
func concurrently(count int, work func(index int)) {
	var group sync.WaitGroup
	for index := range count {
		group.Go(func() { work(index) })
	}

	group.Wait()
}
