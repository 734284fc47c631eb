package permissions

import (
	"context"
	"iter"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/remote"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func kinds() []grains.Kind { return Grains(func(string, grains.Origin) {}) }

func hosted() map[string]wire.Kind {
	all := map[string]wire.Kind{record.Name: record.Kind()}
	for _, k := range kinds() {
		all[k.Name()] = k
	}
	return all
}

// simulate runs a test against silos, three by default, under simulated time.
func simulate(t *testing.T, config graintest.Config, test func(t *testing.T, ctx context.Context, c *graintest.Cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		config.Streams = stream.NewMemory()
		if config.Grains == nil {
			config.Grains = kinds()
		}

		config.Silos = max(config.Silos, 3)
		c := graintest.StartWith(t, config)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()

		test(t, ctx, c)
	})
}

// dial returns a client with a session at a silo.
func dial(t testing.TB, c *graintest.Cluster, silo int, principal string) grains.Caller {
	link, err := remote.Keep(remote.Config{
		URLs: "wss://silo/edge", Kinds: hosted(), Logger: slog.New(slog.DiscardHandler), Patience: time.Minute,
		Dial: func(context.Context, string) (session.Conn, error) { return c.Silo(silo).EdgePipe(principal), nil },
	})
	require.NoError(t, err)
	t.Cleanup(func() { link.Close() })
	require.NoError(t, link.AwaitAdmission(t.Context()))

	return wire.NewCaller(link.Engine())
}

func all[E any](t *testing.T, read func(context.Context) (iter.Seq[E], error)) []E {
	t.Helper()
	seq, err := read(t.Context())
	require.NoError(t, err)
	return slices.Collect(seq)
}

// outcome returns the error of a device's change, which comes with the silo's answer.
func outcome(t *testing.T, d *graintest.Device, err error) error {
	t.Helper()

	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	require.NoError(t, d.Flush(ctx))
	refused := d.Refused()
	d.Dismiss(refused...)

	if len(refused) > 0 {
		return refused[0]
	}

	return nil
}

func member(ctx context.Context, r rules.Request[string]) (bool, error) {
	return Members.At(r, r.Key).Contains(ctx, r.Principal)
}

func own(_ context.Context, r rules.Request[string], c Comment) (bool, error) {
	return c.Author == r.Principal, nil
}

// boardRules let anybody join a board. Members may add comments, and remove their own. The moderator may remove all.
func boardRules() []rules.Rule {
	self := func(_ context.Context, r rules.Request[string], name string) (bool, error) {
		return name == r.Principal, nil
	}
	moderator := func(_ context.Context, r rules.Request[string]) (bool, error) { return r.Principal == "moderator", nil }
	return []rules.Rule{
		rules.Read(Members, rules.Anybody), rules.Add(Members, rules.Anybody, self), rules.Remove(Members, rules.Anybody, self),
		rules.Read(Comments, member), rules.Add(Comments, member, own), rules.Remove(Comments, member, own),
		rules.Read(Comments, moderator), rules.Remove(Comments, moderator),
		rules.Call(GetDesk, Desk.Found, rules.SignedIn), rules.Call(GetDesk, Desk.Note, member),
	}
}
