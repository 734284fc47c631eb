package background

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/causes"
	"github.com/martinelli-go/martinelli/integration/suites/merging"
	"github.com/martinelli-go/martinelli/txn"
)

// slowCluster is a cluster in memory whose links can be slow, also for the logs. Package graintest delays no log.
type slowCluster struct {
	silos  map[string]*silo.Silo
	client *cluster.Client
	leader string // of ledger 0
	// follower leads neither ledger 0 nor the membership.
	follower string

	delay atomic.Pointer[func(from, to string) time.Duration]
}

func startSlowCluster(t *testing.T, size, ledgers int, kinds ...grains.Kind) *slowCluster {
	c := &slowCluster{silos: map[string]*silo.Silo{}}
	c.slowDown(0, func(_, _ string) bool { return false })

	network := silo.NewNetwork()
	network.Delay(func(from, to string) time.Duration { return (*c.delay.Load())(from, to) })

	addrs := make([]string, size)
	for i := range addrs {
		addrs[i] = fmt.Sprintf("s%d:7000", i)
	}
	config := silo.Config{
		Grains: append(kinds, causes.Grains()...), Logger: slog.New(slog.DiscardHandler), MemoryLimit: -1, Network: network,
		Join: strings.Join(addrs, ","), DataDir: "data", Ledgers: ledgers, Streams: stream.NewMemory(),
	}

	silos := make([]*silo.Silo, size)
	var starting sync.WaitGroup
	for i, addr := range addrs {
		own := config
		own.Advertise = addr
		own.Disk = silo.NewDisk()

		starting.Go(func() {
			var err error
			silos[i], err = silo.Start(t.Context(), own)
			assert.NoError(t, err)
		})
	}
	starting.Wait()
	require.False(t, t.Failed())

	var err error
	c.client, err = network.Connect(t.Context(), cluster.Config{Silos: config.Join, Listen: "client:1", Grains: config.Grains, Logger: config.Logger})
	require.NoError(t, err)
	t.Cleanup(c.stop)
	time.Sleep(8 * time.Second)

	status, err := c.client.Inspect(t.Context(), cluster.Inspection{})
	require.NoError(t, err)
	c.leader = status.LedgerLeader
	for i, addr := range addrs {
		c.silos[addr] = silos[i]
		if addr != status.LedgerLeader && addr != status.Leader {
			c.follower = addr
		}
	}

	return c
}

// slowDown delays the messages of some links, and of no others.
func (c *slowCluster) slowDown(by time.Duration, isSlow func(from, to string) bool) {
	delay := func(from, to string) time.Duration {
		if isSlow(from, to) {
			return by
		}

		return 200 * time.Microsecond
	}
	c.delay.Store(&delay)
}

func (c *slowCluster) stop() {
	c.slowDown(0, func(_, _ string) bool { return false })
	_ = c.client.Close()

	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()

	var stopping sync.WaitGroup
	for _, s := range c.silos {
		stopping.Go(func() { _ = s.Stop(ctx) })
	}
	stopping.Wait()
	time.Sleep(10 * time.Minute)
}

// jobIDs numbers the jobs of all tests.
var jobIDs atomic.Int64

func TestWorkSeesTheTransactionThatCausedIt(t *testing.T) {
	fromLeader := func(c *slowCluster, from, to string) bool { return from == c.leader && c.silos[to] != nil }
	toFollower := func(c *slowCluster, from, to string) bool { return from == c.leader && to == c.follower }

	for _, test := range []struct {
		name    string
		ledgers int
		isSlow  func(c *slowCluster, from, to string) bool
		by      time.Duration
	}{
		{"one replica lags", 0, toFollower, 700 * time.Millisecond},
		{"one replica lags, with several ledgers", 2, toFollower, 700 * time.Millisecond},
		{"all followers lag", 0, fromLeader, 100 * time.Millisecond},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := startSlowCluster(t, 5, test.ledgers)
				c.slowDown(test.by, func(from, to string) bool { return test.isSlow(c, from, to) })

				jobs := startJobs(t, c.client)
				began := time.Now()
				waiting := func(job *causes.Job) bool { return !job.Outcome().Probed }
				for slices.ContainsFunc(jobs, waiting) && time.Since(began) < time.Minute {
					time.Sleep(time.Second)
				}
				t.Log("the jobs have taken", time.Since(began))
				time.Sleep(5 * time.Second) // The last ones commit their writes.

				for _, job := range jobs {
					assert.Equal(t, causes.Outcome{Probed: true}, job.Outcome(), job.String())
					assert.NoError(t, job.CheckWrite(t.Context(), c.client))
				}
			})
		})
	}
}

// startJobs starts two jobs for each kind of work and each probe.
func startJobs(t *testing.T, c grains.Caller) (jobs []*causes.Job) {
	var starting sync.WaitGroup
	for _, work := range causes.Works {
		for _, probe := range causes.Probes {
			for i := 0; i < 2 && work.CanMake(probe); i++ {
				job := causes.NewJob(jobIDs.Add(1), work, probe)
				jobs = append(jobs, job)

				starting.Go(func() { assert.NoError(t, job.Start(t.Context(), c), job.String()) })
				time.Sleep(10 * time.Millisecond)
			}
		}
	}
	starting.Wait()

	return jobs
}

// label commits one label for each of some new keys, and returns those.
func label(t *testing.T, c grains.Caller) []int64 {
	keys := make([]int64, 20)
	for i := range keys {
		keys[i] = jobIDs.Add(1)
	}

	require.NoError(t, txn.Atomic(t.Context(), c, func(ctx context.Context) error {
		for _, key := range keys {
			if err := causes.Labels.At(c, key).Add(ctx, "new"); err != nil {
				return err
			}
		}

		return nil
	}))

	return keys
}

func TestANodeObservesItsCommitWhileAReplicaLags(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := startSlowCluster(t, 3, 0)
		label(t, c.client) // The client gets its number.
		c.slowDown(2*time.Second, func(from, to string) bool { return c.silos[from] != nil && to == c.follower })
		keys := label(t, c.client)

		var probing sync.WaitGroup
		for i, key := range keys {
			probing.Go(func() {
				labels := causes.Labels.At(c.client, key)
				if i%2 == 0 {
					found, err := labels.Contains(t.Context(), "new")
					assert.NoError(t, err)
					assert.True(t, found, "the client has missed its commit to %d", key)
				}

				assert.NoError(t, labels.Remove(t.Context(), "new"))
			})
		}
		probing.Wait()

		c.slowDown(0, func(_, _ string) bool { return false })
		time.Sleep(10 * time.Second)
		for _, key := range keys {
			found, err := causes.Labels.At(c.client, key).Contains(t.Context(), "new")
			require.NoError(t, err)
			require.False(t, found, "the removal from %d has missed the client's commit", key)
		}
	})
}

func TestATransactionUpdatesARecordWhileAReplicaLags(t *testing.T) {
	for _, updater := range []string{"client", "silo"} {
		t.Run(updater, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := startSlowCluster(t, 5, 0, merging.Grains()...)
				label(t, c.client)

				var others []grains.Caller
				for addr, s := range c.silos {
					if addr != c.leader && addr != c.follower {
						others = append(others, s)
					}
				}
				if updater == "client" {
					others = []grains.Caller{others[0], c.client}
				}
				c.slowDown(4*time.Second, func(from, to string) bool { return from == c.leader && to == c.follower })

				var updating sync.WaitGroup
				for i := range 40 {
					updating.Go(func() { assert.NoError(t, setAndUpdate(t.Context(), others[0], others[1], fmt.Sprint(i))) })
				}
				updating.Wait()
			})
		})
	}
}

// setAndUpdate commits a record at one place, and then updates it at another within three seconds.
func setAndUpdate(ctx context.Context, setter, updater grains.Caller, board string) error {
	err := txn.Atomic(ctx, setter, func(ctx context.Context) error {
		return merging.Tasks.At(setter, board).Set(ctx, "t", merging.Task{Title: "first"})
	})
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()

	return txn.Atomic(ctx, updater, func(ctx context.Context) error {
		return merging.Tasks.At(updater, board).Update(ctx, "t", func(task *merging.Task) { task.Done = true })
	})
}

func TestAReadSettlesForAReplicaWithoutItsCommitIfNoOtherAnswers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := startSlowCluster(t, 3, 0)
		label(t, c.client)
		c.slowDown(4*time.Second, func(from, to string) bool { return c.silos[from] != nil && to == c.follower })
		keys := label(t, c.client)
		c.slowDown(4*time.Second, func(from, to string) bool { return (from == "client:1") != (to == c.follower) && from != c.follower })

		// The client now reaches only the follower. Reads whose nearest replica is another one time out, as they would anyway.
		var served atomic.Int32
		var reading sync.WaitGroup
		for _, key := range keys {
			reading.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()

				if _, err := causes.Labels.At(c.client, key).Contains(ctx, "new"); err == nil {
					served.Add(1)
				}
			})
		}
		reading.Wait()

		require.Positive(t, served.Load())
	})
}

// A tick has one attempt by default, and must not lose it because the ledger is slow.
func TestWorkThatCannotSeeItsCauseIsInterrupted(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := startSlowCluster(t, 3, 0)
		c.slowDown(4*time.Second, func(from, to string) bool { return to == c.follower })

		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()

		_, err := causes.Labels.At(c.silos[c.follower], 1).Contains(wire.WithCause(ctx, 0), "new")
		require.ErrorIs(t, err, grains.ErrNotExecuted)
		require.True(t, wire.Interrupted(err, func(wire.ID) bool { return false }), err)
		require.NoError(t, ctx.Err(), "the error must have time to reach the scheduler")
	})
}

func TestAnAdditionDoesNotWaitForTheLatestCommit(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := startSlowCluster(t, 3, 0)
		label(t, c.client)
		c.slowDown(2*time.Second, func(from, to string) bool { return c.silos[from] != nil && to == c.follower })
		keys := label(t, c.client)

		began := time.Now()
		for _, key := range keys {
			require.NoError(t, causes.Labels.At(c.client, key).Add(t.Context(), "more"))
		}
		require.Less(t, time.Since(began), 400*time.Millisecond)
	})
}

func TestAPositionOfAnotherLedgerHoldsNoReadUp(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := startSlowCluster(t, 3, 0)
		job := causes.NewJob(jobIDs.Add(1), causes.DurableCall, causes.Reads)

		read := func(caller grains.Caller) time.Duration {
			began := time.Now()
			require.NoError(t, causes.GetWitness(caller, job.ID).Read(wire.WithCause(t.Context(), math.MaxInt64), job.ID))

			return time.Since(began)
		}

		require.Less(t, read(c.client), 400*time.Millisecond, "silos ignore the cause that a client names")
		require.Less(t, read(c.silos[c.leader]), 3*time.Second, "the ledger's leader corrects the position")
	})
}
