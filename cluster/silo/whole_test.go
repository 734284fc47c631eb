package silo

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	states "github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Shows choose their slots, so those of one slot are in all ledgers. Their values fill several pages of a scan.
func TestSavesAreFencedInEveryLedger(t *testing.T) {
	const kind, slot, shows = "Show", 7, 12
	type show struct {
		grains.Implements[grains.Keyed[string]]
	}

	local := wire.NewKind(kind, wire.KindOptions{PreferLocal: true}, func(*wire.Grain) *show { return &show{} })
	withSilosOf(t, Config{Grains: []grains.Kind{local}, Ledgers: 3}, func(t *testing.T, runs []*run, _ *actor.Node) {
		ctx := t.Context()
		field := states.Field{Number: 1, Name: "title"}
		by := func(silo, show int) states.Owner {
			return states.Owner{Grain: wire.NewID(kind, fmt.Sprint(show)), Slot: slot, Token: uint64(1 + silo)}
		}
		saved := make([]states.Record, shows)
		requireFenced := func(silo int) {
			for n, r := range saved {
				_, err := runs[silo].hosts.Grains.States.Save(ctx, by(silo, n), field, r)
				require.ErrorIs(t, err, states.ErrFenced)
			}
		}

		for n := range saved {
			saved[n].Value = make([]byte, 100<<10+n)
			version, err := runs[0].hosts.Grains.States.Save(ctx, by(0, n), field, saved[n])
			require.NoError(t, err)
			saved[n].Version = version
		}

		for n, want := range saved {
			got, err := runs[1].hosts.Grains.States.Load(ctx, by(1, n), slices.Repeat([]states.Field{field}, 4))
			require.NoError(t, err)
			require.Equal(t, slices.Repeat([]states.Record{want}, 4), got)
		}

		requireFenced(0)
		require.NoError(t, runs[2].hosts.Backfill.States.Fence(ctx, kind, map[int]uint64{slot: 3}))
		requireFenced(1)

		held := view.SlotsWhere(func(n int) bool { return n == slot })
		for number, want := range []int{shows, shows, 0} {
			found := 0
			require.NoError(t, runs[2].hosts.Blocks.ScanSaved(ctx, kind, uint32(number), held, func(commit.StateKey, []byte) { found++ }))
			require.Equal(t, want, found, "field %d", number)
		}
	})
}

func TestALeaderAnswersReadsOnlyOfSilosThatAreNotAheadOfIt(t *testing.T) {
	withSilosOf(t, Config{Ledgers: 2}, func(t *testing.T, runs []*run, client *actor.Node) {
		time.Sleep(10 * time.Second) // the ledgers get their leaders
		s := runs[slices.IndexFunc(runs, func(s *run) bool { return s.ledgers.Replica(1).Group.IsLeader() })]
		read := func(ahead uint64) *link.LeaderRequest {
			q := link.ReadRequest{Position: s.ledgers.Replica(1).Ledger.Pos() + ahead}
			return &link.LeaderRequest{Op: link.OpRead, Ledger: 1, Entry: q.Append(nil)}
		}
		require.Equal(t, link.LeaderOK, s.hosts.Leaders.Lead(t.Context(), read(0)).Status)
		require.Equal(t, link.LeaderRefused, s.hosts.Leaders.Lead(t.Context(), read(100)).Status)

		_, err := client.Request(t.Context(), s.self.Addr, link.ServicePropose, read(0).Append(nil))
		require.ErrorContains(t, err, "only silos may ask this")
	})
}

func TestALeaderAwaitsThePreparesOfReminders(t *testing.T) {
	withSilosOf(t, Config{Ledgers: 2}, func(t *testing.T, runs []*run, _ *actor.Node) {
		time.Sleep(30 * time.Second) // the ledgers get their leaders
		for i, state := range []uint32{1, wire.ReminderState} {
			key := commit.StateKey{Grain: wire.NewID("Show", "a"), State: state}
			entry := commit.EncodeEntry(commit.Prepare{Home: 2, Sum: commit.Sum{1}, Share: commit.Decision{
				Attempt: commit.Attempt{ID: commit.ID{Client: 20, Seq: uint64(1 + i)}, N: 1},
				Reads:   []commit.Read{{Key: key}}, Writes: []commit.Write{{Key: key, Value: []byte{1}}},
			}})

			_, err := runs[0].hosts.Leaders.Link.Do(t.Context(), &link.LeaderRequest{Op: link.OpPropose, Ledger: 1, Entry: entry})
			require.NoError(t, err)
			began := time.Now()
			_, err = runs[0].hosts.Blocks.Read(t.Context(), 1, link.ReadRequest{Await: true})
			require.NoError(t, err)
			require.Equal(t, state == wire.ReminderState, time.Since(began) > time.Second, "it waits for the recovery")
		}
	})
}
