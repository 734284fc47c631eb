package regions

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
)

// pricesOf returns a record of Prices with n entries, whose values have a size.
func pricesOf(n, size int) cluster.Record {
	var entries []string
	for i := range n {
		entries = append(entries, fmt.Sprintf(`{"key":"%02d","value":"%s"}`, i, strings.Repeat("x", size)))
	}
	return cluster.Record{Kind: "prices", Value: []byte("[" + strings.Join(entries, ",") + "]")}
}

// hasPrice reports whether the region has the entry of pricesOf with an index.
func (r *region) hasPrice(i int) bool {
	_, held, err := Prices.On(r).Get(r.w.ctx, fmt.Sprintf("%02d", i))
	return held && err == nil
}

func TestAnImportKeepsToTheLimitOfGlobalWrites(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		large := func(c *silo.Config) { c.MaxMessage = 4 << 20 }
		eu, us := w.start("eu", 1, large), w.start("us", 1, large)
		data := must(eu.operator.Data(w.ctx))
		_, err := data.CheckImport(w.ctx, []cluster.Record{pricesOf(1, 2<<20)}, cluster.PutOptions{})
		require.ErrorContains(t, err, "the limit for a global variable")
		require.Equal(t, cluster.Created, must(data.Import(w.ctx, []cluster.Record{pricesOf(3, 800<<10)}, cluster.PutOptions{}))[0].Outcome)

		w.eventually("the import has arrived", func() bool { return us.hasPrice(0) && us.hasPrice(2) })
	})
}

func TestAnImportWhoseSiloFailsBetweenWritesCanBeCompleted(t *testing.T) {
	const entries = 20 // each takes a write
	simulated(t, "eu us", func(t *testing.T, w *world) {
		small := func(c *silo.Config) { c.MaxMessage = 64 << 10 }
		eu, us := w.start("eu", 3, small), w.start("us", 1, small)
		data := must(eu.operator.Data(w.ctx))
		whole := []cluster.Record{pricesOf(entries, 48<<10)}

		var asked atomic.Value
		eu.network.Messages.Tamper(func(from, to string, service actor.Service) (bool, time.Duration) {
			if from == "operator:1" && service == link.ServiceRecords {
				asked.Store(to)
			}

			if strings.HasPrefix(from, "eu-") && strings.HasPrefix(to, "eu-") {
				return false, 50 * time.Millisecond
			}

			return false, 0
		})

		var results []cluster.PutResult
		var err error
		var importing sync.WaitGroup
		importing.Go(func() { results, err = data.Import(w.ctx, whole, cluster.PutOptions{}) })
		w.eventually("the first write is made", func() bool { return eu.hasPrice(0) })
		eu.kill(slices.IndexFunc(eu.configs, func(c silo.Config) bool { return c.Advertise == asked.Load() }))
		importing.Wait()
		require.ErrorIs(t, err, grains.ErrUnknown)
		require.Equal(t, cluster.InDoubt, results[0].Outcome)
		require.Equal(t, cluster.Kept, must(data.Import(w.ctx, whole, cluster.PutOptions{}))[0].Outcome, "a part is not taken for the whole")

		rest := must(data.Entries(whole[0]))
		results = must(data.CheckImport(w.ctx, rest, cluster.PutOptions{Create: true}))
		require.Equal(t, []cluster.PutOutcome{cluster.Unchanged, cluster.Created}, []cluster.PutOutcome{results[0].Outcome, results[entries-1].Outcome})
		require.Equal(t, cluster.Replaced, must(data.Import(w.ctx, whole, cluster.PutOptions{Overwrite: true}))[0].Outcome)

		for i := range entries {
			w.eventually("the import has arrived", func() bool { return us.hasPrice(i) })
		}
	})
}
