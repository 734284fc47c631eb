package backfill

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// numbered is a source whose n-th record is in slot n mod view.Slots. It lists the first ones twice.
type numbered struct {
	done        []int // how often, by record
	errs        map[int]error
	lists, most int // most records in a list after the first
}

func (s *numbered) prepare(context.Context, assignment) error { return nil }

func (s *numbered) batchSize() int { return 100 }

func (s *numbered) list(_ context.Context, of assignment, each func(int, state.Entry)) error {
	listed := 0
	for i := range len(s.done) + 50 {
		if n := i % len(s.done); of.slots.Has(n % view.Slots) {
			each(n%view.Slots, state.Entry{Grain: wire.NewID("k", strconv.Itoa(n))})
			listed++
		}
	}

	s.lists++
	if s.lists > 1 {
		s.most = max(s.most, listed)
	}

	return nil
}

func (s *numbered) process(_ context.Context, _ assignment, records []state.Entry) (all []outcome) {
	for _, e := range records {
		n, _ := strconv.Atoi(e.Grain.Key())
		s.done[n]++
		all = append(all, outcome{changed: true, err: s.errs[n]})
	}

	return all
}

func TestAPassDoesEachRecordOnceInGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records, failing, moved = 2*chunkSize + 1000, 7, 9
		s := &numbered{done: make([]int, records), errs: map[int]error{failing: errors.New("no"), moved: &view.Refusal{}}}
		goal := Goal{Version: 2, Round: 1}
		record := progress{Goal: goal}
		j := &job{Service: &Service{Config: Config{Logger: slog.New(slog.DiscardHandler)}}}
		through := func() {
			finished := record.finished()
			p := pass{
				job: j, plan: plan{goal: goal, source: s},
				assignment: assignment{slots: view.SlotsWhere(func(slot int) bool { return !finished.Has(slot) })},
				save: func(_ context.Context, _ Goal, change func(progress) progress) error {
					record = decodeProgress(change(record).encode())
					return nil
				},
			}
			require.NoError(t, p.run(t.Context()))
		}

		through()
		for n, times := range s.done {
			if times != 1 {
				t.Fatalf("record %d was done %d times", n, times)
			}
		}

		require.Equal(t, 1+3, s.lists)
		require.LessOrEqual(t, s.most, chunkSize)
		require.EqualValues(t, records-2, record.Converted)
		require.Equal(t, view.Slots-2, countSlots(record.finished()))
		require.Equal(t, []failure{{failing, "7", "no"}}, j.failuresIn(record))
		require.Equal(t, 1, record.failed())
		require.Zero(t, record.Reached)

		s.errs = nil
		through()
		require.Equal(t, []int{2, 1, 2}, s.done[failing:moved+1], "only unfinished slots are done again")
		require.Equal(t, goal, record.Reached)
		require.Empty(t, j.failuresIn(record))
		require.Zero(t, record.failed())
		require.Zero(t, countSlots(record.forGoal(Goal{Version: 2, Round: 2}).finished()))
	})
}

func (*numbered) isCheapToList() bool { return true }

func (*numbered) assignments() []assignment { return []assignment{{}} }

func TestAStartDoesNotReadAKindThatIsMigrated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for age, pause := range map[time.Duration]time.Duration{time.Minute: time.Minute, 48 * time.Hour: maxCheckInterval} {
			s := &numbered{done: make([]int, 1)}
			started := &job{}
			finished := time.Now().Add(-age)
			for lists := range 2 {
				started.recheck(t.Context(), plan{source: s}, finished)
				require.Equal(t, lists, s.lists)
				time.Sleep(pause)
			}
		}
	})
}

func TestRestartsDoNotPutOffTheLookAtAMigratedKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, finished := range []time.Time{time.Now().Add(-100 * time.Minute), time.Unix(0, 0)} {
			s := &numbered{done: make([]int, 1)}
			for range 4 {
				started := &job{}
				started.recheck(t.Context(), plan{source: s}, finished)
				time.Sleep(maxCheckInterval / 4)
				started.recheck(t.Context(), plan{source: s}, finished)
			}

			require.Equal(t, 1, s.lists)
		}
	})
}
