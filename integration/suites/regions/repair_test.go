package regions

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// settleTime is more than the time after a start in which silos still keep the writes of variables that they have kept before.
const settleTime = 2 * time.Minute

// requireRepair waits until a region says that it repairs itself, and then until it has all comments.
func (r *region) requireRepair(wines int) {
	r.w.t.Helper()
	r.awaitWarning("may have lost replicas")
	require.Less(r.w.t, r.wines(), wines)
	require.Equal(r.w.t, "catching up", r.status().Region.Links[0].State)

	r.w.locked(func() { r.w.delay = 0 })
	r.awaitHealth()
	require.Equal(r.w.t, wines, r.wines())
}

func TestLostReplicasAreFetchedFromOtherRegions(t *testing.T) {
	simulated(t, "eu us asia", func(t *testing.T, w *world) {
		eu := w.start("eu", 3)
		us := w.start("us", 1)
		asia := w.start("asia", 1)
		w.time.Advance(settleTime)
		eu.fill()
		w.awaitTotal(20, us, asia)
		eu.awaitHealth()
		time.Sleep(5 * time.Second) // until the silos have confirmed the writes to the ledger
		eu.kill(2)
		time.Sleep(15 * time.Second)
		w.locked(func() { w.delay = time.Second })
		require.NoError(t, eu.operator.Remove(w.ctx, "eu-2:7000", true, nil))

		for range 5 { // entries of a third region must not end the transfer
			require.NoError(t, Total.On(asia).Add(w.ctx, 1))
			require.NoError(t, Total.On(us).Add(w.ctx, 1))
			time.Sleep(time.Second)
		}

		eu.requireRepair(20)
		w.awaitTotal(30, eu, us, asia)
	})
}

// The other region has fetched the states without the lost writes, so its vector counts them already.
func TestLostWritesThatASiloReplaysReachTheOtherRegions(t *testing.T) {
	replays := map[string]func(eu *region) error{
		"a silo restarts": func(eu *region) error { return eu.restart(0, func(*silo.Config) {}) },
		"a silo is added": func(eu *region) error {
			if eu.silos[2] != nil { // from the previous attempt
				eu.stop(2)
				require.NoError(eu.w.t, eu.operator.Remove(eu.w.ctx, "eu-2:7000", false, nil))
			}

			return eu.restart(2, func(c *silo.Config) { c.Memory = silo.NewMemory() })
		},
	}

	for name, replay := range replays {
		t.Run(name, func(t *testing.T) {
			simulated(t, "eu us", func(t *testing.T, w *world) {
				eu := w.start("eu", 3, shortLog)
				us := w.start("us", 1)
				w.time.Advance(settleTime)

				w.cut("eu", "us")
				eu.comment("wine", 40)
				time.Sleep(5 * time.Second) // until the silos have confirmed the writes to the ledger
				eu.kill(2)
				time.Sleep(15 * time.Second)
				require.NoError(t, eu.operator.Remove(w.ctx, "eu-2:7000", true, nil))

				w.heal()
				w.awaitTotal(40, us)
				time.Sleep(settleTime)
				left := eu.wines()
				require.Less(t, left, 40)
				require.Equal(t, left, us.wines())

				// A silo keeps the writes of other replicas only if it replays the ledger before the membership log has admitted it.
				// Raft's random timers decide that order, so about one added silo in four brings nothing back.
				for attempt := 0; attempt < 20 && eu.wines() == left; attempt++ {
					require.NoError(t, replay(eu))
					time.Sleep(30 * time.Second)
					require.Equal(t, eu.wines(), us.wines())
				}

				require.Greater(t, eu.wines(), left)
				w.awaitTotal(40, eu, us)
			})
		})
	}
}

func TestADrainedSiloStartsNoRepair(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 3), w.start("us", 1)
		eu.comment("wine", 20)
		w.awaitTotal(20, us)
		w.cut("eu", "us")
		eu.stop(2)
		require.NoError(t, eu.operator.Remove(w.ctx, "eu-2:7000", false, nil))

		w.locked(func() { w.delay = 2 * time.Second })
		w.heal()

		for range 60 {
			require.NotContains(t, strings.Join(eu.status().Warnings, "\n"), "lost replicas")
			time.Sleep(time.Second / 2)
		}

		require.Equal(t, 20, eu.wines())
	})
}

func TestWhatAPartialBackupLacksIsFetched(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 3), w.start("us", 1)
		w.time.Advance(settleTime)
		eu.fill()
		w.awaitTotal(20, us)
		time.Sleep(5 * time.Second)
		eu.kill(2)
		time.Sleep(15 * time.Second)
		backup := eu.backedUp(cluster.BackupOptions{Partial: true})
		eu.destroy()
		w.locked(func() { w.delay = time.Second })
		w.start("eu", 1, backup).requireRepair(20)
	})
}

// awaitReplica returns within some milliseconds of when a silo can read the comments of a wine.
func (w *world) awaitReplica(s *silo.Silo, wine string) {
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		short, cancel := context.WithTimeout(w.ctx, 10*time.Millisecond)
		_, err := Comments.At(s, wine).All(short)
		cancel()

		if err == nil {
			return
		}

		require.True(w.t, time.Now().Before(end), err)
	}
}

// Other silos take the place of a dead one that has no vote, and read its variables as empty. The request for states arrives just
// then, before the leader has noted the outage.
func TestNoStatesAreSentWhileTheirOnlyReplicaIsDown(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 4, shortLog)
		w.time.Advance(settleTime)
		eu.comment("wine", 40)
		time.Sleep(5 * time.Second)
		members := eu.View().Members
		addr := members[slices.IndexFunc(members, func(m view.Member) bool { return !m.Voter })].Addr
		down := slices.IndexFunc(eu.configs, func(c silo.Config) bool { return c.Advertise == addr })
		var requests atomic.Int32
		replaced := make(chan struct{})
		us := w.start("us", 1, func(c *silo.Config) {
			inner := c.Region.Transport
			c.Region.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
				if requests.Add(1) > 2 { // the first two learn that the log is trimmed
					select {
					case <-replaced:
					case <-r.Context().Done():
					}
				}

				return inner.RoundTrip(r)
			})
		})

		w.eventually("us asks for states", func() bool { return requests.Load() > 2 })
		eu.kill(down)

		for _, s := range eu.silos {
			for i := 0; s != nil && i < 40; i++ {
				w.awaitReplica(s, fmt.Sprint("wine", i))
			}
		}

		close(replaced)
		us.awaitWarning("all replicas of a variable may be down")
		require.NoError(t, eu.startSilo(down))
		w.awaitTotal(40, us)
		require.Equal(t, 40, us.wines())
	})
}

// A grain would read the variables of the dead silo as empty, and so miss writes that the token stands for.
func TestATokenFailsWhileTheOnlyReplicaOfAVariableIsDown(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 4)
		w.start("us", 1)
		w.time.Advance(settleTime)
		eu.comment("wine", 40)
		members := eu.View().Members
		addr := members[slices.IndexFunc(members, func(m view.Member) bool { return !m.Voter })].Addr
		down := slices.IndexFunc(eu.configs, func(c silo.Config) bool { return c.Advertise == addr })
		up := (down + 1) % 4
		token := eu.tokenOf(up, `{"add": ["red"]}`, "new")
		read := func() int {
			return eu.request(up, http.MethodGet, "/variables/total", "", sessionHeader, token, "Prefer", "wait=1").Code
		}
		eu.kill(down)
		time.Sleep(15 * time.Second)
		require.Equal(t, http.StatusServiceUnavailable, read())
		require.NoError(t, eu.startSilo(down))

		w.eventually("the token is served", func() bool { return read() == http.StatusOK })
	})
}
