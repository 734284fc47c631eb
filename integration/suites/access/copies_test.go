package access

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// The watchers and queries of a variable share one copy on each node. These tests show that no reader can tell.

func numbered(from, to int) (items []string) {
	for i := from; i < to; i++ {
		items = append(items, fmt.Sprintf("%06d", i))
	}
	return items
}

// streamed starts an event stream, and returns the channel of all that it has got when it ends.
func streamed(ctx context.Context, s *silo.Silo, principal, path string) <-chan string {
	ended := make(chan string, 1) // one: the test may not receive
	go func() { ended <- askQuery(ctx, s, principal, path, "text/event-stream").Body.String() }()
	time.Sleep(100 * time.Millisecond)
	return ended
}

func TestOneReaderOfACopyLosesItsRight(t *testing.T) {
	for _, path := range []string{"/variables/items/board", "/queries/items/board"} {
		for _, changes := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				c, expelled, _ := board(t)
				ctx, stop := context.WithCancel(t.Context())
				defer stop()

				require.NoError(t, Items.At(c, "board").Add(ctx, "milk"))
				alice := streamed(ctx, c.Silo(2), "alice", path)
				bob := streamed(ctx, c.Silo(2), "bob", path)
				expelled.Store("bob", true)
				require.Equal(t, http.StatusForbidden, askQuery(ctx, c.Silo(2), "bob", path, "").Code)

				if !changes {
					time.Sleep(6 * time.Second)
					require.Len(t, bob, 1)
				}

				require.NoError(t, Items.At(c, "board").Add(ctx, "secret"))
				time.Sleep(time.Second)
				require.Len(t, bob, 1)

				got := <-bob
				require.Contains(t, got, "milk")
				require.NotContains(t, got, "secret")

				stop()
				require.Contains(t, <-alice, "secret")
			})
		}
	}
}

func TestAReadThroughACopyIsFresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, Grains())
		ctx := t.Context()
		device := c.Device("alice")
		streamed(ctx, c.Silo(1), "alice", "/variables/items/k")

		for i, item := range numbered(0, 20) {
			require.NoError(t, Items.At(c, "k").Add(variable.WithLevel(ctx, variable.All), item))
			for _, path := range []string{"/variables/items/k", "/queries/items/k"} {
				require.Contains(t, askQuery(ctx, c.Silo(1), "bob", path, "").Body.String(), item)
			}

			for _, p := range []variable.Place{c, c.Silo(0), c.Silo(2)} {
				require.Equal(t, i+1, must(query.At(p, Items, "k").Page(ctx, "")).Total)
			}

			require.NoError(t, Items.At(device, "own").Add(ctx, item))
			require.Equal(t, i+1, must(query.At(device, Items, "own").Page(ctx, "")).Total)
		}

		// The copy of a silo that is alone would answer, but a majority does not.
		c.Kill(1)
		c.Kill(2)
		_, err := query.At(c.Silo(0), Items, "k").Page(variable.WithLevel(ctx, variable.Majority), "")
		require.ErrorIs(t, err, grains.ErrNotExecuted)
	})
}

func TestAQueryOfADeletedVariableIsEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		require.NoError(t, Items.At(c, "k").Add(ctx, "milk"))
		require.Equal(t, 1, must(query.At(c, Items, "k").Page(ctx, "")).Total)
		require.NoError(t, Items.Delete(ctx, c.Silo(0), "k"))
		time.Sleep(time.Second)

		for _, p := range []variable.Place{c, c.Silo(0)} {
			page, err := query.At(p, Items, "k").Page(ctx, "")
			require.NoError(t, err)
			require.Zero(t, page.Total)
		}

		require.JSONEq(t, `{"items":[],"total":0,"next":""}`, askQuery(ctx, c.Silo(0), "bob", "/queries/items/k", "").Body.String())
	})
}

func TestAnIdleCopyDoesNotFetchAReleasedVariable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		device := c.Device("alice")
		for _, key := range numbered(0, 50) { // The copy's first poll races with Release.
			must(query.At(device, Items, key).Page(ctx, ""))
			device.Release(Items.At(device, key))
		}

		time.Sleep(time.Second)
		require.Empty(t, device.Held())
	})
}

func TestAPrincipalPaysOnceForACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 1, Grains: Grains(), Quota: silo.Quota{Memory: 2 << 20}})
		ctx := t.Context()
		for _, key := range []string{"a", "b"} {
			require.NoError(t, Items.At(c, key).Add(ctx, numbered(0, 5000)...)) // Its copy takes more than half of the quota.
		}

		for range 10 {
			require.Empty(t, streamed(ctx, c.Silo(0), "alice", "/queries/items/a"))
		}

		require.Equal(t, http.StatusTooManyRequests, askQuery(ctx, c.Silo(0), "alice", "/queries/items/b", "").Code)
		require.Equal(t, http.StatusOK, askQuery(ctx, c.Silo(0), "bob", "/queries/items/b", "").Code)
	})
}

// The queries keep only a window of their matches. Removals use that up, and a slow one gets many changes at once.
func TestLiveQueriesOfOneCopyFollowAModel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		items := Items.At(c, "k")
		source := query.At(c, Items, "k")
		random := rand.New(rand.NewPCG(1, 2))

		model := map[string]bool{}
		for _, item := range numbered(0, 400) {
			model[item] = true
		}

		require.NoError(t, items.Add(ctx, numbered(0, 400)...))
		const size = 3
		first := query.Query[string]("").Size(size)
		queries := map[string]query.Query[string]{"": first, "000099": first.After(must(source.Page(ctx, first.Size(100))).Next)}

		var shown sync.Map
		for after, q := range queries {
			for _, pause := range []time.Duration{0, time.Second} {
				go func() {
					for page, err := range source.Watch(ctx, q) {
						if err != nil {
							assert.Error(t, ctx.Err(), err)
							return
						}

						shown.Store(fmt.Sprint(after, pause), page)
						select {
						case <-time.After(pause):
						case <-ctx.Done():
						}
					}
				}()
			}
		}

		check := func(pause time.Duration) {
			all := slices.Sorted(maps.Keys(model))
			for after := range queries {
				rest := slices.DeleteFunc(slices.Clone(all), func(item string) bool { return item <= after })
				got, _ := shown.Load(fmt.Sprint(after, pause))
				page := got.(query.Page[string])
				require.Equal(t, fmt.Sprint(rest[:min(size, len(rest))], len(all), len(rest) > size), fmt.Sprint(page.Items, page.Total, page.Next != ""))
			}

			var page struct{ Total int }
			require.NoError(t, json.Unmarshal(askQuery(ctx, c.Silo(0), "bob", "/queries/items/k", "").Body.Bytes(), &page))
			require.Equal(t, len(all), page.Total)
		}

		for step := range 120 {
			all := slices.Sorted(maps.Keys(model))
			from, _ := slices.BinarySearch(all, []string{"", "000100"}[step%2])
			removed := all[from:min(from+random.IntN(10), len(all))]
			added := fmt.Sprintf("%06d", random.IntN(500))

			for _, item := range removed {
				delete(model, item)
			}

			model[added] = true
			require.NoError(t, items.Change(ctx, []string{added}, removed))
			time.Sleep(20 * time.Millisecond)
			check(0)
		}

		time.Sleep(time.Second)
		check(time.Second)
	})
}
