package quota

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func book(shares, spareCapacity Amounts) *Book {
	return &Book{Shares: shares, Spare: func(r Resource) int64 { return spareCapacity[r] }, Pace: 1000, Places: 10}
}

func open(t *testing.T, b *Book, principal string, limits Amounts) *Account {
	a, over := b.Open(principal, limits, noon)
	require.Nil(t, over)
	return a
}

// takeAll returns how many readers an account gets, of 100.
func takeAll(a *Account) (n int) {
	for n < 100 && a.Take(Readers, 1) == nil {
		n++
	}
	return n
}

func TestSharesAreSafeFromBorrowers(t *testing.T) {
	t.Parallel()

	b := book(Amounts{Readers: 4}, Amounts{Readers: 10})
	bob := open(t, b, "bob", Amounts{})
	ada := open(t, b, "ada", Amounts{})
	require.Equal(t, 14, takeAll(bob))
	require.Equal(t, 4, takeAll(ada))
	require.Equal(t, 2, takeAll(open(t, b, "strict", Amounts{Readers: 2})))
	require.Equal(t, 30, takeAll(open(t, b, "more", Amounts{Readers: 30})))
	require.Equal(t, 100, takeAll(open(t, b, "free", Amounts{Readers: -1})))

	bob.Give(Readers, 3)
	require.Equal(t, 3, takeAll(ada))
	require.Equal(t, &wire.OverQuota{Quota: "Readers", Wait: time.Second}, bob.Take(Readers, 1))
	require.EqualValues(t, 6, b.Refused()["Readers"])
}

func TestWhatIsSpentComesBack(t *testing.T) {
	t.Parallel()
	spareCapacity := Amounts{Written: 1}
	b := &Book{Shares: Amounts{Entries: 60, Written: 10}, Spare: func(r Resource) int64 { return spareCapacity[r] }}
	a := open(t, b, "bob", Amounts{})
	for range 60 {
		require.Nil(t, a.Spend(Entries, 1, noon))
	}
	a.Give(Sessions, 1)
	open(t, b, "ada", Amounts{})
	a = open(t, b, "bob", Amounts{})
	require.Equal(t, &wire.OverQuota{Quota: "Entries", Wait: time.Second}, a.Spend(Entries, 1, noon), "in the next session")
	require.NotNil(t, a.Spend(Entries, 1, noon.Add(time.Second-1)))
	require.Nil(t, a.Spend(Entries, 1, noon.Add(time.Second)))

	require.Nil(t, a.Spend(Written, 1000, noon), "more than the share, but the first")
	require.Nil(t, a.Spend(Written, 1, noon), "borrowed")
	spareCapacity[Written] = 0
	require.NotNil(t, a.Spend(Written, 1, noon))
}

func TestTheLedgerIsSharedOnlyWhenItIsFull(t *testing.T) {
	t.Parallel()

	a := open(t, book(Amounts{Devices: 2}, Amounts{Stored: 1000}), "bob", Amounts{})
	require.Nil(t, a.Fits(Devices, 3, 249, 999))
	require.NotNil(t, a.Fits(Devices, 3, 250, 250))
	require.Nil(t, a.Fits(Devices, 2, 1, 1000))
	require.NotNil(t, a.Fits(Devices, 3, 1, 1000))
}

func TestAccountsAreBounded(t *testing.T) {
	t.Parallel()

	b := book(Amounts{Entries: 1}, Amounts{})
	busy := open(t, b, "busy", Amounts{Calls: 1})
	require.Nil(t, busy.Take(Calls, 1))

	busy.Give(Sessions, 1)
	for i := range maxIdleAccounts + 100 {
		a := open(t, b, strconv.Itoa(i), Amounts{})
		require.Nil(t, a.Spend(Entries, 1, noon))
		a.Give(Sessions, 1)
	}

	require.Equal(t, maxIdleAccounts+1, b.Len())
	again, _ := b.Open("busy", Amounts{Calls: 1}, noon.Add(time.Minute))
	require.NotNil(t, again.Take(Calls, 1), "its call still runs")
	require.Equal(t, 1, b.Len())
}

func TestARefusedRequestTakesNothing(t *testing.T) {
	t.Parallel()

	a := open(t, book(Amounts{}, Amounts{}), "bob", Amounts{Bytes: 10, Rate: 2})
	refusal := func(bytes int64) string {
		if _, over := a.Begin(Calls, bytes, noon); over != nil {
			return over.Quota
		}
		return ""
	}
	require.Equal(t, []string{"", "Bytes", "", "Rate"}, []string{refusal(6), refusal(6), refusal(1), refusal(1)})

	a.End(Calls, 6)
	a.End(Calls, 1)
	require.Equal(t, [Devices]int64{Sessions: 1}, a.used)
	require.Equal(t, 500*time.Millisecond, a.Notified(0, noon).Wait(noon))
}

func TestPacingLastsWhileOthersCompete(t *testing.T) {
	t.Parallel()

	b := book(Amounts{}, Amounts{})
	bob := open(t, b, "bob", Amounts{})
	ada := open(t, b, "ada", Amounts{})
	more := open(t, b, "more", Amounts{Rate: 5000})
	free := open(t, b, "free", Amounts{Rate: -1})

	places := func(a *Account, after time.Duration) int {
		p, over := a.Begin(Calls, 0, noon.Add(after))
		require.Nil(t, over)
		if p == nil {
			return 0
		}

		p.Leave()
		return p.limiter.basePermits
	}
	require.Zero(t, places(bob, 0))
	require.Zero(t, bob.Work(1<<30, noon))

	places(ada, 0)
	require.Equal(t, 10, places(bob, contentionPerRequest-1))
	require.Zero(t, places(bob, contentionPerRequest))

	for range 1000 {
		places(ada, time.Second)
	}

	now := noon.Add(time.Second)
	require.Equal(t, 10, places(open(t, b, "new", Amounts{}), time.Second), "from its first request on")
	require.False(t, bob.Work(1000*Unit, now).Waits(), "it has saved up")

	turn := bob.Work(1<<40, now)
	require.Greater(t, turn.Wait(now), time.Minute)
	require.False(t, bob.Sends(Unit, now).Waits(), "what the silo sends has its own queue")
	require.Zero(t, turn.Wait(now.Add(maxContention)), "the others have stopped")
	require.Equal(t, 50, places(more, time.Second))
	require.Zero(t, places(free, time.Second))
}

// flood has bob request as much as he can get for five seconds, while each rival requests the given number of units per second.
// It returns his units in the last second. The silo is busy in each interval in which all together have done more than its capacity.
func flood(t *testing.T, capacity, rivals, each int) (units int) {
	b := book(Amounts{}, Amounts{})
	done := 0
	b.Busy = func() bool {
		defer func() { done = 0 }()
		return done > capacity/10
	}

	bob := open(t, b, "bob", Amounts{})
	turn := Turn{}
	var others []*Account
	for i := range rivals {
		others = append(others, open(t, b, strconv.Itoa(i), Amounts{}))
	}

	for ms := range 5000 {
		now := noon.Add(time.Duration(ms) * time.Millisecond)
		for _, other := range others {
			if waits := other.Notified(int64(each*Unit/1000), now).Waits(); ms > 1000 {
				require.False(t, waits, "at %d ms", ms)
			}
		}

		for done += rivals * each / 1000; turn.Wait(now) == 0; done++ {
			turn = bob.Work(Unit, now)
			if ms >= 4000 {
				units++
			}
		}
	}

	return units
}

func TestTheSpeedOfAPrincipalFollowsTheSilo(t *testing.T) {
	t.Parallel()
	require.InDelta(t, 35_000, flood(t, 50_000, 1, 1000), 14_000, "it gets most of what is left")
	require.InDelta(t, 2000, flood(t, 5000, 10, 1000), 50, "twice as much as the others, although the silo is busy")
	require.InDelta(t, 1000, flood(t, 100, 1, 100), 50, "its Pace")
}

func TestAnAnswerCountsAheadOnlyWhileItsRequestRuns(t *testing.T) {
	t.Parallel()

	b := book(Amounts{}, Amounts{})
	bob := open(t, b, "bob", Amounts{})
	ada := open(t, b, "ada", Amounts{})
	now := noon
	pass := func(d time.Duration) {
		for end := now.Add(d); now.Before(end); now = now.Add(10 * time.Millisecond) {
			ada.Notified(0, now)
		}
	}

	pass(time.Second)
	bob.Answered(10_000*Unit, 0, now)
	pass(2 * time.Second)

	for range 3 {
		first, ahead := bob.Request(now)
		require.Zero(t, first.Wait(now))
		second := bob.Work(Unit, now)
		require.Positive(t, second.Wait(now))

		bob.Answered(0, ahead, now)
		require.Zero(t, second.Wait(now))
	}
}

func TestALaneWidensOnlyForRequestsThatDoNotQueue(t *testing.T) {
	t.Parallel()

	widest := func(took func(running int) time.Duration) (most int) {
		b := new(Book)
		l := &limiter{basePermits: 10}
		var line []*Place
		for now := noon; now.Before(noon.Add(5 * time.Second)); now = now.Add(time.Millisecond) {
			for len(line) < 1000 {
				line = append(line, &Place{book: b, limiter: l})
				l.enter(line[len(line)-1])
			}

			most = max(most, l.inUse)
			line[0].Served(took(l.inUse), false, now)
			line = line[1:]
		}

		for _, p := range slices.Backward(line) {
			p.Leave()
			p.Leave()
		}

		require.Zero(t, l.inUse+l.waiting.Len())
		return most
	}
	require.Equal(t, 10*maxPermitFactor, widest(func(int) time.Duration { return 5 * time.Millisecond }))
	require.Equal(t, 15, widest(func(running int) time.Duration { return time.Duration(running) * time.Millisecond }))
}
