package regions

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

func TestTheWritesOfADeadRegionArePassedOn(t *testing.T) {
	simulated(t, "eu us asia", func(t *testing.T, w *world) {
		w.cut("eu", "asia")
		eu := w.start("eu", 1)
		us := w.start("us", 3)
		asia := w.start("asia", 3)
		w.cut("us", "asia")
		eu.comment("eu", 3)
		w.awaitTotal(3, us)
		eu.destroy()
		us.comment("us", 1)
		asia.comment("asia", 1)
		w.heal()
		w.awaitTotal(5, us, asia)
		require.Equal(t, 5, asia.wines())
	})
}

// fill writes so much that its states take some twenty frames.
func (r *region) fill() {
	for i := range 20 {
		must(GetAuthor(r, "ada").Comment(r.w.ctx, fmt.Sprint("long", i), strings.Repeat("x", 100<<10)))
	}
}

func TestANewRegionWaitsForItsStates(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 3, onDisk, shortLog)
		eu.fill()
		require.NoError(t, Comments.Delete(w.ctx, eu.silos[0], "long0"))
		w.locked(func() { w.delay = 400 * time.Millisecond })
		us := w.start("us", 3, onDisk)
		short, cancel := context.WithTimeout(w.ctx, time.Second)
		defer cancel()

		require.ErrorIs(t, Total.On(us).Add(short, 100), grains.ErrNotExecuted)
		require.NoError(t, Visits.On(us).Add(w.ctx, 1))
		eu.comment("meanwhile", 1)

		began := time.Now()
		long, cancel := context.WithTimeout(w.ctx, time.Minute)
		defer cancel()

		require.GreaterOrEqual(t, must(Total.On(us.silos[1]).Value(long)), int64(20))
		require.Greater(t, time.Since(began), 6*time.Second, "the transfer has outlasted the wait for an answer")
		require.ErrorIs(t, Comments.At(us, "long0").Add(w.ctx, "again"), variable.ErrDeleted)

		us.comment("us", 1)
		w.awaitTotal(22, eu, us)
		require.Equal(t, 21, us.wines())
	})
}

// apart starts two regions, cuts them off from each other, and has eu write more than its log holds.
func (w *world) apart(changes ...func(*silo.Config)) (eu, us *region) {
	eu = w.start("eu", 1, shortLog)
	us = w.start("us", 3, changes...)
	w.awaitTotal(0, eu, us)
	w.cut("eu", "us")
	eu.fill()

	return eu, us
}

// requireServing reads Total for some time, and requires a value without a wait.
func (r *region) requireServing(want int64, lasting time.Duration) {
	r.w.t.Helper()
	synctest.Wait() // until all silos have applied what is committed

	for end := time.Now().Add(lasting); time.Now().Before(end); time.Sleep(time.Second / 2) {
		began := time.Now()
		require.Equal(r.w.t, want, must(Total.On(r).Value(r.w.ctx)))
		require.Zero(r.w.t, time.Since(began))
	}
}

func TestARegionThatWasCutOffServesDuringATransfer(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.apart()
		w.locked(func() { w.delay = time.Second })
		w.heal()
		w.eventually("the transfer begins", func() bool { return us.status().Region.Links[0].State == "catching up" })
		us.requireServing(0, 15*time.Second)
		us.comment("us", 1)
		require.Equal(t, "catching up", us.status().Region.Links[0].State)
		us.requireReady(true)

		w.cut("eu", "us")
		us.requireServing(1, 10*time.Second) // no part of the transfer shows
		w.locked(func() { w.delay = 0 })
		w.heal()
		w.awaitTotal(21, eu, us)
	})
}

// Each needs the states of the other. One restarts its silos during the cut.
func TestRegionsThatWereApartBeyondTheirLogs(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 3, onDisk, shortLog)
		us := w.start("us", 3, onDisk, shortLog)
		eu.comment("before", 2)
		w.awaitTotal(2, us)
		w.cut("eu", "us")
		require.NoError(t, Comments.At(us, "before0").Remove(w.ctx, "fine"))

		eu.comment("eu", 40)
		us.comment("us", 40)
		require.NoError(t, us.restart(us.leader(), func(*silo.Config) {}))
		w.heal()
		w.awaitTotal(82, eu, us)

		for _, r := range []*region{eu, us} {
			w.eventually("all comments are there", func() bool { return r.wines() == 81 })
		}
	})
}

func TestARestoredRegionGetsItsLaterWritesBack(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 3), w.start("us", 3)
		eu.comment("before", 2)
		require.NoError(t, Tags.On(eu).Add(w.ctx, "before"))
		backup, dir := t.TempDir(), t.TempDir()
		must(eu.operator.Backup(w.ctx, backup, cluster.BackupOptions{}))
		eu.comment("after", 3)
		var s variable.Session
		require.NoError(t, Tags.On(eu).Add(variable.WithSession(w.ctx, &s), "after"))
		require.True(t, must(Tags.On(us).Contains(variable.WithSession(w.ctx, &s), "after")))

		eu.destroy()

		w.cut("eu", "us")
		must(cluster.RestoreBackup(backup, dir))

		eu = w.start("eu", 1, func(c *silo.Config) {
			c.Join = ""
			c.DataDir = dir
			c.Memory = nil
			c.Ledgers = 2
		})
		require.EqualValues(t, 2, must(Total.On(eu).Value(w.ctx)))
		require.NoError(t, Tags.On(eu).Add(w.ctx, "restored"), "under the old name it would get the dot of the later tag")
		require.Equal(t, 3, must(GetAuthor(eu, "ada").Comment(w.ctx, "restored", "fine")))

		w.heal()
		w.awaitTotal(6, eu, us)

		for _, r := range []*region{eu, us} {
			require.Equal(t, []string{"after", "before", "restored"}, sorted(Tags.On(r).All(variable.WithSession(w.ctx, &s))))
		}
	})
}

func TestAVariableThatABuildLacksPausesTheLink(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 1)
		us := w.start("us", 3, without("motto"))
		eu.comment("before", 1)
		inSession := variable.WithSession(w.ctx, new(variable.Session))
		require.NoError(t, Motto.On(eu).Set(inSession, "new"))
		eu.comment("after", 1)
		us.comment("us", 1)
		w.awaitTotal(3, eu)

		for i := range us.silos {
			time.Sleep(8 * time.Second)
			require.EqualValues(t, 2, must(Total.On(us.silos[i]).Value(w.ctx)), "nothing passes the write that %d silos lack", 3-i)
			require.NoError(t, us.restart(i, without("")))
			if i == 0 {
				require.ErrorAs(t, Motto.On(us.silos[0]).Set(w.ctx, "early"), new(*variable.NotEverywhere))
			}
		}

		w.awaitTotal(3, us)
		for _, s := range us.silos { // one that has just started may be behind the silo that has shown the total
			motto, _, err := Motto.On(s).Value(inSession)
			require.Equal(t, "new", must(motto, err))
		}
	})
}

func TestAClusterIsLinkedLater(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		var settings *silo.Region
		eu := w.start("eu", 1, func(c *silo.Config) {
			settings = c.Region
			c.Region = nil
		})

		eu.comment("alone", 2)
		us := w.start("us", 1)
		eu.configs[0].Region = settings
		require.NoError(t, eu.restart(0, func(*silo.Config) {}))
		us.comment("us", 1)
		w.awaitTotal(3, eu, us)
		require.ErrorContains(t, eu.restart(0, func(c *silo.Config) { c.Region.Name = "asia" }), `the cluster is region "eu"`)
	})
}

// Each try stores some pieces, and then meets the variable that the receiver lacks.
func TestATransferThatAlwaysFailsHoldsNobodyUp(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.apart(without("motto"))
		require.NoError(t, Motto.On(eu).Set(w.ctx, "new"))
		w.heal()
		us.requireServing(0, 45*time.Second)

		for i := range us.silos {
			require.NoError(t, us.restart(i, without("")))
		}

		w.awaitTotal(20, us)
	})
}

// Here the builds differ in the type of a variable. A replica would drop the delta without a word.
func TestADeltaThatDoesNotDecodePausesTheLink(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 1)
		us := w.start("us", 1, func(c *silo.Config) {
			without("tags")(c)
			c.Grains = slices.DeleteFunc(c.Grains, func(k grains.Kind) bool { return k.Name() == "long-tags" })
			c.Grains = append(c.Grains, variable.CounterKind(variable.Counter("tags", variable.Global)))
		})

		w.awaitTotal(0, us) // a new region whose link pauses would not serve
		eu.comment("before", 1)
		require.NoError(t, Tags.On(eu).Add(w.ctx, "no number"))
		eu.comment("after", 1)
		time.Sleep(20 * time.Second)
		require.EqualValues(t, 1, must(Total.On(us).Value(w.ctx)))
	})
}
