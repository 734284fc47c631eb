package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// globalBags makes the family test.Bags global.
func globalBags(w *world) { w.kinds[bags.Name].Variable().Global = true }

// fakeRegionLog is a Republisher that accepts a limited number of commands.
type fakeRegionLog struct {
	lostAt   uint64
	mayGrow  bool
	room     int
	asked    int
	appended []commit.Republish
}

func (l *fakeRegionLog) Loss(context.Context) (Loss, error) {
	l.asked++

	return Loss{UpTo: l.lostAt, MayGrow: l.mayGrow, AsOf: 1}, nil
}

func (l *fakeRegionLog) Append(_ context.Context, c commit.Republish) error {
	if len(l.appended) == l.room {
		return errors.New("no leader")
	}

	l.appended = append(l.appended, c)

	return nil
}

func (l *fakeRegionLog) keys() (keys []string) {
	for _, c := range l.appended {
		for _, change := range c.Changes {
			keys = append(keys, change.Variable.Key())
		}
	}

	slices.Sort(keys)

	return keys
}

// republished returns the keys that a host republishes if the last loss was at a position.
func republished(t *testing.T, h *Host, lostAt uint64) []string {
	ledger := &fakeRegionLog{lostAt: lostAt, room: 100}
	require.NoError(t, h.Late.Republish(t.Context(), ledger))

	return ledger.keys()
}

// applyAdd applies a ledger entry that adds an element to a variable.
func applyAdd(t *testing.T, h *Host, pos uint64, id wire.ID, element string) {
	delta := crdt.SetOp[string]{Add: []string{element}}.Effect(&crdt.Minter{Actor: crdt.Actor(900 + pos)}).Append(nil, text)
	require.NoError(t, h.ApplyAt(pos, []Delta{{id, delta}}))

	h.Applied(pos)
	require.NoError(t, h.Durable(t.Context()))
}

func TestOnlyLateDeltasFromBeforeALossAreRepublished(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		h := w.host(0)
		h.ApplyMark(h.WantedMark())
		applyAdd(t, h, 1, wire.NewID(bags.Name, "on time"), "a")

		ledger := &fakeRegionLog{lostAt: 9}
		require.NoError(t, h.Late.Republish(t.Context(), ledger))
		require.Zero(t, ledger.asked, "ordinary writes cost nothing")

		w.close(0)
		h = w.reopen(0)
		applyAdd(t, h, 2, wire.NewID(bags.Name, "before the loss"), "a")
		applyAdd(t, h, 3, wire.NewID(lone.Name, "not global"), "a")
		applyAdd(t, h, 4, wire.NewID(bags.Name, "after the loss"), "a")
		require.Equal(t, []string{"before the loss"}, republished(t, h, 3))
		require.Empty(t, republished(t, h, 9))

		require.NoError(t, h.Durable(t.Context()))
		w.crash(0, 0)
		require.Empty(t, republished(t, w.start(0), 9), "the store knows that the work is done")
	}, globalBags)
}

func TestLateDeltasAreKeptWhileALossMayGrow(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		w.close(0)
		h := w.reopen(0)
		applyAdd(t, h, 1, wire.NewID(bags.Name, "first loss"), "a")
		applyAdd(t, h, 2, wire.NewID(bags.Name, "second loss"), "a")

		ledger := &fakeRegionLog{lostAt: 1, mayGrow: true, room: 100}
		require.NoError(t, h.Late.Republish(t.Context(), ledger))
		require.Equal(t, []string{"first loss"}, ledger.keys())
		require.Equal(t, []string{"second loss"}, republished(t, h, 2))
	}, globalBags)
}

func TestLateDeltasAreRepublishedAfterACrash(t *testing.T) {
	t.Parallel()

	for lostAt, want := range map[uint64][]string{0: nil, 4: nil, 5: {"k"}} {
		simulate(t, 1, func(t *testing.T, w *world) {
			w.close(0)
			applyAdd(t, w.reopen(0), 5, wire.NewID(bags.Name, "k"), "a")
			w.crash(0, 0)

			h := w.start(0)
			h.Applied(5) // from a snapshot, without the delta
			require.Equal(t, want, republished(t, h, lostAt))
		}, globalBags)
	}
}

func TestRepublishingFitsIntoMessagesAndResumes(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		w.close(0)
		h := w.reopen(0)

		var want []string
		for pos := uint64(1); pos <= 9; pos++ {
			want = append(want, fmt.Sprint(pos))
			applyAdd(t, h, pos, wire.NewID(bags.Name, fmt.Sprint(pos)), strings.Repeat("x", w.limit/10))
		}

		ledger := &fakeRegionLog{lostAt: 9, room: 2}
		require.ErrorContains(t, h.Late.Republish(t.Context(), ledger), "no leader")

		ledger.room = 100
		require.NoError(t, h.Late.Republish(t.Context(), ledger))
		require.Equal(t, want, ledger.keys())

		for _, c := range ledger.appended {
			require.Less(t, len(commit.EncodeEntry(c)), w.limit/2)
		}
	}, globalBags, func(w *world) { w.limit = 64 << 10 })
}

func TestAnExportWaitsForTheSilosThatMayHaveTheOnlyCopy(t *testing.T) {
	t.Parallel()
	simulate(t, 5, func(t *testing.T, w *world) {
		id := wire.NewID(bags.Name, "k")
		nodes := w.nodesInOrder(id)
		time.Sleep(2 * replacedViewTTL)
		w.commitAdd("a", id)

		time.Sleep(time.Second)
		w.partition(nodes[:2]...)
		w.die(nodes[:2]...)
		time.Sleep(5 * time.Second)

		for _, i := range nodes[2:] { // The last is not a replica, and asks one.
			_, err := w.host(i).Export(t.Context(), id, 1, 1<<10)
			require.ErrorContains(t, err, "may lack committed writes")
		}

		w.partition(nodes[0])
		w.notify(nodes[1], true)
		deltas, err := w.host(nodes[2]).Export(t.Context(), id, 1, 1<<10)
		require.NoError(t, err)
		require.Len(t, slices.Collect(deltas), 1)
	})
}
