package eras

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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
	a, b := view.Member{Run: view.Run{ID: "a"}, Versions: []view.Pair{builds.Shown}}, view.Member{Run: view.Run{ID: "b"}}
	s.Self.Views.Set(view.Frozen(1, nil, a, b))
	require.Zero(t, after())
	b.Versions = a.Versions
	s.Self.Views.Set(view.Frozen(2, nil, a, b))
	require.NotZero(t, after())
}
