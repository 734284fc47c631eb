package devices

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	allow "github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The only replica of a set is lost. A device has seen its additions, those of the store and those of the ledger.
func TestADeviceRemovesWhatTheSilosHaveLost(t *testing.T) {
	items := variable.Set[string]("items", variable.Replicas(1))
	for name, book := range map[string][]allow.Rule{
		"without rules": nil,
		"with rules":    {allow.Read(items, allow.Anybody), allow.Add(items, allow.Anybody), allow.Remove(items, allow.Anybody)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := graintest.StartWith(t, graintest.Config{
					Silos: 3, Grains: []grains.Kind{variable.SetKind(items, wire.StringCodec[string]())}, Rules: book, Forget: 20 * time.Second,
				})
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				defer cancel()

				var everyOther []string
				for i := range 50 {
					require.NoError(t, items.On(c).Add(ctx, fmt.Sprint(i)))
					if i%2 == 0 {
						everyOther = append(everyOther, fmt.Sprint(i))
					}
				}

				replica := slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return c.Silo(i).Stats().Variables > 0 })
				alice := c.Device("alice") // its silo gets a copy
				hers := items.On(alice)
				require.NoError(t, hers.Add(ctx, "milk", "tea"))
				require.NoError(t, alice.Flush(ctx))
				require.NoError(t, alice.Hold(ctx, hers))

				time.Sleep(2 * time.Second)
				alice.Disconnect()
				require.NoError(t, hers.Remove(ctx, "milk"))
				require.NoError(t, hers.Add(ctx, "tea"))
				require.NoError(t, hers.Remove(ctx, everyOther...))

				c.Kill(replica)
				time.Sleep(40 * time.Second)
				alice.Connect()
				require.NoError(t, alice.Flush(ctx), alice.Status().Waits)
				require.Empty(t, alice.Refused())

				time.Sleep(time.Second)
				require.Equal(t, []string{"tea"}, slices.Sorted(must(items.On(c).All(ctx))))

				// The ledger could give its next dot to somebody else before it applies this change.
				early := crdt.SetOp[string]{Remove: []string{"milk"}, Observed: []crdt.Dot{{Actor: commit.Actor, Counter: 4}}}
				answer := (&commons{Cluster: c, t: t}).push((replica+1)%3, hers.ID(), crdt.AppendSetOp(nil, early, wire.StringCodec[string]()))
				require.Equal(t, commit.CauseLater, answer.Stop)
			})
		})
	}
}

// Each removal names one element, and costs the replica a comparison of all. Those that it has not checked must not count.
func TestACostlyHandInIsTakenInParts(t *testing.T) {
	onCommons(t, 1, func(t *testing.T, c *commons) {
		ctx := t.Context()
		items := c.items.On(c)
		text := wire.StringCodec[string]()

		var all []string
		for i := range 1000 {
			all = append(all, fmt.Sprint(i))
		}

		require.NoError(t, items.Add(ctx, all...))
		var op crdt.SetOp[string]
		require.NoError(t, wire.Of(c).Read(ctx, items.ID(), func(o wire.Object) {
			op = must(crdt.DecodeSet(o.State(), text)).Prepare(crdt.SetOp[string]{Remove: all})
		}))
		op.Remove = all[:1]

		for silo := range 3 {
			answer := c.push(silo, items.ID(), slices.Repeat([][]byte{crdt.AppendSetOp(nil, op, text)}, 200)...)
			require.Zero(t, answer.Stop)
			require.InDelta(t, 50, answer.Receipt.Count, 49)
		}

		require.Equal(t, len(all), must(items.Len(ctx)))
	})
}
