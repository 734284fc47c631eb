//go:build inside

package reminder

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// setRoom lowers maxFetched for a test, which must not be parallel.
func setRoom(t *testing.T, n int) {
	before := maxFetched
	maxFetched = n
	t.Cleanup(func() { maxFetched = before })
}

func (s *Service) store(key string, set time.Time, when wire.Schedule) wire.ID {
	id := wire.NewID("Till", key)
	create(s.Ledger, remindersOf(id), wire.ReminderCodec.Append(nil, wire.Reminders{{Method: 1, ID: 1, Set: set, Schedule: when}}))
	return id
}

// deliverSome stands in for the loop and for up to n calls. It returns how many it has made.
func (s *Service) deliverSome(n int, each func(*entry, wire.Tick)) (made int) {
	now := time.Now()
	s.changes.knownUpTo.Store(&now)
	s.syncEntries()

	for _, q := range s.queues {
		for ; made < n && len(q.entries) > 0 && !q.entries[0].next.After(now); made++ {
			e := q.entries[0]
			e.unqueue()
			e.releaseCapacity()
			var tick wire.Tick
			tick.Due, tick.Missed = lastDueTick(e.tickSchedule, e.due, now)
			each(e, tick)
			s.recordResult(e, tick, delivered, nil)
		}
	}

	s.evict()
	return made
}

// successor records the progress, and returns the next holder.
func (s *Service) successor() *Service {
	for at, o := range s.slots {
		version, _, _ := s.Ledger.Get(progressKey(at))
		s.Ledger.Apply(s.Ledger.Pos()+1, commit.EncodeEntry(commit.Decision{
			Attempt: commit.Attempt{ID: commit.ID{Client: 1, Seq: s.Ledger.Pos()}, N: 1},
			Reads:   []commit.Read{{Key: progressKey(at), Version: version}},
			Writes:  []commit.Write{{Key: progressKey(at), Value: o.progressToStore(time.Now()).append(nil)}},
		}))
	}

	return newService(s.Config)
}

func TestRoundsLoseNoTickAndRepeatNone(t *testing.T) {
	setRoom(t, 8)
	schedules := []wire.Schedule{
		{Period: 7 * time.Second}, {Period: 5 * time.Minute}, {Period: time.Hour}, {Period: 200500 * time.Millisecond},
		{Cron: "*/10 * * * *"}, {Cron: "@hourly"}, {Cron: "@every 3m"}, {Cron: "CRON_TZ=UTC @every 4m"},
	}

	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			s := unstarted(0, wire.Schedule{})
			want := map[wire.ID]time.Time{}
			s.Holds = func(id wire.ID) (view.Grant, bool) { return view.Grant{Kind: "Till", Slot: int(id.Key()[0])}, true }
			check := func(e *entry, tick wire.Tick) {
				require.True(t, want[e.grain].Equal(e.due), "seed %d: %v is due at %v, not %v", seed, e.grain, want[e.grain], e.due)
				want[e.grain] = e.tickSchedule.next(tick.Due)
			}

			for step := range 600 {
				switch n := r.IntN(40); {
				case n < 8:
					when := schedules[n]
					p, _ := tickScheduleOf(when, time.Now())
					id := s.store(fmt.Sprint(step), time.Now(), when)
					want[id] = p.next(time.Now())
					s.reportChange(id)
				case n < 10:
					s = s.successor()
				case n < 12:
					s.changes.membershipChanged(nil)
				case n < 16:
					s.reportChange(wire.NewID("Till", fmt.Sprint(r.IntN(step+1))))
				case n < 17:
					time.Sleep(time.Duration(r.Int64N(int64(time.Hour))))
				case n < 24:
					time.Sleep(time.Duration(r.Int64N(int64(time.Minute))))
				case n < 37:
					s.deliverSome(r.IntN(30), check)
				default:
					for s.deliverSome(100, check) > 0 {
					}
					for id, due := range want {
						require.True(t, due.After(time.Now()), "seed %d, step %d: %v sleeps past %v", seed, step, id, due)
					}
				}
			}
		})
	}
}

func TestACrowdOfOneScheduleTakesLittleMemory(t *testing.T) {
	setRoom(t, 16)
	synctest.Test(t, func(t *testing.T) {
		s := unstarted(1000, wire.Schedule{Cron: "@daily"})
		ticks := 0
		early := s.store("early", time.Now().Add(-5*time.Second), wire.Schedule{Period: 24 * time.Hour})
		s.syncEntries()
		require.Empty(t, s.byOwner)
		require.Equal(t, time.Hour, s.untilScan())

		time.Sleep(24*time.Hour - 20*time.Second)
		s.syncEntries()
		require.Contains(t, s.byOwner, early, "it does not wait behind later ticks")

		time.Sleep(20 * time.Second)
		for s.deliverSome(10, func(*entry, wire.Tick) { ticks++ }) > 0 {
			require.Less(t, len(s.byOwner), 40)
			require.Less(t, len(s.slots[slotKey{kind: "Till"}].progressToStore(time.Now()).append(nil)), 1000)
			if ticks%300 == 0 {
				s = s.successor()
			}
		}

		require.Equal(t, 1001, ticks)
		require.Empty(t, s.byOwner)
	})
}

func TestAReplicaThatLagsForLongLosesNoFirstTick(t *testing.T) {
	t.Parallel()
	for _, moves := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			when := wire.Schedule{Period: time.Hour}
			set := time.Now()
			s := unstarted(1, when)
			s.deliverSome(0, nil)
			time.Sleep(90 * time.Minute)
			s.syncEntries()

			if moves {
				s = s.successor()
			}

			late := s.store("late", set, when)
			s.reportChange(late)
			s.syncEntries()
			require.Equal(t, time.Hour, s.byOwner[late][0].due.Sub(set))
		})
	}
}

func TestErasingTakesAKeyOutOfAClaim(t *testing.T) {
	t.Parallel()
	noted := progress{watermarks: []watermark{{key: "ada\x00"}}}.append(nil)
	left, named := withoutGrains(commit.Write{Key: progressKey(slotKey{kind: "Till"}), Value: noted}, []wire.ID{wire.NewID("Till", "ada")})
	require.True(t, named)
	require.NotContains(t, string(left), "ada")
}

func TestASlowLoopLosesNoTick(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := unstarted(0, wire.Schedule{})
		ticks := 0
		pause := 3 * time.Second
		s.syncEntries()

		s.Holds = func(wire.ID) (view.Grant, bool) {
			time.Sleep(pause)
			pause = 0
			return view.Grant{Kind: "Till"}, true
		}

		s.reportChange(s.store("ada", time.Now(), wire.Schedule{Period: 62 * time.Second}))
		s.deliverSome(0, nil)
		time.Sleep(time.Minute)
		s.deliverSome(1, func(*entry, wire.Tick) { ticks++ })
		require.Equal(t, 1, ticks)
	})
}

func TestABlockThatCommitsLateLosesNoTick(t *testing.T) {
	t.Parallel()
	for _, told := range []wire.ID{wire.NewID("Till", "late"), {}} {
		synctest.Test(t, func(t *testing.T) {
			when := wire.Schedule{Period: time.Hour}
			set := time.Now()
			ignore := func(*entry, wire.Tick) {}
			s := unstarted(1, when)
			time.Sleep(150 * time.Minute)
			require.Equal(t, 1, s.deliverSome(9, ignore))

			late := s.store("late", set, when)
			s.reportChange(told)
			require.Equal(t, 1, s.deliverSome(9, func(_ *entry, tick wire.Tick) { require.EqualValues(t, 1, tick.Missed) }))
			require.Empty(t, s.byOwner)

			s.reportChange(told)
			require.Zero(t, s.deliverSome(9, ignore))
			require.Zero(t, s.successor().deliverSome(9, ignore))

			s.source = unstarted(1, when).source // as if it were cleared
			s.refresh(late, nil)
			require.Len(t, s.slots[slotKey{kind: "Till"}].recentReminders.ticked, 1)
		})
	}
}

func TestTheYoungestCallsArePostponed(t *testing.T) {
	setRoom(t, 10)
	s := unstarted(0, wire.Schedule{})
	q := &queue{grainQueues: map[wire.ID]*grainQueue{}}
	to := wire.NewID("Till", "busy")
	var all []*entry
	for i := range int64(30) {
		e := &entry{grain: wire.NewID("Till", fmt.Sprint(i)), queue: q, cursor: s.cursorOf("Till", "c1 Till"), heapIndex: -1}
		e.Post, e.To, e.Set = true, to, time.Unix(i, 0)
		q.enter(e, 0)
		e.markBlocked()
		all = append(all, e)
		s.byOwner[e.grain] = []*entry{e}
	}

	require.Len(t, s.delayExcessCalls(time.Now()), 20)
	require.True(t, slices.Equal(all[:10], q.grainQueues[to].parked))
	require.Equal(t, 20, q.Len())
}

func TestALateCommitLosesNoTickHoweverOftenItsSlotMoves(t *testing.T) {
	t.Parallel()
	for moves := range 3 {
		synctest.Test(t, func(t *testing.T) {
			when := wire.Schedule{Period: time.Hour}
			ignore := func(*entry, wire.Tick) {}
			s := unstarted(1, when)
			late := wire.NewID("Till", "late")
			record := wire.ReminderCodec.Append(nil, wire.Reminders{{Method: 1, ID: 3, Set: time.Now(), Schedule: when, Args: []byte{1}}})
			time.Sleep(150 * time.Minute)
			require.Equal(t, 1, s.deliverSome(9, ignore))

			for range moves {
				s = s.successor()
				require.Zero(t, s.deliverSome(9, ignore))
			}

			create(s.Ledger, remindersOf(late), record)
			s = s.successor()
			require.Zero(t, s.deliverSome(0, nil))
			require.Empty(t, s.toConfirm, "it has not ticked")
			require.Equal(t, 1, s.deliverSome(9, func(_ *entry, tick wire.Tick) { require.EqualValues(t, 1, tick.Missed) }))

			for range 2 {
				s = s.successor()
				require.Zero(t, s.deliverSome(9, ignore))
				require.Len(t, s.toConfirm, 1, "the next holder takes that over")
			}
		})
	}
}
