//go:build inside

package reminder

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Checkpoints have these rows. If they change, raise the version of the lister.
func TestTheMarksOfReminders(t *testing.T) {
	t.Parallel()

	set := time.Unix(1000, 5)
	summary := func(r wire.Reminder) string { return string(wire.ReminderCodec.Append(nil, wire.Reminders{r})) }
	require.Equal(t, []commit.Mark{
		{List: "awake"}, {List: "c5 ", Order: 1000, Brief: "2"}, {List: "c5 Mail", Order: 2000},
		{List: "r3", Order: 3600<<31 | 1000, Brief: summary(wire.Reminder{Set: set, Schedule: wire.Schedule{Period: time.Hour}})},
		{List: "r4", Order: -8662748206494560097, Brief: summary(wire.Reminder{Schedule: wire.Schedule{Cron: "@daily"}})},
		{List: "t1", Order: 1060}, {List: "t2", Order: 1000},
	}, Marks(wire.ReminderCodec.Append(nil, wire.Reminders{
		{Method: 1, Set: set, Schedule: wire.Schedule{In: time.Minute}}, {Method: 2, Schedule: wire.Schedule{At: set}},
		{Method: 3, Set: set, Schedule: wire.Schedule{Period: time.Hour}}, {Method: 4, Schedule: wire.Schedule{Cron: "@daily"}},
		{Method: 5, Set: set, Post: true}, {Method: 6}, {Method: 5, Set: set, Post: true, ID: 2},
		{Method: 5, Set: set, Post: true, To: wire.NewID("Mail", "a"), Schedule: wire.Schedule{At: time.Unix(2000, 0)}},
	})))

	delayed := wire.Reminder{Method: 5, Name: "Pay/rent", Set: set, Post: true, Schedule: wire.Schedule{At: set}}
	require.Equal(t, []commit.Mark{{List: "c5 ", Order: 1000}, {List: "d5 ", Order: 1000}},
		Marks(wire.ReminderCodec.Append(nil, wire.Reminders{delayed, {Method: 5, Name: "Pay", Set: set, Post: true}})))

	unconfirmed := summary(wire.Reminder{Args: []byte{1}, Schedule: wire.Schedule{Cron: "@daily"}})
	require.Equal(t, unconfirmed, Marks([]byte(unconfirmed))[0].Brief)
	require.Equal(t, []commit.Mark{{List: "awake"}}, Marks([]byte{0xff}))
}

func create(l *commit.Ledger, key commit.StateKey, value []byte) {
	l.Apply(l.Pos()+1, commit.EncodeEntry(commit.Decision{
		Attempt: commit.Attempt{ID: commit.ID{Client: 1, Seq: l.Pos()}, N: 1},
		Reads:   []commit.Read{{Key: key}}, Writes: []commit.Write{{Key: key, Value: value}},
	}))
}

// unstarted returns a service without its loop. Its ledger has n grains with one reminder each.
func unstarted(n int, when wire.Schedule) *Service {
	l := commit.NewLedger(commit.Config{Lister: commit.Lister{Of: func(commit.StateKey) func([]byte) []commit.Mark { return Marks }}})
	l.Apply(1, commit.EncodeEntry(commit.Register{}))
	record := wire.ReminderCodec.Append(nil, wire.Reminders{{Method: 1, ID: 1, Set: time.Now(), Schedule: when}})
	for i := range n {
		create(l, remindersOf(wire.NewID("Till", fmt.Sprint(i))), record)
	}

	kind := wire.NewKind("Till", wire.KindOptions{}, func(*wire.Grain) *till { return &till{} }, &tickMethod{Number: 1, Name: "Close"})
	return newService(Config{
		Ledger: l, Kinds: map[string]wire.Kind{"Till": kind}, Logger: slog.New(slog.DiscardHandler),
		Holds: func(wire.ID) (view.Grant, bool) { return view.Grant{Kind: "Till"}, true }, View: func() uint64 { return 1 },
	})
}

func TestManyTicksOfOneMomentAreFetchedInParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := maxFetched + 3*pageSize
		s := unstarted(n, wire.Schedule{In: time.Hour})
		s.syncEntries()
		require.Zero(t, len(s.byOwner))
		require.Equal(t, time.Hour-30*time.Second, s.untilFetch())

		time.Sleep(time.Hour)
		for range 2 {
			s.syncEntries()
			require.Equal(t, maxFetched, len(s.byOwner))
			require.Positive(t, s.untilFetch())
			s.changes.membershipChanged(nil)
		}

		s.syncEntries()
		for _, entries := range s.byOwner {
			entries[0].releaseCapacity()
		}

		s.syncEntries()
		require.Equal(t, n, len(s.byOwner))
	})
}

func TestASlotThatIsSealedWhileItIsReadStaysPartial(t *testing.T) {
	t.Parallel()
	for _, read := range []int{1, 3} {
		s := unstarted(2, wire.Schedule{Period: time.Second})
		s.Holds = func(wire.ID) (view.Grant, bool) { return view.Grant{}, len(s.byOwner) < read }
		s.syncEntries()
		require.Equal(t, read == 1, s.slots[slotKey{}].progressToStore(time.Now()).upTo.IsZero())
	}
}

// A silo holds a slot a moment before the service is told. News may bring one of its grains meanwhile.
func TestASlotThatComesUnannouncedIsReadBeforeItIsComplete(t *testing.T) {
	t.Parallel()

	s := unstarted(2, wire.Schedule{Period: time.Second})
	number := uint64(1)
	s.View = func() uint64 { return number }
	s.Holds = func(wire.ID) (view.Grant, bool) { return view.Grant{}, false }
	s.syncEntries()
	s.Holds = func(wire.ID) (view.Grant, bool) {
		number = 2
		return view.Grant{}, true
	}

	s.reportChange(wire.NewID("Till", "0"))
	s.syncEntries()
	require.Zero(t, s.slots[slotKey{}].progressToStore(time.Now()).upTo)

	s.syncEntries()
	require.Len(t, s.byOwner, 2)
	require.NotZero(t, s.slots[slotKey{}].progressToStore(time.Now()).upTo)
}

func TestATickBehindAPausedCursorKeepsItsTries(t *testing.T) {
	t.Parallel()

	s := unstarted(maxFetched+pageSize, wire.Schedule{In: time.Second})
	at := slotKey{kind: "Till"}
	last := name{"999", 1, 1}
	before := progress{exceptionUpTo: map[name]time.Time{last: time.Now()}, tickAttempts: map[name]tickAttempts{last: {count: 3}}}
	create(s.Ledger, progressKey(at), before.append(nil))
	s.syncEntries()
	require.Equal(t, before.tickAttempts, s.slots[at].progressToStore(time.Now()).tickAttempts)
	require.Equal(t, maxFetched+1, len(s.byOwner))
}

func TestANoteDoesNotCoverAReminderThatItsWriterMayNotKnow(t *testing.T) {
	t.Parallel()
	successor := func(note progress) (*slot, *entry) {
		s := unstarted(1, wire.Schedule{Period: time.Second})
		at := slotKey{kind: "Till"}
		create(s.Ledger, progressKey(at), note.append(nil))
		s.syncEntries()
		return s.slots[at], s.byOwner[wire.NewID("Till", "0")][0]
	}

	synctest.Test(t, func(t *testing.T) {
		sealed := time.Now().Add(1500 * time.Millisecond)
		o, e := successor(progress{upTo: sealed})
		require.Equal(t, time.Second, time.Until(e.due), "the first tick is not lost")

		e.deliveredUpTo, e.due = e.due, e.tickSchedule.next(e.due)
		_, e = successor(o.progressToStore(sealed))
		require.Equal(t, 2*time.Second, time.Until(e.due), "nor is it repeated")
	})
}

func TestAPostponedCallKeepsItsTries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := unstarted(0, wire.Schedule{})
		id := wire.NewID("Till", "a")
		failed := &entry{Reminder: wire.Reminder{Method: 1, ID: 1, Post: true, Set: time.Now()}, failedAttempts: 3, queue: &queue{}, heapIndex: -1}
		failed.Schedule = s.delay(failed, time.Now())
		create(s.Ledger, remindersOf(id), wire.ReminderCodec.Append(nil, wire.Reminders{failed.Reminder}))
		s.syncEntries()
		require.Empty(t, s.byOwner)
		require.Equal(t, postponeStep, s.untilFetch())

		time.Sleep(postponeStep)
		s.syncEntries()
		require.EqualValues(t, 3, s.byOwner[id][0].failedAttempts)
	})
}
