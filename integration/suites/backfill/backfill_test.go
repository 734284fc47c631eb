package backfill

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var first, second, third = Build{Number: 1}, Build{Number: 2}, Build{Number: 3}

// tested is a cluster in simulated time, whose steps must succeed.
type tested struct {
	*Cluster
	t *testing.T
}

func run(t *testing.T, base silo.Config, b Build, test func(*testing.T, tested)) {
	synctest.Test(t, func(t *testing.T) {
		c, err := Start(t.Context(), base, b)
		require.NoError(t, err)
		defer c.Stop()
		test(t, tested{c, t})
	})
}

// replace replaces some silos, or all, one after the other.
func (c tested) replace(b Build, states state.Provider, silos ...int) {
	c.t.Helper()
	if silos == nil {
		silos = []int{0, 1, 2}
	}

	for _, i := range silos {
		require.NoError(c.t, c.Replace(c.t.Context(), i, b, states))
	}
}

func (c tested) await(wanted func(cluster.Migration) bool) []cluster.Migration {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()

	all, err := c.Await(ctx, wanted)
	require.NoError(c.t, err)
	return all
}

func in(phase link.MigrationPhase) func(cluster.Migration) bool {
	return func(m cluster.Migration) bool { return m.Phase == phase }
}

func (c tested) do(n int, op Op) int64 {
	c.t.Helper()
	euros, err := Do(c.t.Context(), c.Silo(n), Key(n), op)
	require.NoError(c.t, err)
	return euros
}

// fill gives the n-th of some purses n euros in each field.
func (c tested) fill(purses int, fields ...Field) {
	c.t.Helper()
	var calls errgroup.Group
	for n := range purses {
		calls.Go(func() (err error) {
			for i := 0; i < len(fields) && err == nil; i++ {
				_, err = Do(c.t.Context(), c.Silo(n), Key(n), Op{Field: fields[i], Set: true, Euros: int64(n)})
			}
			return err
		})
	}

	require.NoError(c.t, calls.Wait())
}

// has checks the amounts of some purses.
func (c tested) has(purses int, amount func(n int, f Field) int64, fields ...Field) {
	c.t.Helper()
	var calls errgroup.Group
	for n := range purses {
		for _, f := range fields {
			calls.Go(func() error {
				euros, err := Do(c.t.Context(), c.Silo(n), Key(n), Op{Field: f})
				if err == nil && euros != amount(n, f) {
					err = fmt.Errorf("field %d of purse %d has %d euros, want %d", f, n, euros, amount(n, f))
				}
				return err
			})
		}
	}

	require.NoError(c.t, calls.Wait())
}

func filled(n int, _ Field) int64 { return int64(n) }

func (c tested) active() (grains int) {
	for i := range 3 {
		grains += c.Silo(i).Stats().Activations[Kind]
	}
	return grains
}

func TestTheSilosConvertAllValuesWhenAllHaveTheMigration(t *testing.T) {
	for name, base := range map[string]silo.Config{
		"one ledger": {}, "several ledgers": {Ledgers: 2}, "several ledgers and a provider": {Ledgers: 2, States: new(state.Memory)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			const purses = 40
			var activations atomic.Int64
			first := first
			second := second
			third := third
			first.Saga, second.Saga, third.Saga, second.Activations = true, true, true, &activations
			local := base.Ledgers > 0 // their slots are not those that choose their ledgers
			first.Local = local
			second.Local = local
			third.Local = local

			run(t, base, first, func(t *testing.T, c tested) {
				c.fill(purses, Transactional, Durable, Journal) // purse 0 has empty encodings
				require.NoError(t, first.StartOrder(t.Context(), c.Silo(0), "one", 12, 3))
				c.replace(second, base.States, 0, 1)
				time.Sleep(2 * time.Second)

				for _, m := range c.await(in(cluster.MigrationWaiting)) {
					require.Contains(t, m.Detail, "older build: silo-2:7020.")
					require.Zero(t, m.Converted)
				}

				c.replace(second, base.States, 2)
				converted := map[string]int64{}
				for _, m := range c.await(IsDone) {
					converted[m.Part] = m.Converted
				}

				require.Equal(t, map[string]int64{"coins": purses, "notes": purses, "receipts": purses, "data": 1, "tip": 1}, converted)
				require.Zero(t, activations.Load())
				require.Zero(t, c.active())

				metrics := httptest.NewRecorder()
				c.Silo(0).Handler().ServeHTTP(metrics, httptest.NewRequest(http.MethodGet, "/metrics", nil))
				require.Contains(t, metrics.Body.String(), `martinelli_migration_done{kind="purses.Purse",part="coins",version="2"} 1`)

				c.replace(third, base.States)
				c.has(purses, filled, Transactional, Durable, Journal)
				euros, err := third.EndOrder(t.Context(), c.Silo(0), "one")
				require.NoError(t, err)
				require.EqualValues(t, 15, euros)
			})
		})
	}
}

func TestABackfillLosesNoWriteAndSurvivesAKilledSilo(t *testing.T) {
	t.Parallel()

	const purses = 2000
	slow := second
	slow.Converts = func(int64) { time.Sleep(2 * time.Millisecond) } // callers overtake it

	run(t, silo.Config{}, first, func(t *testing.T, c tested) {
		require.NoError(t, c.Seed(t.Context(), purses))
		c.replace(slow, nil)
		load := c.StartLoad(t.Context(), 4, purses, 10*time.Millisecond, Transactional, Durable)
		c.await(func(m cluster.Migration) bool { return m.Part != "coins" || m.Percent > 0 })
		_, failed := load.Take()
		require.Empty(t, failed)

		c.Kill(1)
		require.Less(t, c.await(func(cluster.Migration) bool { return true })[0].Percent, 100)
		c.await(IsDone)
		require.Empty(t, load.Stop())

		stored := 0
		require.NoError(t, c.Stored(t.Context(), filepath.Join(t.TempDir(), "backup"), func(key string, f Field, value []byte) {
			var n int
			_, _ = fmt.Sscanf(key, "purse-%d", &n)
			euros, err := third.Decode(value)
			require.NoError(t, err, key)
			require.Equal(t, load.Amount(n, f), euros, key)

			stored++
		}))

		require.Equal(t, 2*purses, stored)
	})
}

// gate holds the migration of one amount up, once it is closed.
type gate struct {
	closed          atomic.Bool
	reached, opened chan struct{}
}

func (g *gate) pass(int64) {
	if g.closed.CompareAndSwap(true, false) {
		close(g.reached)
		<-g.opened
	}
}

func TestAWriteBesideTheMigrationOfItsValueWins(t *testing.T) {
	t.Parallel()

	first, second := first, second
	first.Fields = []Field{Transactional}
	second.Fields = []Field{Transactional}

	run(t, silo.Config{}, first, func(t *testing.T, c tested) {
		g := gate{reached: make(chan struct{}), opened: make(chan struct{})}
		second.Converts = g.pass
		c.do(5, Op{Field: Transactional, Set: true, Euros: 5})
		g.closed.Store(true)
		c.replace(second, nil)
		<-g.reached
		require.EqualValues(t, 5, c.do(5, Op{Field: Transactional, Set: true, Euros: 6}))

		close(g.opened)
		require.Zero(t, c.await(IsDone)[0].Converted)
		require.EqualValues(t, 6, c.do(5, Op{Field: Transactional}))
	})
}

func TestAValueThatFailsIsShownAndTriedAgain(t *testing.T) {
	t.Parallel()

	const purses = 20
	var broken atomic.Bool
	broken.Store(true)

	second := second
	second.Converts = func(euros int64) {
		if euros == 13 && broken.Load() {
			panic("unlucky")
		}
	}

	run(t, silo.Config{}, first, func(t *testing.T, c tested) {
		c.fill(purses, Transactional, Durable, Journal)
		c.replace(second, nil)

		for _, m := range c.await(func(m cluster.Migration) bool { return m.Percent == 99 && m.Converted == purses-1 }) {
			require.Equal(t, cluster.MigrationFailing, m.Phase)
			require.Equal(t, 1, m.Failed)
			require.Len(t, m.Failures, 1)
			require.Equal(t, Key(13), m.Failures[0].Key)
			require.Contains(t, m.Failures[0].Error, "unlucky")
		}

		warnings := func() []cluster.Trouble {
			r, err := c.Inspect(t.Context(), cluster.Inspection{})
			require.NoError(t, err)
			return r.Troubles
		}

		time.Sleep(time.Second) // the slot has reached its last holder, whose replica knows the failures
		warnings()              // a silo dates these from when it finds them
		time.Sleep(5 * time.Second)
		require.Len(t, warnings(), 3, "one for each field")

		for _, found := range warnings() {
			require.Equal(t, "migration", found.Area)
			require.Equal(t, 1, found.Count)
			require.Regexp(t, Key(13)+": .*unlucky", found.Cause)
		}

		c.has(13, filled, Transactional, Durable, Journal)
		broken.Store(false)

		for _, m := range c.await(IsDone) {
			require.Zero(t, m.Failed)
			require.EqualValues(t, purses, m.Converted)
		}

		time.Sleep(time.Second) // all replicas know
		require.Empty(t, warnings())
	})
}

func TestAMigrationThatHangsHoldsUpItsOwnGrainAlone(t *testing.T) {
	t.Parallel()

	first, second := first, second
	first.Fields = []Field{Transactional}
	second.Fields = []Field{Transactional}

	run(t, silo.Config{}, first, func(t *testing.T, c tested) {
		returns := make(chan struct{})
		second.Converts = func(euros int64) {
			if euros == 3 {
				<-returns
			}
		}

		c.fill(10, Transactional)
		c.replace(second, nil)
		m := c.await(func(m cluster.Migration) bool { return m.Converted == 9 && m.Failed == 1 })[0]
		require.Contains(t, m.Failures[0].Error, "has not returned")

		close(returns)
		c.await(IsDone)
	})
}

func TestActiveGrainsSaveAfterTheirValuesWereConverted(t *testing.T) {
	t.Parallel()

	const purses = 20
	var broken atomic.Bool
	second := second
	second.Converts = func(int64) {
		if broken.Load() {
			panic("not yet")
		}
	}

	run(t, silo.Config{}, first, func(t *testing.T, c tested) {
		c.fill(purses, Transactional, Durable, Journal)
		broken.Store(true)
		c.replace(second, nil)
		c.await(func(m cluster.Migration) bool { return m.Failed == purses })
		time.Sleep(10 * time.Second) // slots move to the silo that came last, which ends their activations
		broken.Store(false)
		c.has(purses, filled, Transactional, Durable, Journal)
		c.await(IsDone)
		require.Equal(t, purses, c.active())

		for n := range purses {
			for _, f := range []Field{Transactional, Durable, Journal} {
				require.EqualValues(t, n, c.do(n, Op{Field: f, Set: true, Euros: 1}))
			}
		}
	})
}

func TestOldValuesThatAppearLaterAreConverted(t *testing.T) {
	t.Parallel()
	run(t, silo.Config{}, second, func(t *testing.T, c tested) {
		c.await(IsDone)
		require.NoError(t, c.Seed(t.Context(), 3)) // like a transaction of an old silo that was paused
		c.await(func(m cluster.Migration) bool { return IsDone(m) && (m.Part == "receipts" || m.Converted == 3) })
	})
}

func TestABackfillBeginsAgainAfterAnOldBuildHasRun(t *testing.T) {
	t.Parallel()

	const purses = 30
	states := new(state.Memory)
	run(t, silo.Config{States: states}, second, func(t *testing.T, c tested) {
		c.await(IsDone)
		c.replace(first, states, 0)
		time.Sleep(2 * time.Second)
		c.await(in(cluster.MigrationWaiting))
		c.fill(purses, Durable)
		require.NotZero(t, older(t, states))

		c.replace(second, states, 0)
		c.await(IsDone)
		require.Zero(t, older(t, states))
	})
}

// older counts the durable states of version 1 at a provider.
func older(t *testing.T, states *state.Memory) (values int) {
	for _, value := range valuesAt(t, states) {
		if wire.VersionOf(value) == 1 {
			values++
		}
	}

	return values
}

// valuesAt returns the records of purses at a provider, without fencing their owners.
func valuesAt(t *testing.T, states *state.Memory) (all [][]byte) {
	for e, err := range states.List(t.Context(), Kind) {
		require.NoError(t, err)
		for token := uint64(0); ; token++ {
			if records, err := states.Load(t.Context(), state.Owner{Grain: e.Grain, Token: token}, []state.Field{{Number: e.Field}}); err == nil {
				all = append(all, records[0].Value)
				break
			}
		}
	}

	return all
}

// unlisted hides that a provider is a state.Lister.
type unlisted struct{ state.Provider }

func TestWithoutAListValuesAreConvertedOnUse(t *testing.T) {
	t.Parallel()

	second := second
	second.Fields = []Field{Durable}
	run(t, silo.Config{States: unlisted{new(state.Memory)}}, second, func(t *testing.T, c tested) {
		require.Contains(t, c.await(in(cluster.MigrationOnUse))[0].Detail, "converted only when they are saved")
	})
}

func TestASegmentThatShrinksStaysFull(t *testing.T) {
	t.Parallel()

	first, second := first, second
	first.Fields, second.Fields, second.Fingerprint = []Field{Journal}, []Field{Journal}, 1 // it reads all segments

	run(t, silo.Config{}, first, func(t *testing.T, c tested) {
		for range 5 {
			c.do(0, Op{Field: Journal, Set: true, Euros: 1, Note: strings.Repeat("x", 40<<10)})
		}

		c.replace(second, nil)
		require.EqualValues(t, 3, c.await(IsDone)[0].Converted)
		require.EqualValues(t, 5, c.do(0, Op{Field: Journal}))
		require.EqualValues(t, 5, c.do(0, Op{Field: Journal, Events: true}))
	})
}

func TestASnapshotIsRebuiltOnceWhenItsFoldChanges(t *testing.T) {
	t.Parallel()

	const events, tail = 140, 140 % 64
	var folds atomic.Int64
	b := Build{Number: 1, Fields: []Field{Journal}, Folds: &folds}
	run(t, silo.Config{}, b, func(t *testing.T, c tested) {
		for range events {
			c.do(0, Op{Field: Journal, Set: true, Euros: 1})
		}

		for i, step := range []struct {
			fingerprint        uint64
			weight, sum, folds int64
		}{
			{0, 0, events, tail},
			{7, 0, events, events}, // the snapshot has no fingerprint
			{7, 0, events, tail},
			{8, 1, 2 * events, events},
			{8, 1, 2 * events, tail},
			{0, 0, events, tail}, // as the release before: its own snapshot was kept
		} {
			b.Fingerprint = step.fingerprint
			b.Weight = step.weight
			c.replace(b, nil)
			folds.Store(0)
			require.Equal(t, step.sum, c.do(0, Op{Field: Journal}), "step %d", i)
			require.Equal(t, step.folds, folds.Load(), "step %d", i)
		}
	})
}
