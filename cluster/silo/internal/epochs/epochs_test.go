package epochs

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/history"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestIDsStayShortBesideAnEarlierRelease(t *testing.T) {
	s := New(Config{Self: &identity.Self{Config: identity.Config{Views: &view.Holder{}}}, Ledger: commit.NewLedger(commit.Config{})})
	s.Ledger.Apply(1, history.History{Resumed: true}.Begin(0, time.Now(), 1).Entry(commit.Attempt{}, s.Ledger.NextClient()))

	after := func() uint64 {
		var reply link.LeaderReply
		s.TellOfEra(commit.EncodeEntry(commit.Register{}), &reply)
		return reply.After
	}
	require.NotZero(t, after())

	a := view.Member{Run: view.Run{ID: "a"}, Versions: []view.Pair{builds.Shown}}
	b := view.Member{Run: view.Run{ID: "b"}}
	s.Self.Views.Set(view.Frozen(1, nil, a, b))
	require.Zero(t, after())

	b.Versions = a.Versions
	s.Self.Views.Set(view.Frozen(2, nil, a, b))
	require.NotZero(t, after())
}

// slowLedger takes 100 ms for an entry, and keeps the marker that a client would see after each.
type slowLedger struct {
	consensus.FSM
	tracker *Eras
	marks   []history.Mark
}

func (l *slowLedger) Apply(pos uint64, entry []byte) []byte {
	time.Sleep(100 * time.Millisecond)
	result := l.tracker.Ledger.Apply(pos, entry)
	l.marks = append(l.marks, l.tracker.Mark())
	return result
}

func TestCallersThatGiveUpBeginOneEra(t *testing.T) {
	t.Run("they come at once", func(t *testing.T) { beginImpatiently(t, 0, 7*time.Millisecond) })
	t.Run("they come one by one", func(t *testing.T) { beginImpatiently(t, 7*time.Millisecond, 0) })
}

// beginImpatiently has callers of which each comes later than the one before, or waits longer.
func beginImpatiently(t *testing.T, later, longer time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{Ledger: commit.NewLedger(commit.Config{}), Self: &identity.Self{}})
		ledger := &slowLedger{tracker: s}
		self := consensus.Server{ID: "a", Addr: "a:1"}
		group, err := consensus.Open(t.Context(), consensus.Config{
			Self: self, Founders: []consensus.Server{self}, ClusterID: "c", Network: &consensus.Network{}, FSM: ledger, Logger: slog.New(slog.DiscardHandler),
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, group.Close()) }()

		_, err = group.AwaitLeader(t.Context())
		require.NoError(t, err)
		_, err = group.Submit(commit.EncodeEntry(commit.Register{})) // the callers gather behind it
		require.NoError(t, err)

		var callers sync.WaitGroup
		for i := range time.Duration(200) {
			callers.Go(func() {
				time.Sleep(i * (later + time.Microsecond))
				ctx, cancel := context.WithTimeout(t.Context(), 160*time.Millisecond+i*longer)
				defer cancel()
				_ = s.Begin(ctx, group)
			})
		}

		callers.Wait()
		require.NoError(t, group.Barrier(t.Context()))

		for _, mark := range ledger.marks {
			require.Equal(t, history.Same, s.History().Judge("c", s.Ledger.Pos(), "c", mark).Relation, "%+v in %+v", mark, s.History().Eras)
		}

		require.True(t, s.Begun())
		require.Len(t, s.History().Eras, 1)
		require.EqualValues(t, 2, s.Ledger.Pos())
	})
}
