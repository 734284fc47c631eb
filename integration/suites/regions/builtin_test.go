package regions

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// builtIn declares one of the global families of silos.
func builtIn(name string) variable.Family[string, *variable.SetHandle[string]] {
	return variable.By[string](variable.Set[string](name, variable.Global, variable.Everywhere))
}

func TestOnlySilosUseTheBuiltInVariables(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		allowAll := func(c *silo.Config) {
			c.Authorize = func(context.Context, wire.Access) error { return nil }
			c.AuthorizeRead = func(context.Context, wire.Reading) error { return nil }
		}
		eu := w.start("eu", 1, allowAll, withLogins)
		us := w.start("us", 1)
		eu.comment("wine", 1)
		w.awaitTotal(1, us)
		family := builtIn("martinelli.logins")
		quiet := slog.New(slog.DiscardHandler)
		kinds := []grains.Kind{variable.SetKindBy(family, wire.StringCodec[string]())}

		client := must(eu.network.Connect(w.ctx, cluster.Config{Silos: eu.configs[0].Join, Grains: kinds, Logger: quiet}))
		defer client.Close()
		require.ErrorIs(t, family.At(client, "").Add(w.ctx, "key 0"), grains.ErrDenied)
		_, err := family.At(client, "").Len(w.ctx)
		require.ErrorIs(t, err, grains.ErrDenied)

		device := must(edge.Open(w.ctx, edge.Config{
			Grains: kinds, Store: store.NewMemory(), Sync: "wss://silo/edge", Logger: quiet,
			Dial: func(context.Context, string) (session.Conn, error) { return us.silos[0].EdgePipe("bob"), nil },
		}))
		defer device.Close()
		require.ErrorIs(t, device.Hold(w.ctx, family.At(device, "")), grains.ErrDenied)
	})
}

// Release 0.4 warns of each global variable that the ledger has taken and its build lacks.
func TestABuiltInVariableIsTakenOnlyWhenItIsNeeded(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 3)
		isTaken := func(r *region, kind string) bool {
			_, err := builtIn(kind).At(r.silos[0], "").Len(w.ctx)
			return err == nil
		}
		eu.comment("wine", 1)
		w.awaitTotal(1, us)
		for _, r := range []*region{eu, us} {
			require.False(t, isTaken(r, "martinelli.logins"))
			require.False(t, isTaken(r, "martinelli.revocations"))
		}

		bob := eu.bareSession("bob")
		require.NoError(t, us.silos[2].Revoke(w.ctx, "bob"))
		time.Sleep(time.Second) // A link that has paused takes longer.
		require.Error(t, bob.Context().Err())
		require.False(t, isTaken(eu, "martinelli.logins"))

		require.NoError(t, eu.restart(0, withLogins))
		w.eventually("a region without logins has followed", func() bool { return isTaken(us, "martinelli.logins") })
	})
}

// The link of a region of release 0.4 would pause at a built-in variable.
func TestNoBuiltInVariableIsWrittenBesideAnEarlierRelease(t *testing.T) {
	withPeople(t, "eu us", func(t *testing.T, w *people) {
		var upgraded atomic.Bool
		release := relayed(func(nonce string) string {
			if !upgraded.Load() {
				nonce, _, _ = strings.Cut(nonce, ".")
			}
			return nonce
		}, bytes.Clone)

		eu := w.start("eu", 1, withLogins, release)
		us := w.start("us", 1, withLogins, release)
		deploy := func(upgrade bool) {
			upgraded.Store(upgrade)
			us.stop(0)
			require.NoError(t, us.startSilo(0))
		}

		stored := func(kind string) int { return must(builtIn(kind).At(eu.silos[0], "").Len(w.ctx)) }
		w.settle()
		ada := w.principal(w.signIn("Ada"), eu)
		_, err := eu.eraseLogins(w.principal(w.signIn("Bob"), eu))
		require.ErrorContains(t, err, "region us has an earlier release")

		eu.awaitWarning("revocations are not exchanged")
		for _, kind := range []string{"martinelli.logins", "martinelli.revocations"} {
			_, err := builtIn(kind).At(eu.silos[0], "").Len(w.ctx)
			require.ErrorContains(t, err, "has not yet registered the variable as global")
		}

		deploy(true)
		w.settle()
		eu.awaitHealth()
		require.Equal(t, ada, w.principal(w.signIn("Ada"), us))

		sent := stored("martinelli.revocations")
		require.NotZero(t, sent)

		deploy(false)
		w.settle()
		require.NoError(t, eu.silos[0].Revoke(w.ctx, ada))
		w.settle()
		require.Equal(t, sent, stored("martinelli.revocations"))
	})
}
