//go:build inside

package reminder

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// atLeaders makes an unstarted service follow two ledgers. Their leaders load from s.Ledger, have no indexes and no changes, and
// fail the reads that answers refuses.
func atLeaders(t *testing.T, s *Service, answers func(ledger int, q link.ReadRequest) bool) *remote {
	lead := func(ctx context.Context, r *link.LeaderRequest) *link.LeaderReply {
		q, _ := link.DecodeReadRequest(r.Entry)
		if q.News {
			backoff.Sleep(ctx, time.Second)
		}

		if !answers(r.Ledger, q) {
			return &link.LeaderReply{Status: link.LeaderDenied}
		}

		var reply link.ReadReply
		for _, key := range q.Keys {
			_, value, _ := s.Ledger.Load(key)
			reply.States = append(reply.States, link.Stored{Value: value})
		}

		return &link.LeaderReply{Status: link.LeaderOK, Result: reply.Append(nil)}
	}

	s.lifetime, s.Views = t.Context(), &view.Holder{}
	s.Blocks = &txnhost.Coordinator{Config: txnhost.Config{Kinds: s.Kinds, Format: func() int { return view.Format }, Leader: &link.Leader{
		Self: "a", Local: lead, Ledgers: view.Ledgers{Count: 2, Whole: true},
		HintOf: func(int) (link.LeaderAt, bool) { return link.LeaderAt{ID: "a"}, true },
	}}}

	s.followLedgers(2)
	t.Cleanup(s.running.Wait)
	synctest.Wait()

	return s.source.(*remote)
}

func TestAServiceHasNotHeardAllWhileAPrepareMayBeOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var prepared, down atomic.Bool
		r := atLeaders(t, unstarted(0, wire.Schedule{}), func(ledger int, q link.ReadRequest) bool {
			return ledger == 1 || !down.Load() && (!q.Await || !prepared.Load())
		})
		require.NoError(t, r.catchUp(t.Context()))
		prepared.Store(true)
		require.Error(t, r.catchUp(t.Context()))

		down.Store(true)
		time.Sleep(readTimeout)
		require.ErrorIs(t, r.catchUp(t.Context()), errUnavailable)
	})
}

func TestALedgerThatIsBackCostsFewRequestsAndNoneToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := unstarted(400, wire.Schedule{In: time.Second})
		s.syncEntries()
		var loads [3]int
		r := atLeaders(t, s, func(ledger int, q link.ReadRequest) bool {
			if len(q.Keys) > 0 {
				loads[ledger]++
			}
			return true
		})

		s.syncEntries()
		require.Equal(t, [3]int{0, 1, 1}, loads)
		r.markUnavailable(&r.ledgers[1], errUnavailable)
		time.Sleep(readTimeout)
		s.syncEntries()
		require.Equal(t, [3]int{0, 1, 2}, loads)
		require.Equal(t, 400, len(s.byOwner))
	})
}

func TestALedgerThatFailsOnlyItsListsIsAskedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failed atomic.Int64
		r := atLeaders(t, unstarted(0, wire.Schedule{}), func(ledger int, q link.ReadRequest) bool {
			if ledger == 1 || len(q.List) == 0 {
				return true
			}
			failed.Add(1)
			return false
		})

		l := &r.ledgers[1]
		for range 100 {
			_, _ = r.list(commit.ListQuery{Kind: "Till"})
			time.Sleep(3 * time.Second)
			synctest.Wait()
			require.Equal(t, failed.Load() > 1, l.failing.Err() != nil)
		}

		require.Less(t, failed.Load(), int64(12))
		time.Sleep(2 * maxLedgerBackoff)
		require.False(t, l.isUnavailable())
		require.NoError(t, l.failing.Err())
	})
}

func TestASlotThatHasJustComeBackIsNotComplete(t *testing.T) {
	t.Parallel()

	s := unstarted(1, wire.Schedule{Period: time.Hour})
	s.syncEntries()
	s.rewind()
	s.Holds = func(wire.ID) (view.Grant, bool) {
		s.View = func() uint64 { return 2 }
		return view.Grant{Kind: "Till"}, true
	}

	s.completeSlots()
	require.True(t, s.slots[slotKey{kind: "Till"}].partial)
}

func TestATickThatOutlastsTheLossOfItsLedgerIsNotRepeated(t *testing.T) {
	// The tick succeeds after one loss, and is given up after two.
	for losses, result := range map[int]outcome{1: delivered, 2: deadLettered} {
		synctest.Test(t, func(t *testing.T) {
			s := unstarted(1, wire.Schedule{Period: time.Second})
			s.syncEntries()
			r := atLeaders(t, s, func(int, link.ReadRequest) bool { return true })
			s.syncEntries()
			require.Len(t, s.byOwner, 1)
			grain := slices.Collect(maps.Keys(s.byOwner))[0]

			running := s.byOwner[grain][0]
			tick := wire.Tick{Due: running.due}
			running.unqueue()
			s.setBusy(running, true)

			for range losses {
				r.markUnavailable(r.ledgerOf(grain), errUnavailable)
				s.syncEntries()
				require.Empty(t, s.byOwner)

				time.Sleep(readTimeout)
				s.reportChange(grain) // These leaders have no indexes.
				s.syncEntries()
			}

			reloaded := s.byOwner[grain][0]
			require.NotSame(t, running, reloaded)
			require.Negative(t, reloaded.heapIndex, "it must not start while the tick runs")

			s.recordResult(running, tick, result, nil)
			failures := 0
			for _, q := range s.queues {
				failures += int(q.failures)
			}

			require.Equal(t, losses-1, failures)
			require.Equal(t, tick.Due.Add(time.Second), reloaded.due)
			require.GreaterOrEqual(t, reloaded.heapIndex, 0)
			require.Empty(t, s.ticks)
			require.Empty(t, s.droppedTicks)
		})
	}
}
