package regions

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
)

func isReady(s *silo.Silo) bool {
	answer := httptest.NewRecorder()
	s.Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/readyz", nil))
	return answer.Code == http.StatusOK
}

// requireReady requires the same of all silos that are up: of their probes, and of their global variables.
func (r *region) requireReady(want bool) {
	t := r.w.t
	t.Helper()

	synctest.Wait() // until all silos have applied what is committed
	for _, s := range r.silos {
		if s == nil {
			continue
		}

		require.Equal(t, want, isReady(s))
		short, cancel := context.WithTimeout(r.w.ctx, time.Second)
		_, err := Tags.On(s).Contains(short, "x")
		cancel()

		if want {
			require.NoError(t, err)
		} else {
			require.ErrorIs(t, err, grains.ErrNotExecuted)
		}
	}
}

// backedUp takes a backup, and returns what starts a silo from it.
func (r *region) backedUp(options cluster.BackupOptions) func(*silo.Config) {
	dir := r.w.t.TempDir()
	must(r.operator.Backup(r.w.ctx, dir, options))
	return func(c *silo.Config) {
		c.Join, c.DataDir, c.Memory = "", r.w.t.TempDir(), nil
		must(cluster.RestoreBackup(dir, c.DataDir))
	}
}

func TestARefusedRegionIsNotReady(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 1)
		require.NoError(t, Tags.On(us).Add(w.ctx, "spammer"))
		eu.awaitHealth()
		time.Sleep(time.Second)
		us.destroy()
		us = w.start("us", 3)
		us.requireReady(false)
		us.awaitWarning("It waits for the writes of eu")
		require.NoError(t, Visits.On(us).Add(w.ctx, 1), "a local variable")
		short, cancel := context.WithTimeout(w.ctx, 20*time.Second)
		defer cancel()
		_, err := dataflow.On(us, LongTags).All(short)
		require.Error(t, err, "a view of a global variable")
		_, err = GetAuthor(us, "ada").Comment(w.ctx, "rioja", "fine")
		require.Error(t, err, "a transaction")

		w.cut("eu", "us")
		require.NoError(t, us.restart(us.leader(), func(*silo.Config) {}))
		time.Sleep(time.Minute)
		us.requireReady(false)

		w.heal()
		require.NoError(t, eu.operator.RemoveRegion(w.ctx, "us"))
		require.NoError(t, eu.operator.RelinkRegion(w.ctx, "us"))
		w.eventually("us is ready", func() bool { return isReady(us.silos[0]) })
		require.True(t, must(Tags.On(us.silos[0]).Contains(w.ctx, "spammer")))
		w.eventually("the view has the tag", func() bool { return len(sorted(dataflow.On(us, LongTags).All(w.ctx))) == 1 })
		us.awaitHealth()
	})
}

func TestANewRegionWaitsForADeadSenderUntilThatIsRemoved(t *testing.T) {
	for name, change := range map[string]func(*silo.Config){"from the log": func(*silo.Config) {}, "from states": shortLog} {
		t.Run(name, func(t *testing.T) {
			simulated(t, "eu us", func(t *testing.T, w *world) {
				eu := w.start("eu", 1, change)
				eu.fill()
				w.locked(func() { w.delay = 400 * time.Millisecond })

				us := w.start("us", 3)
				for range 60 {
					require.NotEqual(t, "works", us.status().Region.Links[0].State)
					time.Sleep(100 * time.Millisecond)
				}

				require.Equal(t, "catching up", us.status().Region.Links[0].State)
				eu.destroy()
				time.Sleep(time.Minute)
				us.requireReady(false)
				require.NoError(t, us.operator.RemoveRegion(w.ctx, "eu"))
				us.awaitHealth()
				us.requireReady(true)
			})
		})
	}
}

func TestARegionWithoutAnAnswerServesAndWarns(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 3)
		began := time.Now()
		eu.comment("first", 1)
		require.InDelta(t, 5, time.Since(began).Seconds(), 1)
		eu.requireReady(true)
		eu.awaitWarning("no other region answered in time")

		us := w.start("us", 1, secrets(otherSecret))
		eu.awaitWarning("a secret in common")
		eu.requireReady(true)
		us.requireReady(false)
		require.NoError(t, us.restart(0, secrets(secret)))
		w.awaitTotal(1, us)
		eu.awaitHealth()
	})
}

// The new region first reaches only a silo that is cut off from the rest of its cluster.
func TestANewRegionTakesNoAnswerFromASiloThatLags(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 3)
		require.NoError(t, Total.On(eu).Add(w.ctx, 1))
		leader, behind := eu.leaderAndFollower()
		all := slices.Clone(eu.silos)
		for _, s := range all {
			if s != behind {
				eu.network.Cut(s.Addr(), behind.Addr())
			}
		}

		require.NoError(t, Total.On(leader).Add(w.ctx, 1))
		w.locked(func() { eu.silos = []*silo.Silo{behind} })
		us := w.start("us", 1)
		time.Sleep(2 * time.Second)
		us.requireReady(false)
		time.Sleep(20 * time.Second)
		us.requireReady(false)

		w.locked(func() { eu.silos = all })
		require.EqualValues(t, 2, must(Total.On(us).Value(w.ctx)))
	})
}

func TestARestoredRegionDoesNotShowWhatWasDeleted(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 1)
		eu.comment("wine", 1)
		require.NoError(t, Tags.On(eu).Add(w.ctx, "private"))
		w.awaitTotal(1, us)
		backup := eu.backedUp(cluster.BackupOptions{})
		eu.destroy()
		require.NoError(t, Comments.Delete(w.ctx, us.silos[0], "wine0"))
		require.NoError(t, Tags.On(us).Remove(w.ctx, "private"))

		w.locked(func() { w.delay = 2 * time.Second })
		eu = w.start("eu", 1, backup)
		require.False(t, isReady(eu.silos[0]))
		require.Empty(t, sorted(dataflow.On(eu, LongTags).All(w.ctx)))
		require.Empty(t, w.comments(eu, "wine0"))
	})
}

// balancer passes requests only to regions that are ready.
type balancer struct{ line }

func (b balancer) RoundTrip(request *http.Request) (*http.Response, error) {
	var s *silo.Silo
	b.locked(func() {
		if r := b.at[request.URL.Host]; r != nil {
			s = r.silos[0]
		}
	})

	if s == nil || !isReady(s) {
		return &http.Response{StatusCode: http.StatusServiceUnavailable, Body: http.NoBody}, nil
	}

	return b.line.RoundTrip(request)
}

func TestTwoRestoredRegionsDoNotWaitForEachOther(t *testing.T) {
	for _, balanced := range []bool{false, true} {
		t.Run(fmt.Sprint("behind balancers: ", balanced), func(t *testing.T) {
			simulated(t, "eu us", func(t *testing.T, w *world) {
				route := func(c *silo.Config) {
					shortLog(c)
					if balanced {
						c.Region.Transport = balancer{line{w, c.Region.Name}}
					}
				}

				eu, us := w.start("eu", 1, route), w.start("us", 1, route)
				w.awaitTotal(0, eu, us)
				w.cut("eu", "us")
				eu.comment("eu", 40)
				us.comment("us", 40)
				ofEU := eu.backedUp(cluster.BackupOptions{})
				ofUS := us.backedUp(cluster.BackupOptions{})
				eu.destroy()
				us.destroy()
				w.heal()
				eu = w.start("eu", 1, route, ofEU)
				us = w.start("us", 1, route, ofUS)
				w.awaitTotal(80, eu, us)
				eu.requireReady(true)
				us.requireReady(true)
			})
		})
	}
}

// A silo without global variables leads the ledger, and reviews nothing.
func TestNobodyWaitsForALeaderThatReviewsNothing(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		w.start("eu", 1, secrets(otherSecret))
		us := w.start("us", 3)
		us.awaitWarning("It waits for the writes of eu")
		old := (us.leader() + 1) % 3
		require.NoError(t, us.restart(old, func(c *silo.Config) {
			c.Region, c.Grains = nil, slices.DeleteFunc(Grains(), func(k grains.Kind) bool { return k.Name() != "visits" })
		}))

		for leader := us.leader(); leader != old; leader = us.leader() {
			require.False(t, isReady(us.silos[leader]))
			us.kill(leader)
			time.Sleep(5 * time.Second)
			require.NoError(t, us.startSilo(leader))
		}

		w.eventually("the other silos are ready", func() bool { return isReady(us.silos[(old+1)%3]) && isReady(us.silos[(old+2)%3]) })
	})
}

func TestARunningClusterStaysReadyWhenItIsLinked(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		var settings *silo.Region
		w.start("eu", 1, secrets(otherSecret))
		us := w.start("us", 1, func(c *silo.Config) {
			settings = c.Region
			c.Region = nil
		})

		w.time.Advance(time.Hour)
		us.configs[0].Region = settings
		require.NoError(t, us.restart(0, func(*silo.Config) {}))
		us.awaitWarning("It waits for the writes of eu")
		require.True(t, isReady(us.silos[0]))

		_, err := Total.On(us.silos[0]).Value(w.ctx)
		require.ErrorIs(t, err, grains.ErrNotExecuted)
	})
}
