package regions

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/suites/regions/builds/base"
	"github.com/martinelli-go/martinelli/integration/suites/regions/builds/cents"
	"github.com/martinelli-go/martinelli/integration/suites/regions/builds/stock"
	"github.com/martinelli-go/martinelli/txn"
)

// conflict is what a region with the build stock says about eu with the build cents.
const conflict = `in region "eu", field 3 of Item in the value of variable items is stored as Cents, but this build reads it as Stock`

var tea = cents.Item{Name: "Tea", Cents: 300}

func withBuild(kinds []grains.Kind, accept ...string) func(*silo.Config) {
	return func(c *silo.Config) {
		c.Grains = kinds
		c.AcceptSchemas = accept
	}
}

// deploy restarts each silo with another build.
func (r *region) deploy(kinds []grains.Kind, accept ...string) {
	r.w.t.Helper()
	for i := range r.silos {
		r.deployOn(i, kinds, accept...)
	}
}

func (r *region) deployOn(i int, kinds []grains.Kind, accept ...string) {
	r.w.t.Helper()
	r.stop(i)
	require.NoError(r.w.t, r.restart(i, withBuild(kinds, accept...)))
}

// awaitPause waits until the link from a region is paused, and its problem has a text.
func (r *region) awaitPause(from, text string) {
	r.w.t.Helper()
	r.w.eventually(fmt.Sprintf("the link from %s is paused with: %s", from, text), func() bool {
		for _, l := range r.status().Region.Links {
			if l.Region == from && l.State == "paused" && strings.Contains(l.Problem, text) {
				return true
			}
		}

		return false
	})
}

// requireNoItems checks that the build stock has been shown no value of the build cents.
func (r *region) requireNoItems() {
	r.w.t.Helper()
	item, found, err := stock.Items.On(r.silos[0]).Get(r.w.ctx, "tea")
	require.False(r.w.t, must(found, err), "it reads %+v", item)
}

func (r *region) awaitTea() {
	r.w.t.Helper()
	r.w.eventually("the item has arrived in "+r.name, func() bool {
		item, _, err := cents.Items.On(r.silos[0]).Get(r.w.ctx, "tea")
		return err == nil && item == tea
	})
}

// tag changes the field that only the build cents has.
func tag(ctx context.Context, p variable.Place) error {
	return cents.Cards.On(p).Mutate(ctx, func(c *cents.Card, as *crdt.Minter) (*cents.Card, error) {
		return &cents.Card{Tags: c.Tags.Add(as, "new")}, nil
	})
}

func (r *region) awaitTagging() {
	r.w.t.Helper()
	r.w.eventually(r.name+" takes the new field", func() bool { return tag(r.w.ctx, r.silos[0]) == nil })
}

func TestAConflictOfSchemasPausesTheLink(t *testing.T) {
	for _, path := range []string{"entries", "states"} {
		t.Run(path, func(t *testing.T) {
			simulated(t, "eu us", func(t *testing.T, w *world) {
				eu := w.start("eu", 1, withBuild(cents.Grains()), shortLog)
				require.NoError(t, cents.Items.On(eu.silos[0]).Set(w.ctx, "tea", tea))

				for i := 0; path == "states" && i < 100; i++ {
					require.NoError(t, Total.On(eu).Add(w.ctx, 1))
				}

				w.cut("eu", "us") // a new region whose link pauses would not serve
				us := w.start("us", 1, withBuild(stock.Grains()))
				w.awaitTotal(0, us)
				w.heal()
				us.awaitPause("eu", conflict)
				time.Sleep(10 * time.Second)
				us.requireNoItems()

				us.deploy(cents.Grains(), "items", "records")
				us.awaitTea()
				us.deploy(cents.Grains())
				us.awaitHealth()
				eu.awaitHealth()
			})
		})
	}
}

// The build of asia fits both others. It forwards the writes of eu, which us has never heard.
func TestAConflictOfSchemasPausesForwardedWrites(t *testing.T) {
	simulated(t, "eu us asia", func(t *testing.T, w *world) {
		w.cut("eu", "us")
		eu := w.start("eu", 1, withBuild(base.Grains()))
		us := w.start("us", 1, withBuild(stock.Grains()))
		asia := w.start("asia", 1, withBuild(base.Grains()))
		require.NoError(t, Total.On(eu).Add(w.ctx, 1))
		w.awaitTotal(1, us)
		w.cut("us", "asia")
		eu.deploy(cents.Grains(), "items", "records") // asia has told it of the conflict
		require.NoError(t, cents.Items.On(eu.silos[0]).Set(w.ctx, "tea", tea))
		require.NoError(t, Total.On(eu.silos[0]).Add(w.ctx, 1))

		w.awaitTotal(2, asia)
		eu.destroy()
		w.heal()
		us.awaitPause("asia", conflict)
		us.requireNoItems()

		require.NoError(t, us.operator.RemoveRegion(w.ctx, "eu"))
		w.awaitTotal(2, us)
	})
}

func TestAConflictOfSchemasIsAWarningBeforeAnyWrite(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 1, withBuild(cents.Grains()))
		us := w.start("us", 1, withBuild(stock.Grains()))
		us.awaitWarning(conflict)
		eu.awaitWarning("is stored as Stock, but this build reads it as Cents")
		require.NoError(t, Total.On(eu).Add(w.ctx, 1))
		w.awaitTotal(1, us)

		w.cut("eu", "us")
		us.deploy(stock.Grains())
		us.awaitWarning(conflict)
	})
}

// The values have arrived while the build of us had no such field.
func TestABuildThatWouldMisreadAnotherRegionDoesNotStart(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 1, withBuild(cents.Grains()))
		us := w.start("us", 1, withBuild(base.Grains()))
		require.NoError(t, cents.Items.On(eu.silos[0]).Set(w.ctx, "tea", tea))
		require.NoError(t, Total.On(eu).Add(w.ctx, 1))
		w.awaitTotal(1, us)
		eu.destroy()
		err := us.restart(0, withBuild(stock.Grains()))
		require.ErrorAs(t, err, new(*silo.WrongBuild))
		require.ErrorContains(t, err, conflict)
		require.NoError(t, us.restart(0, withBuild(cents.Grains())), "the refused build has left no trace")

		us.awaitTea()
	})
}

// The field was written while all regions had it. One of them goes back before the write arrives.
func TestARollbackAfterAFieldWasWrittenPausesTheLink(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 1, withBuild(cents.Grains()))
		us := w.start("us", 1, withBuild(base.Grains()))
		us.deploy(cents.Grains())
		time.Sleep(10 * time.Second)
		w.cut("eu", "us")
		require.NoError(t, tag(w.ctx, eu.silos[0]))
		require.NoError(t, Total.On(eu).Add(w.ctx, 1))

		us.deploy(base.Grains())
		w.heal()
		us.awaitPause("eu", "cards (field 3)")
		w.eventually("eu refuses the field", func() bool { return errors.As(tag(w.ctx, eu.silos[0]), new(*variable.NotEverywhere)) })
		us.deploy(cents.Grains())
		w.awaitTotal(1, us)
	})
}

// When us writes the field, only eu knows that asia lacks it.
func TestAFieldThatAThirdRegionLacksIsStillJoined(t *testing.T) {
	simulated(t, "eu us asia", func(t *testing.T, w *world) {
		w.cut("us", "asia")
		w.cut("us", "eu")
		eu := w.start("eu", 1, withBuild(cents.Grains()))
		us := w.start("us", 1, withBuild(cents.Grains()))
		w.start("asia", 1, withBuild(base.Grains()))
		w.eventually("eu knows the build of asia", func() bool { return eu.status().Region.Links[0].State == "works" })
		us.awaitTagging()
		require.NoError(t, Total.On(us).Add(w.ctx, 1))

		w.heal()
		w.awaitTotal(1, eu)
	})
}

// The leader runs the link, and its own build fits.
func TestAConflictOfOneSiloPausesTheLink(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		w.cut("eu", "us")
		eu := w.start("eu", 1, withBuild(cents.Grains()))
		us := w.start("us", 3, withBuild(base.Grains()))
		trial := (us.leader() + 1) % 3
		us.deployOn(trial, stock.Grains())
		require.NoError(t, cents.Items.On(eu.silos[0]).Set(w.ctx, "tea", tea))
		require.NoError(t, Total.On(eu).Add(w.ctx, 1))

		w.heal()
		us.awaitPause("eu", conflict)
		us.deployOn(trial, base.Grains())
		w.awaitTotal(1, us)
	})
}

func TestAFieldThatARegionLacksIsNotWritten(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 3, withBuild(base.Grains()))
		us := w.start("us", 3, withBuild(base.Grains()))
		eu.awaitHealth()
		requireRefused := func() {
			t.Helper()
			for _, s := range eu.silos {
				txnErr := txn.Atomic(w.ctx, s, func(ctx context.Context) error { return tag(ctx, s) })
				for _, err := range []error{tag(w.ctx, s), txnErr} {
					require.ErrorAs(t, err, new(*variable.NotEverywhere))
					require.ErrorContains(t, err, "cards (field 3)")
					require.ErrorContains(t, err, "silos in region us")
				}
			}
		}
		w.cut("eu", "us")
		eu.deploy(cents.Grains())
		requireRefused()
		require.NoError(t, cents.Cards.On(eu.silos[0]).Mutate(w.ctx, func(c *cents.Card, as *crdt.Minter) (*cents.Card, error) {
			return &cents.Card{Phones: c.Phones.Add(as, "123")}, nil
		}))
		w.heal()

		us.deployOn(0, cents.Grains())
		us.deployOn(1, cents.Grains())
		time.Sleep(10 * time.Second)
		requireRefused()

		// So a rollback leaves nothing in the log that stops the link.
		us.deploy(base.Grains())
		eu.deploy(base.Grains())
		require.NoError(t, Total.On(eu.silos[0]).Add(w.ctx, 1))
		w.awaitTotal(1, us)

		eu.deploy(cents.Grains())
		requireRefused()
		require.NoError(t, eu.operator.RemoveRegion(w.ctx, "us"))
		eu.awaitTagging()
	})
}

// The new build adds fields of each sort, and widens an integer.
func TestACompatibleBuildIsDeployedRegionByRegion(t *testing.T) {
	simulated(t, "eu us asia", func(t *testing.T, w *world) {
		var all []*region
		for i, name := range w.names {
			all = append(all, w.start(name, 3-2*min(i, 1), withBuild(base.Grains())))
		}

		require.NoError(t, base.Records.On(all[0].silos[0]).Set(w.ctx, "tea", base.Item{Name: "Tea"}))
		var total int64
		for _, r := range all {
			for i := range r.silos {
				r.deployOn(i, cents.Grains())
				s := r.silos[i]
				require.NoError(t, cents.Items.On(s).Set(w.ctx, "tea", tea))

				// Any build keeps the fields of a record that it lacks, so this needs no upgrade of the others.
				require.NoError(t, cents.Records.On(s).Update(w.ctx, "tea", func(item *cents.Item) { item.Cents++ }))
				_ = tag(w.ctx, s) // refused until the last silo has the field
				require.NoError(t, Total.On(s).Add(w.ctx, 1))
				total++
				w.awaitTotal(total, all...)
			}
		}

		for _, r := range all {
			r.awaitTagging()
			r.awaitHealth()
			record, _, err := cents.Records.On(r.silos[0]).Get(w.ctx, "tea")
			require.Equal(t, cents.Item{Name: "Tea", Cents: total}, must(record, err))
		}

		require.NotContains(t, w.logged(), "its link is paused")
	})
}

// withLargeSchema adds to the struct Item the earlier names of a field, which cannot be compressed.
func withLargeSchema(s *wire.Schema, kinds []grains.Kind) func(*silo.Config) {
	item := s.Types["Item"]
	item.Fields = slices.Clone(item.Fields)
	for range 10_000 {
		item.Fields[0].Was = append(item.Fields[0].Was, rand.Text())
	}

	s.Types["Item"] = item
	return withBuild(wire.WithSchema(s, kinds))
}

// The schemas take some 300 KiB, which the link carries in 15 seconds.
func TestLargeSchemasPassAProxyAndASlowLink(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 1, withLargeSchema(cents.GrainSchema(), cents.Grains()))
		require.NoError(t, cents.Items.On(eu.silos[0]).Set(w.ctx, "tea", tea))

		us := w.start("us", 1, withBuild(stock.Grains()), func(c *silo.Config) {
			inner := c.Region.Transport
			c.Region.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
				answer, err := inner.RoundTrip(r)
				if err != nil {
					return nil, err
				}

				if size := len(fmt.Sprint(r.Header, answer.Header)); size > 1<<10 {
					t.Errorf("the headers take %d bytes", size)
				}

				answer.Body = slowBody{answer.Body}
				return answer, nil
			})
		})

		us.awaitPause("eu", conflict)
	})
}

// slowBody passes 20 KiB per second.
type slowBody struct{ io.ReadCloser }

func (b slowBody) Read(to []byte) (int, error) {
	n, err := b.ReadCloser.Read(to[:min(len(to), 1<<10)])
	time.Sleep(time.Duration(n) * time.Second / (20 << 10))
	return n, err
}
