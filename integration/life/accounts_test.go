package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
)

var accountKinds = []string{"shop.Cubby", "shop.Worker", "motto", "scans"}

// withAccounts is a cluster whose users have a login, two grains, a variable and files.
type withAccounts struct{ *onDisks }

func startWithAccounts(t *testing.T, config silo.Config) withAccounts {
	config.Grains, config.Accounts.Kinds, config.Files = slices.Concat(shop.Grains(), login.Grains()), accountKinds, silo.FilesIn(t.TempDir())
	return withAccounts{startSomeOnDisks(t, config, `login|Cubby|Worker|parcels|motto|scans`)}
}

// join signs a person in, and stores the name in each way. It returns the principal.
func (c withAccounts) join(p person) string {
	ctx := c.Context()
	s := c.silos[0]
	principal, err := signInAt(s)(ctx, p.name)
	require.NoError(c, err)
	require.NoError(c, errors.Join(
		shop.GetCubby(s, principal).Fill(ctx, p.number), shop.GetWorker(s, principal).Plan(ctx,
			shop.Job{Fault: p.name}), shop.Motto.At(s, principal).Set(ctx, p.name)))

	c.upload(p.key, principal)
	return principal
}

func (c withAccounts) upload(key, owner string) {
	_, err := shop.Scans.At(c.silos[0], key).Put(c.Context(), strings.NewReader("a photo"), files.Options{Owner: owner})
	require.NoError(c, err)
}

func (c withAccounts) hasFile(key string) bool {
	_, err := shop.Scans.At(c.silos[0], key).Stat(c.Context())
	if !errors.Is(err, files.ErrNotFound) {
		require.NoError(c, err)
	}
	return err == nil
}

// waiting returns what each deleted account waits for, by its principal.
func (c withAccounts) waiting() map[string]string {
	data, err := c.operator.Data(c.Context())
	require.NoError(c, err)
	list, err := data.DeletedAccounts(c.Context())
	require.NoError(c, err)

	all := map[string]string{}
	for _, a := range list.Accounts {
		all[a.Principal] = a.WaitsFor()
	}

	return all
}

func (c withAccounts) warnings() string {
	r, err := c.operator.Inspect(c.Context(), cluster.Inspection{})
	require.NoError(c, err)
	return strings.Join(r.Warnings, "\n")
}

func (c withAccounts) pass(d time.Duration) {
	c.configs[0].Network.Advance(d)
	time.Sleep(15 * time.Second) // A batch takes some seconds.
}

func TestADeletedAccountLeavesNoData(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]silo.Config{"one ledger": {}, "three ledgers with tables": {StateCache: 4000, Ledgers: 2}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				c := startWithAccounts(t, config)
				gone, kept := c.join(ada), c.join(bob)
				c.upload("replaced", gone)
				c.upload("replaced", kept)
				c.upload("deleted-earlier", gone)
				require.NoError(t, shop.Scans.At(c.silos[0], "deleted-earlier").Delete(ctx))
				for i := range 300 { // more than siloctl erase takes
					c.upload(fmt.Sprint("more/", i), gone)
				}
				personal := append(ada.texts(), "deleted-earlier")
				require.Len(t, c.search("data", personal...), 4)

				require.NoError(t, grains.DeleteAccount(ctx, c.silos[1], gone))
				_, err := signInAt(c.silos[2])(ctx, ada.name)
				require.ErrorContains(t, err, "erased", "the login ends at once")
				require.Contains(t, c.waiting()[gone], "the next batch")

				c.kill(0, 1, 2)
				c.start(0, 1, 2)
				c.pass(time.Minute)
				require.Empty(t, c.waiting())
				require.Empty(t, c.search("data", personal...))
				require.Empty(t, c.searchBackup("after", append(personal, gone)...))
				require.Len(t, c.search("after", bob.texts()...), 3)
				require.True(t, c.hasFile("replaced"))
				require.False(t, c.hasFile("more/299"))
				require.NotContains(t, c.warnings(), "accounts")
			})
		})
	}
}

func TestAccountsAreErasedAtMostHourly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := startWithAccounts(t, silo.Config{})
		batches := func() int { return strings.Count(source(t, c.dir+"/output"), "deleted accounts are erased") }
		require.NoError(t, grains.DeleteAccount(ctx, c.silos[0], c.join(ada)))
		c.pass(time.Minute)
		require.Equal(t, 1, batches())

		for i := range 3 {
			require.NoError(t, grains.DeleteAccount(ctx, c.silos[i], c.join(person{key: fmt.Sprint(i), name: fmt.Sprint("user ", i)})))
			c.kill(i) // The time of the last batch is stored.
			c.start(i)
			c.pass(10 * time.Minute)
		}
		require.Len(t, c.waiting(), 3)
		require.NotContains(t, c.warnings(), "accounts", "waiting for a batch is normal")

		answer := c.swap(bob)
		c.pass(30 * time.Minute)
		require.Equal(t, answer, c.swap(bob), "the retry of another user does not run again")
		require.Empty(t, c.waiting())
		require.Equal(t, 2, batches())
	})
}

func TestAnAccountSaysWhatItWaitsForAndHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := startWithAccounts(t, silo.Config{Accounts: silo.Accounts{Every: 10 * time.Second}})
		owing := c.join(ada)
		watched := c.join(bob)
		plain := c.join(person{key: "third", name: "Third"})
		worker := shop.GetWorker(c.silos[0], owing)
		require.NoError(t, errors.Join(worker.Plan(ctx, shop.Job{Fault: shop.Fails}), worker.Call(ctx, 1)))
		download, err := shop.Scans.At(c.silos[1], bob.key).Open(ctx)
		require.NoError(t, err)

		c.kill(2)
		time.Sleep(10 * time.Second)
		for _, principal := range []string{owing, watched, plain} {
			require.NoError(t, grains.DeleteAccount(ctx, c.silos[0], principal))
		}
		time.Sleep(time.Minute)
		require.Contains(t, c.waiting()[plain], "silo c:7000")
		require.Contains(t, c.warnings(), "deleted accounts cannot be erased")

		c.start(2)
		time.Sleep(time.Minute)
		waiting := c.waiting()
		require.Len(t, waiting, 2)
		require.Contains(t, waiting[owing], "dead letter")
		require.Contains(t, waiting[watched], "a download")
		_, err = io.ReadAll(download)
		require.NoError(t, errors.Join(err, download.Close()))

		data, err := c.operator.Data(ctx)
		require.NoError(t, err)
		err = data.DeleteAccount(ctx, owing)
		require.ErrorIs(t, err, cluster.ErrNotErased)
		require.ErrorContains(t, err, "dead letter")
		letters, err := c.silos[0].DeadLetters(ctx, cluster.DeadLetterQuery{Key: owing})
		require.NoError(t, err)
		require.NoError(t, c.silos[0].DropDeadLetters(ctx, letters.Letters[0].ID))
		require.NoError(t, data.DeleteAccount(ctx, owing))
		time.Sleep(time.Minute)
		require.Empty(t, c.waiting())
		require.NotContains(t, c.warnings(), "accounts")
	})
}

func TestAnAccountThatIsStillCalledHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := startWithAccounts(t, silo.Config{StateCache: 4000, Accounts: silo.Accounts{Every: 10 * time.Second}})
		called, plain := c.join(bob), c.join(ada)

		for i := range 60 { // The states leave the cache for tables.
			require.NoError(t, shop.GetCubby(c.silos[0], fmt.Sprint(i)).Fill(ctx, 1))
		}

		calling, stop := context.WithCancel(ctx)
		defer stop()

		go func() {
			for backoff.Sleep(calling, 20*time.Millisecond) {
				_, _ = shop.GetCubby(c.silos[0], called).Swap(calling, 1) // It may fail while the grain is deleted.
			}
		}()

		require.NoError(t, errors.Join(grains.DeleteAccount(ctx, c.silos[0], called), grains.DeleteAccount(ctx, c.silos[0], plain)))
		time.Sleep(18 * time.Second)
		waiting := c.waiting()
		require.Len(t, waiting, 1)
		require.Contains(t, waiting[called], "shop.Cubby has stored something")
		require.Empty(t, c.search("data", ada.texts()...))

		stop()
		time.Sleep(30 * time.Second)
		require.Empty(t, c.waiting())
		require.NotContains(t, c.warnings(), "accounts")
	})
}

func TestAnAccountSaysThatItsBatchRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithAccounts(t, silo.Config{})
		gone := c.join(ada)
		require.NoError(t, grains.DeleteAccount(t.Context(), c.silos[0], gone))

		said := []string{c.waiting()[gone]}
		time.Sleep(59 * time.Second)

		for began := time.Now(); said[len(said)-1] != ""; time.Sleep(10 * time.Millisecond) {
			require.Less(t, time.Since(began), time.Minute, "the account is not erased: %q", said)
			said = slices.Compact(append(said, c.waiting()[gone]))
		}

		require.Contains(t, said[0], "the next batch")
		require.Equal(t, []string{"the running batch", ""}, said[1:])
	})
}

func TestADeletionSurvivesARestoreAndARollback(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithAccounts(t, silo.Config{})
		gone := c.join(ada)
		require.NoError(t, grains.DeleteAccount(t.Context(), c.silos[0], gone))
		require.Len(t, c.searchBackup("before", ada.texts()...), 3)
		restart := func(i int, kinds []string) {
			c.kill(i)
			c.configs[i].Accounts.Kinds = kinds
			c.start(i)
		}

		for i := range c.configs {
			c.configs[i].Accounts.Kinds = nil
		}
		c.restore("before")
		c.pass(time.Minute)
		require.Contains(t, c.warnings(), "deleted accounts cannot be erased")
		require.Contains(t, c.waiting()[gone], "no running silo has silo.Config.Accounts")
		require.ErrorIs(t, grains.DeleteAccount(t.Context(), c.silos[0], gone), txn.ErrUnsupported)

		c.kill(0, 1)
		c.configs[0].Accounts.Kinds, c.configs[1].Accounts.Kinds = accountKinds[:1], accountKinds
		c.kill(2) // An erasure needs every silo, so none begins before both builds run.
		c.start(0, 1)
		c.start(2)
		c.pass(time.Minute)
		require.Contains(t, c.waiting()[gone], "different kinds", "the old build would miss some")

		restart(0, accountKinds)
		c.pass(2 * time.Minute)
		require.Empty(t, c.waiting())
		require.Empty(t, c.search("restored", ada.texts()...))
	})
}

func TestWhatCannotDeleteAnAccount(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		kinds := slices.DeleteFunc(shop.Grains(), func(k grains.Kind) bool { return !slices.Contains([]string{"motto", "memo"}, k.Name()) })
		for name, why := range map[string]string{"moto": "not in Config.Grains", "memo": "cannot be a principal"} {
			_, err := silo.Start(t.Context(), silo.Config{Grains: kinds, Accounts: silo.Accounts{Kinds: []string{name}}})
			require.ErrorContains(t, err, why)
		}

		ctx := t.Context()
		c := graintest.StartWith(t, graintest.Config{Grains: kinds, Accounts: silo.Accounts{Kinds: []string{"motto"}}})
		require.ErrorIs(t, grains.DeleteAccount(ctx, c, "ada"), grains.ErrDenied, "a client")
		require.ErrorIs(t, txn.Atomic(ctx, c.Silo(0), func(ctx context.Context) error {
			return grains.DeleteAccount(ctx, c.Silo(0), "ada")
		}), txn.ErrUnsupported)

		for _, principal := range []string{"", "\xff", strings.Repeat("a", 257)} {
			require.ErrorContains(t, grains.DeleteAccount(ctx, c.Silo(0), principal), "1 to 256 bytes")
		}
	})
}
