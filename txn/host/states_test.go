package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/statetest"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// follower is a log whose leader has applied everything, and the replica of a silo that lags behind it for as long as
// nobody waits for it.
type follower struct {
	mu      sync.Mutex
	leader  *commit.Ledger
	replica *commit.Ledger
	log     [][]byte
	longer  chan struct{}                               // closed, and replaced, when the log has grown
	lose    func(c commit.Command) (before, after bool) // the command, or the answer to it
}

func (f *follower) do(_ context.Context, r *link.LeaderRequest) *link.LeaderReply {
	f.mu.Lock()
	defer f.mu.Unlock()

	reply := &link.LeaderReply{Status: link.LeaderOK, Now: time.Now().UnixNano()}
	switch r.Op {
	case link.OpPropose:
		before, after := false, false
		if cmds, err := commit.DecodeEntry(r.Entry); err == nil && f.lose != nil {
			before, after = f.lose(cmds[0])
		}

		if !before {
			f.log = append(f.log, r.Entry)
			close(f.longer)
			f.longer = make(chan struct{})
			reply.Result = f.leader.Apply(uint64(len(f.log)), r.Entry)
			reply.Applied = uint64(len(f.log))
		}

		if before || after {
			return &link.LeaderReply{Status: link.LeaderInDoubt, Detail: "lost"}
		}
	case link.OpLoad:
		reply.Version, reply.Value, _ = f.leader.Get(r.Key)
	case link.OpValidate:
		reply.Stale, reply.Since.Pos = f.leader.Validate(r.Reads), f.leader.Pos()
	}

	return reply
}

// applied lets the replica apply up to a position, and no further.
func (f *follower) applied(ctx context.Context, pos uint64) error {
	for {
		f.mu.Lock()
		for at := f.replica.Pos() + 1; at <= pos && at <= uint64(len(f.log)); at++ {
			f.replica.Apply(at, f.log[at-1])
		}
		there := f.replica.Pos() >= pos
		longer := f.longer
		f.mu.Unlock()

		if there {
			return ctx.Err()
		}

		select {
		case <-longer:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// states is a silo's provider.
func (f *follower) states(t *testing.T, format int) *States {
	c := New(Config{
		Addr: "here", Logger: slog.New(slog.DiscardHandler), Tell: func(string, link.Notice) {}, Format: func() int { return format },
		Leader: &link.Leader{
			Peers: link.Peers{Views: &view.Holder{}},
			Self:  "silo",
			Local: f.do,
			Hint:  func() (link.LeaderAt, bool) { return link.LeaderAt{ID: "silo"}, true },
		},
	})
	t.Cleanup(c.Stop)

	return &States{Blocks: c, Ledger: f.replica, Applied: f.applied}
}

func newFollower() *follower {
	return &follower{leader: commit.NewLedger(commit.Config{}), replica: commit.NewLedger(commit.Config{}), longer: make(chan struct{})}
}

func TestStates(t *testing.T) {
	t.Parallel()
	for _, format := range []int{1, 2, commit.DeleteFormat} { // leaders of the first format do not report their position
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			t.Parallel()
			statetest.Run(t, func(t *testing.T) state.Provider { return newFollower().states(t, format) })
		})
	}
}

// Two silos have the same grain for a while, and answers get lost. What was acknowledged is what the next owner loads.
func TestStatesOfSilosThatLoseAnswers(t *testing.T) {
	t.Parallel()

	f := newFollower()
	f.lose = func(c commit.Command) (before, after bool) {
		_, decision := c.(commit.Decision)
		return decision && rand.IntN(8) == 0, decision && rand.IntN(8) == 0
	}

	silos := []*States{f.states(t, 2), f.states(t, 2)}
	by := state.Owner{Grain: statetest.ID("a"), Slot: 1}
	field := state.Field{Number: 1, Name: "n"}
	for token := uint64(1); token <= 60; token++ {
		by.Token = token
		owner, next := silos[token%2], silos[(token+1)%2]
		records, err := owner.Load(t.Context(), by, []state.Field{field})
		require.NoError(t, err)

		last := records[0]
		for n := range 4 {
			r := state.Record{Version: last.Version, Value: fmt.Appendf(nil, "%d.%d", token, n)}
			r.Version, err = owner.Save(t.Context(), by, field, r)
			require.NoError(t, err)
			last = r
		}

		successor := by
		successor.Token++
		records, err = next.Load(t.Context(), successor, []state.Field{field})
		require.NoError(t, err)
		require.Equal(t, last, records[0])

		_, err = owner.Save(t.Context(), by, field, state.Record{Version: last.Version, Value: []byte("late")})
		require.True(t, errors.Is(err, state.ErrFenced), "%v", err)
	}
}

// A backfill lists the states of a slot without loading any. A silo that was stalled must not add one afterwards.
func TestAFenceTakesSlotsWithoutALoad(t *testing.T) {
	t.Parallel()
	f := newFollower()
	old, next := f.states(t, 2), f.states(t, 2)
	by := state.Owner{Grain: statetest.ID("a"), Slot: 1, Token: 1}
	first := state.Field{Number: 1}
	second := state.Field{Number: 2}
	_, err := old.Save(t.Context(), by, first, state.Record{Value: []byte("in time")})
	require.NoError(t, err)

	d := Directory{Blocks: next.Blocks, Ledger: f.replica, Applied: f.applied}
	require.NoError(t, d.Fence(t.Context(), by.Grain.Kind(), map[int]uint64{1: 2, 5: 2}))
	_, record, _ := f.replica.Get(keyOf(by, first))
	value, _ := Held(record)
	require.Equal(t, "in time", string(value))
	_, err = old.Save(t.Context(), by, second, state.Record{Value: []byte("late")})
	require.ErrorIs(t, err, state.ErrFenced)

	by.Token = 2
	version, err := next.Save(t.Context(), by, second, state.Record{Value: []byte("new")})
	require.NoError(t, err)
	require.NoError(t, d.Fence(t.Context(), by.Grain.Kind(), map[int]uint64{1: 2}))
	_, err = next.Save(t.Context(), by, second, state.Record{Version: version})
	require.NoError(t, err, "the silo's own claim stays")
}

func TestAClearedStateIsDeletedOnceAllSilosCan(t *testing.T) {
	t.Parallel()

	f := newFollower()
	by := state.Owner{Grain: statetest.ID("a"), Slot: 1}
	field := state.Field{Number: 1}
	for _, format := range []int{commit.DeleteFormat - 1, commit.DeleteFormat} {
		by.Token++
		s := f.states(t, format)
		version, err := s.Save(t.Context(), by, field, state.Record{Value: []byte("x")})
		require.NoError(t, err)
		_, err = s.Save(t.Context(), by, field, state.Record{Version: version})
		require.NoError(t, err)

		_, _, stored := f.leader.Get(keyOf(by, field))
		require.Equal(t, format < commit.DeleteFormat, stored)
	}
}

func TestSavesThatArriveLate(t *testing.T) {
	t.Parallel()

	var delay statetest.Delay
	f := newFollower()
	s := f.states(t, commit.DeleteFormat)
	s.Blocks.Leader.Local = func(ctx context.Context, r *link.LeaderRequest) *link.LeaderReply {
		arrives, arrived := make(chan struct{}), make(chan struct{})
		defer close(arrived)

		if r.Op == link.OpPropose && delay.Holds(func() {
			close(arrives)
			<-arrived
		}) {
			s.saves[0].mu.Lock()
			s.saves[0].senders-- // later batches overtake this one, as they do when they are full
			s.saves[0].mu.Unlock()

			<-arrives
			s.saves[0].mu.Lock()
			s.saves[0].senders++
			s.saves[0].mu.Unlock()
		}

		return f.do(ctx, r)
	}

	statetest.RunLate(t, s, &delay)
}
