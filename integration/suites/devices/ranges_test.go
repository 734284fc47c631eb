package devices

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	allow "github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
)

type card struct {
	Board  string
	Number int64
}

// cards has one replica, so each silo has other keys.
var cards = variable.By[card](variable.Set[string]("cards", variable.Replicas(1)))

func cardsKind() grains.Kind { return variable.SetKindBy(cards, crdt.StringCodec[string]()) }

func TestANewKeyIsReadAtOnce(t *testing.T) {
	onSilos(t, graintest.Config{Silos: 2}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		require.NoError(t, Notes.At(c, "taken").Add(ctx, "theirs"))
		d := c.Device("ada")
		d.Disconnect()

		for _, key := range []string{"new", "taken"} {
			notes := Notes.At(d, key)
			require.ErrorIs(t, notes.Remove(ctx, "typo"), edge.ErrNotHeld)
			require.NoError(t, errors.Join(d.Create(ctx, notes), notes.Add(ctx, "mine", "typo"), notes.Remove(ctx, "typo", "theirs")))
		}

		d.Restart()
		require.Equal(t, "mine|mine", notesOf(ctx, d, "new", "taken"))
		deliver(ctx, t, d)
		require.Equal(t, "mine|mine theirs", notesOf(ctx, d, "new", "taken"))
	})
}

func TestARangeFollowsItsKeysOnAllSilos(t *testing.T) {
	onSilos(t, graintest.Config{Silos: 3, Grains: []grains.Kind{cardsKind()}}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		var want []card
		write := func(p variable.Place, n int) {
			for range n {
				key := card{"a,b", int64(100 + len(want))}
				require.NoError(t, cards.At(p, key).Add(ctx, "x"))
				want = append(want, key)
			}
			time.Sleep(time.Second)
		}
		require.NoError(t, errors.Join(cards.At(c, card{"a", 1}).Add(ctx, "x"), cards.At(c, card{"a,bc", 1}).Add(ctx, "x")))
		write(c, 70)
		d, other := c.Device("ada"), c.Device("bob")
		board := func(d *graintest.Device) edge.Range[card] { return edge.Under(d.Node, cards, "a,b") }
		has := func(d *graintest.Device) {
			t.Helper()
			require.Equal(t, want, must(board(d).Keys(ctx)))
		}
		require.ErrorContains(t, d.Hold(ctx, edge.Under(d.Node, cards, int64(1))), "use edge.Prefix")
		require.NoError(t, d.Hold(ctx, board(d)))
		has(d)
		require.Len(t, d.Held(), 70)
		write(c, 10)
		write(other, 10)
		has(d)

		d.Disconnect()
		write(d, 1)
		d.Restart()
		has(d)
		require.False(t, must(cards.At(d, card{"a,b", 999}).Contains(ctx, "x")), "the key was not listed")
		write(c, 10)
		d.Connect()
		require.NoError(t, d.CatchUp(ctx))
		has(d)

		deliver(ctx, t, d)
		c.Kill(2)
		require.ErrorIs(t, other.Hold(ctx, board(other)), edge.ErrNotHeld, "a part of the keys is not shown as all")
		has(d)
		c.Restart(2)
		c.Settle()
		write(c, 10)
		require.NoError(t, errors.Join(d.CatchUp(ctx), other.CatchUp(ctx)))
		has(d)
		has(other)

		require.NoError(t, cards.At(c, want[0]).Remove(ctx, "x"))
		want = want[1:]
		time.Sleep(time.Second)
		has(d)
		require.NoError(t, d.Hold(ctx, cards.At(d, want[0])))
		d.Release(board(d))
		require.NoError(t, cards.At(c, card{"a,b", 1}).Add(ctx, "x"))
		time.Sleep(time.Second)
		require.Len(t, d.Held(), 1)
	})
}

func TestARangeHasOnlyWhatMayBeRead(t *testing.T) {
	var secret, unsure, asked atomic.Int64
	var expelled atomic.Bool
	readable := func(_ context.Context, r allow.Request[card]) (bool, error) {
		asked.Add(1)
		if r.Key.Number == unsure.Load() {
			return false, grains.ErrNotExecuted
		}
		return r.Key.Number != secret.Load() && !expelled.Load(), nil
	}

	member := func(_ context.Context, r allow.Request[string]) (bool, error) {
		return r.Key == r.Principal && !expelled.Load(), nil
	}
	config := graintest.Config{Silos: 2, Grains: []grains.Kind{cardsKind()}, Rules: []allow.Rule{
		allow.Read(cards, readable), allow.Under(cards, member), allow.List(Notes, allow.SignedIn), allow.Admin(allow.ByPort),
	}}
	onSilos(t, config, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		for n := range int64(20) {
			require.NoError(t, errors.Join(cards.At(c, card{"ada", 1 + n%3}).Add(ctx, "x"), cards.At(c, card{"bob", n}).Add(ctx, "x")))
		}

		d := c.Device("ada")
		board := edge.Under(d.Node, cards, "ada")
		keys := func() string {
			time.Sleep(2 * time.Second)
			return fmt.Sprint(must(board.Keys(ctx)))
		}

		for _, prefix := range []string{"", "ada", "bob,"} {
			require.ErrorIs(t, d.Hold(ctx, edge.Prefix(d.Node, cards, prefix)), grains.ErrDenied)
		}

		require.NoError(t, d.Hold(ctx, edge.Prefix(d.Node, Notes, "any")))
		secret.Store(2)
		unsure.Store(3)
		require.ErrorIs(t, d.Hold(ctx, board), edge.ErrNotHeld)

		unsure.Store(0)
		require.Equal(t, "[{ada 1} {ada 3}]", keys())
		require.Less(t, asked.Load(), int64(20), "no rule was asked about the other board")

		d.Disconnect()
		require.False(t, must(cards.At(d, card{"ada", 2}).Contains(ctx, "x")), "the device has not heard of it")
		d.Connect()

		require.Equal(t, "[{ada 1} {ada 3}]", keys())
		_, err := cards.At(d, card{"ada", 2}).Contains(ctx, "x")
		require.ErrorIs(t, err, grains.ErrDenied, "online, it does not pass for empty")

		secret.Store(1)
		require.NoError(t, c.Silo(1).Recheck(ctx, cards.At(c, card{"ada", 1}).ID()))
		require.Equal(t, "[{ada 2} {ada 3}]", keys())

		expelled.Store(true)
		require.NoError(t, c.Silo(1).Revoke(ctx, "ada"))
		time.Sleep(5 * time.Second)
		_, err = board.Keys(ctx)
		require.ErrorIs(t, err, grains.ErrDenied)
		require.Empty(t, d.Held())
	})
}

// Whoever knows a key may read it, so the hook only refuses lists. It knows them by their empty key.
func TestAHookSeesAPrefixOnlyIfItAsksForThat(t *testing.T) {
	hook := func(_ context.Context, r grains.Reading) error {
		if r.Variable.Key() == "" && r.Principal != "admin" {
			return errors.New("no lists")
		}
		return nil
	}

	for _, asks := range []bool{false, true} {
		t.Run(fmt.Sprint(asks), func(t *testing.T) {
			onSilos(t, graintest.Config{Silos: 2, AuthorizeRead: hook, AuthorizeRanges: asks}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
				require.NoError(t, Notes.At(c, "secret").Add(variable.WithLevel(ctx, variable.All), "x")) // a device may ask either silo
				for _, principal := range []string{"ada", "admin"} {
					d := c.Device(principal)
					some := edge.Prefix(d.Node, Notes, "s")
					if err := d.Hold(ctx, some); asks || principal == "admin" {
						require.Equal(t, []string{"secret"}, must(some.Keys(ctx)))
					} else {
						require.ErrorIs(t, err, grains.ErrDenied)
						require.ErrorContains(t, err, "AuthorizeRanges")
						require.Empty(t, d.Held())
					}
				}
			})
		})
	}
}

func TestARangeThatWasTooLargeComesBack(t *testing.T) {
	onSilos(t, graintest.Config{Silos: 1}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		notes := func(i int) *variable.SetHandle[string] { return Notes.At(c.Silo(0), fmt.Sprint("b/", i)) }
		for i := range device.MaxHeld + 1 {
			require.NoError(t, notes(i).Add(ctx, "x"))
		}

		d := c.Device("ada")
		board := edge.Prefix(d.Node, Notes, "b/")
		require.ErrorIs(t, d.Hold(ctx, board), grains.ErrTooLarge)

		for i := range device.MaxHeld {
			require.NoError(t, notes(i+1).Remove(ctx, "x"))
		}

		time.Sleep(20 * time.Second)
		require.Equal(t, []string{"b/0"}, must(board.Keys(ctx)))
	})
}

func TestANewRangeIsListedAfterItsFirstChange(t *testing.T) { listNewRange(t, 1) }

func TestANewRangeIsListedWhileTheDeviceWrites(t *testing.T) { listNewRange(t, 50) }

// listNewRange has the right come with the first change, while the silo is about to refuse the first list.
func listNewRange(t *testing.T, writes int) {
	var written atomic.Bool
	recordWrite := func(context.Context, allow.Request[string]) (bool, error) {
		written.Store(true)
		return true, nil
	}

	slow := func(context.Context, allow.Request[string]) (bool, error) {
		defer time.Sleep(time.Second)
		return written.Load(), nil
	}

	book := []allow.Rule{allow.Write(Clicks, recordWrite), allow.Prefix(Notes, slow), allow.Read(Notes, allow.SignedIn), allow.Admin(allow.ByPort)}
	onSilos(t, graintest.Config{Silos: 1, Rules: book}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		d := c.Device("ada")
		board := edge.Prefix(d.Node, Notes, "b/")
		require.NoError(t, errors.Join(d.Create(ctx, board), Notes.At(c, "b/1").Add(ctx, "theirs")))

		for i := range 50 {
			time.Sleep(100 * time.Millisecond)
			if i < writes {
				require.NoError(t, Clicks.At(d, "b").Add(ctx, 1))
			}
		}

		require.Equal(t, []string{"b/1"}, must(board.Keys(ctx)))
	})
}

func TestANewKeyWithoutARightOutlastsKeep(t *testing.T) {
	onSilos(t, graintest.Config{Silos: 1, Rules: []allow.Rule{allow.Admin(allow.ByPort)}}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		d := c.DeviceWith("ada", edge.Config{Keep: 10 * time.Second})
		require.NoError(t, d.Create(ctx, Notes.At(d, "draft")))
		time.Sleep(20 * time.Second)
		require.Empty(t, notesOf(ctx, d, "draft"))
	})
}

func TestCatchUpNamesARangeThatTheSiloLacks(t *testing.T) {
	onSilos(t, graintest.Config{Silos: 1}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		d := c.DeviceWith("ada", edge.Config{Grains: append(Shared(), cardsKind())})
		require.ErrorIs(t, d.Hold(ctx, edge.Under(d.Node, cards, "b")), edge.ErrNotHeld)
		require.ErrorIs(t, d.CatchUp(ctx), grains.ErrNoSuchKind)
	})
}

func TestRangesCountForQuotas(t *testing.T) {
	withQuota(t, 1, silo.Quota{Readers: 1, Held: 2}, func(t *testing.T, c *graintest.Cluster, _ *silo.Quota) {
		d := c.Device("bob")
		ctx := t.Context()
		for _, key := range []string{"a/1", "b/1", "b/2", "b/3"} {
			require.NoError(t, Clicks.At(c, key).Add(ctx, 1))
		}

		a := edge.Prefix(d.Node, Clicks, "a/")
		b := edge.Prefix(d.Node, Clicks, "b/")
		require.NoError(t, d.Hold(ctx, a))
		require.ErrorContains(t, d.Hold(ctx, b), "quota (Readers)")

		d.Release(a)
		require.ErrorContains(t, d.Hold(ctx, b), "quota (Held)")
	})
}

func TestARangeOfLongKeysComesInPages(t *testing.T) {
	onSilos(t, graintest.Config{Silos: 2, MaxMessage: 16 << 10}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		var want []string
		for i := range 100 {
			want = append(want, fmt.Sprintf("b/%04000d", i))
			require.NoError(t, Lonely.At(c, want[i]).Add(ctx, "x"))
		}

		d := c.Device("ada")
		all := edge.Prefix(d.Node, Lonely, "b/")
		require.NoError(t, d.Hold(ctx, all))
		require.True(t, slices.Equal(want, must(all.Keys(ctx))))
	})
}

func TestARangeHasTheRemovalsOfItsEmptiedKeys(t *testing.T) {
	guests := variable.By[string](variable.RWSet[string]("guests", variable.Replicas(1)))
	kinds := []grains.Kind{variable.RWSetKindBy(guests, crdt.StringCodec[string]())}
	onSilos(t, graintest.Config{Silos: 3, Grains: kinds}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		maker, d := c.Device("ada"), c.Device("bob")
		require.NoError(t, maker.Group(ctx, func(ctx context.Context) (err error) {
			for _, key := range shelves {
				err = errors.Join(err, guests.At(maker, key).Remove(ctx, "carol"))
			}
			return err
		}))

		deliver(ctx, t, maker)
		all := edge.Prefix(d.Node, guests, "")
		require.NoError(t, d.Hold(ctx, all))
		require.Empty(t, must(all.Keys(ctx)))

		d.Disconnect()
		d.Release(guests.At(d, shelves[0])) // the range keeps it

		for _, key := range shelves {
			require.NoError(t, guests.At(d, key).Add(ctx, "carol"))
		}

		deliver(ctx, t, d)
		for _, key := range shelves {
			require.True(t, must(guests.At(c, key).Contains(ctx, "carol")), key)
		}
	})
}
