package silo

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// napSaga sleeps for 80 seconds, and then counts.
func napSaga(woken *atomic.Int64) (txn.SagaOf[string], []grains.Kind) {
	wake := func(context.Context, grains.Caller, *string) error {
		woken.Add(1)
		return nil
	}

	nap := txn.Saga("nap", txn.Call(wake, nil).Named("wake").After(80*time.Second))
	return nap, txn.SagaKinds(nap, wire.StringCodec[string](), nil)
}

// startNaps returns the ids of the runs, oldest first.
func startNaps(t *testing.T, nap txn.SagaOf[string], at *server) (ids []string) {
	for n := range 24 {
		ids = append(ids, fmt.Sprint(n))
		require.NoError(t, nap.At(at, ids[n]).Start(t.Context(), ""))
		time.Sleep(100 * time.Millisecond)
	}

	time.Sleep(time.Second)
	return ids
}

func listRuns(t *testing.T, nap txn.SagaOf[string], at *server, which txn.Selection) (ids []string) {
	for after := ""; ; {
		page, err := nap.List(t.Context(), at, which, after, 5)
		require.NoError(t, err)

		for _, run := range page.Runs {
			ids = append(ids, run.ID)
		}

		after = page.Next
		if after == "" {
			require.Len(t, ids, page.Total)
			return ids
		}
	}
}

func TestSagasSleepInCheckpoints(t *testing.T) {
	t.Parallel()
	for _, ledgers := range []int{0, 2} {
		synctest.Test(t, func(t *testing.T) {
			var woken atomic.Int64
			nap, kinds := napSaga(&woken)
			network := NewNetwork()
			on := NewDisk()

			silos := make([]*server, 3)
			onAll := func(do func(i int) error) {
				var all sync.WaitGroup
				for i := range silos {
					all.Go(func() { assert.NoError(t, do(i)) })
				}
				all.Wait()
			}

			start := func(i int) (err error) {
				silos[i], err = startServer(t.Context(), Config{
					Grains: kinds, Ledgers: ledgers, Network: network, Advertise: fmt.Sprintf("s%d:1", i), Join: "s0:1,s1:1,s2:1",
					Disk: on, DataDir: fmt.Sprint("data-", i), StateCache: 4000, Logger: slog.New(slog.DiscardHandler),
				})
				return err
			}

			stop := func(i int) error { return silos[i].Stop(context.Background()) }
			onAll(start)
			defer onAll(stop)

			ids := startNaps(t, nap, silos[0])
			for _, s := range silos {
				run := s.serving.Load()
				require.Zero(t, run.hosts.Reminders.Backlog())
				require.Empty(t, run.hosts.Flows.Survey().Stations)

				for _, r := range run.ledgers.All() {
					require.Equal(t, ledgers == 0 || r.Number > 0, r.FSM.Checkpoints(), "only ledgers with runs have files")
					require.NoError(t, r.Group.Snapshot())
				}
			}

			for i := range silos {
				require.NoError(t, stop(i))
				require.NoError(t, start(i))
			}

			require.Equal(t, ids, listRuns(t, nap, silos[1], txn.Unfinished))
			time.Sleep(80 * time.Second)
			require.EqualValues(t, len(ids), woken.Load())
			require.Empty(t, listRuns(t, nap, silos[1], txn.Unfinished))

			slices.Reverse(ids)
			require.Equal(t, ids, listRuns(t, nap, silos[2], txn.Finished))
		})
	}
}

// Silos of 811117a count three views for each saga. With another hash they would take this build for another application.
func TestASagaCountsWithItsFormerViews(t *testing.T) {
	_, kinds := napSaga(new(atomic.Int64))
	withSilosOf(t, Config{Grains: kinds}, func(t *testing.T, runs []*run, _ *actor.Node) {
		names := append(slices.Collect(maps.Keys(runs[0].silo.kinds)), "saga:nap.states", "saga:nap.listed", "saga:nap.runs")
		require.Equal(t, versions.KindsHash(names), versions.Setting(runs[0].asMember(), versions.SettingKinds))
	})
}

func TestOnlySilosAskForLists(t *testing.T) {
	withSilosOf(t, Config{Ledgers: 2}, func(t *testing.T, runs []*run, client *actor.Node) {
		_, err := client.Request(t.Context(), runs[0].self.Addr, link.ServicePropose, (&link.LeaderRequest{Op: link.OpList, Ledger: 1}).Append(nil))
		require.ErrorContains(t, err, "only silos may ask this")
	})
}

func TestALeaderThatIsBehindItsLogAnswersNoList(t *testing.T) {
	withSilosOf(t, Config{Ledgers: 2}, func(t *testing.T, runs []*run, _ *actor.Node) {
		time.Sleep(30 * time.Second) // the ledgers get their leaders
		s := runs[slices.IndexFunc(runs, func(s *run) bool { return s.ledgers.Replica(1).Group.IsLeader() })]
		ask := func(op link.LeaderOp, entry []byte) bool {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			return s.hosts.Leaders.Lead(ctx, &link.LeaderRequest{Op: op, Ledger: 1, Entry: entry}).Status == link.LeaderOK
		}

		gate := &s.ledgers.Replica(1).FSM.Gate
		gate.Hold(1, time.Second)
		require.False(t, ask(link.OpPropose, commit.EncodeEntry(commit.Logged{Silo: string(s.self.ID)})))
		require.False(t, ask(link.OpList, nil))

		gate.Open(1)
		require.True(t, ask(link.OpList, nil))
	})
}
