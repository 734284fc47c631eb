package streams

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/market"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// seen waits until a grain has received as many events, and returns what it has received.
func seen(t *testing.T, of interface {
	Seen(context.Context) (market.Seen, error)
}, events int) (all market.Seen) {
	t.Helper()
	require.Eventually(t, func() bool {
		var err error
		all, err = of.Seen(t.Context())
		return err == nil && len(all.Items) >= events
	}, 2*time.Minute, 50*time.Millisecond, "%d events of %d: %v", len(all.Items), events, all.Items)

	return all
}

// Grains and clients publish. The events of a key reach its grain in their order, although silos die and the method fails
// at first.
func TestStreams(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, market.Grains())
		ctx := t.Context()
		const shops, sales = 20, 30
		var want []string
		for i := range sales {
			if i == sales/3 {
				c.Kill(0)
			}

			item := fmt.Sprint("item ", i)
			if i%10 == 5 {
				item = "hard " + item
			}

			want = append(want, item)
			for n := range shops {
				shop := market.ShopID(fmt.Sprintf("shop %d, *.>", n))
				if i%2 == 0 {
					require.NoError(t, market.Sales.At(c, shop).Publish(ctx, market.Sale{Item: item}))
				} else {
					require.Eventually(t, func() bool { return market.GetShop(c, shop).Sell(ctx, market.Sale{Item: item}) == nil }, time.Minute, time.Second)
				}
			}
		}

		c.Restart(0)
		for n := range shops {
			all := seen(t, market.GetReport(c, market.ShopID(fmt.Sprintf("shop %d, *.>", n))), sales)
			require.Equal(t, want, slices.Compact(all.Items))
		}

		require.NoError(t, market.Notes.On(c).Publish(ctx, "rain"))
		require.Equal(t, []string{"rain"}, seen(t, market.GetDiary(c, ""), 1).Items)
	})
}

// An event that a transaction publishes appears exactly once if the transaction commits, and not at all otherwise.
func TestPublishingInBlocks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, market.Grains())
		ctx := t.Context()
		shop := market.GetShop(c, "ghent")
		require.Error(t, shop.SellAll(ctx, []market.Sale{{Item: "undone"}, {}}))
		require.NoError(t, shop.SellAll(ctx, []market.Sale{{Item: "a"}, {Item: "b"}}))
		all := seen(t, market.GetReport(c, "ghent"), 2)
		time.Sleep(time.Minute)
		all = seen(t, market.GetReport(c, "ghent"), 2)
		slices.Sort(all.Items)
		require.Equal(t, []string{"a", "b"}, all.Items)
	})
}

// A grain that subscribes by itself goes on from the position that it has stored, on another silo too, and may go back.
func TestSubscribing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, market.Grains())
		ctx := t.Context()
		sell := func(from, to int) {
			for i := from; i < to; i++ {
				require.NoError(t, market.Sales.At(c, "ghent").Publish(ctx, market.Sale{Item: fmt.Sprint(i)}))
				require.NoError(t, market.Sales.At(c, "bruges").Publish(ctx, market.Sale{Item: "another's"}))
			}
		}

		sell(0, 5)
		a := market.GetAuditor(c, "ann")
		require.NoError(t, a.Follow(ctx, "ghent", stream.Start))
		first := seen(t, a, 5)

		for i := range 3 { // wherever the grain was
			c.Kill(i)
			sell(5+i, 6+i)
			seen(t, a, 6+i)
			c.Restart(i)
		}

		require.Equal(t, "0 1 2 3 4 5 6 7", strings.Join(seen(t, a, 8).Items, " "))
		require.NoError(t, a.Follow(ctx, "ghent", first.Last)) // back
		require.Equal(t, "5 6 7", strings.Join(seen(t, a, 3).Items, " "))
	})
}

// A client reads a stream by itself, from any position.
func TestReadingStreams(t *testing.T) {
	t.Parallel()

	c := graintest.Start(t, 2, market.Grains())
	ctx := t.Context()
	for i := range 200 {
		require.NoError(t, market.Sales.At(c, "ghent").PublishOnce(ctx, fmt.Sprint(i/2), market.Sale{Item: fmt.Sprint(i)}))
	}

	for _, place := range []grains.Caller{c, c.Silo(0)} {
		var after stream.Position
		for _, from := range []int{0, 50} {
			next := from
			for e, err := range market.Sales.At(place, "ghent").Events(ctx, after) {
				require.NoError(t, err)
				require.Equal(t, fmt.Sprint(2*next), e.Value.Item)
				require.Greater(t, e.At, after)

				next++
				if next == 50 {
					after = e.At
				}

				if next == from+50 {
					break
				}
			}
		}
	}
}

func TestStreamsThatCannotBe(t *testing.T) {
	t.Parallel()

	c := graintest.Start(t, 1, market.Grains())
	var invalid *grains.Invalid
	for _, name := range []string{"", "a b", "a.b", "a*", strings.Repeat("a", 65), "é"} {
		require.ErrorAs(t, stream.Of[string](name).On(c).Publish(t.Context(), "x"), &invalid, "%q", name)
		require.Contains(t, invalid.Error(), `"sales"`)
	}

	require.ErrorAs(t, market.Sales.At(c, market.ShopID(strings.Repeat("é", 500))).Publish(t.Context(), market.Sale{}), &invalid)
	require.ErrorAs(t, market.Notes.On(c).PublishOnce(t.Context(), strings.Repeat("x", 129), "x"), &invalid)
	require.ErrorIs(t, stream.Of[string]("unknown").On(c).Publish(t.Context(), "x"), grains.ErrNoSuchKind)
	require.ErrorIs(t, stream.Of[int]("notes").On(c).Publish(t.Context(), 1), grains.ErrNoSuchKind)
}

// Programs in other languages can publish anything.
func TestASubscriptionSkipsWhatCannotBeDecoded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		events := stream.NewMemory()
		c := graintest.StartWith(t, graintest.Config{Grains: market.Grains(), Streams: events})
		log, err := events.Open(wire.EventSite{})
		require.NoError(t, err)
		_, err = log.Append(t.Context(), "sales", wire.Event{Key: "ghent", Data: []byte{0xff}})
		require.NoError(t, err)
		require.NoError(t, market.Sales.At(c, "ghent").Publish(t.Context(), market.Sale{Item: "good"}))

		a := market.GetAuditor(c, "ann")
		require.NoError(t, a.Follow(t.Context(), "ghent", stream.Start))
		require.Equal(t, []string{"good"}, seen(t, a, 1).Items)
	})
}

func TestEventsOfBlocksKeepTheirOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, market.Grains())
		var want []string
		for i := range 40 {
			want = append(want, fmt.Sprint(i, "a"), fmt.Sprint(i, "b"))
			require.NoError(t, market.GetShop(c, "ghent").SellAll(t.Context(), []market.Sale{{Item: want[2*i]}, {Item: want[2*i+1]}}))
		}

		require.Equal(t, want, seen(t, market.GetReport(c, "ghent"), len(want)).Items)
	})
}

func TestASiloWithoutAMajorityStopsWhileSubscribersSave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 2, market.Grains())
		c.Kill(0)

		for i := range 50 {
			require.NoError(t, market.Sales.At(c.Silo(1), market.ShopID(fmt.Sprint(i))).Publish(t.Context(), market.Sale{}))
		}

		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()

		require.NoError(t, c.Stop(ctx, 1))
		require.NoError(t, ctx.Err())
	})
}
