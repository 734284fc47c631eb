//go:build inside

package reminder

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A silo whose build lacks a method leaves its ticks, and its stored calls, to one that has it.
func TestAMethodThatThisBuildLacks(t *testing.T) {
	t.Parallel()
	s := &Service{Config: Config{Logger: slog.New(slog.DiscardHandler)}}
	for _, post := range []bool{false, true} {
		require.False(t, s.declares(&entry{grain: wire.NewID("shop.Till", "a"), Reminder: wire.Reminder{Method: 7, Name: "Charge", Post: post}}))
	}
}

// The ledger tells of changes while it is locked, and the service asks it while it is locked itself.
func TestTheLedgerDoesNotWait(t *testing.T) {
	t.Parallel()

	s := &Service{changes: changeSet{changed: make(chan struct{}, 1), grains: map[wire.ID]struct{}{}}}
	s.mu.Lock()
	defer s.mu.Unlock()

	told := make(chan struct{})
	go func() {
		s.reportChange(wire.NewID("shop.Till", "a"))
		s.reportChange(wire.ID{})
		close(told)
	}()

	select {
	case <-told:
	case <-time.After(10 * time.Second):
		t.Fatal("the ledger waits for the service")
	}
}

// What a silo gives away says which ticks its successor has to deliver.
func TestASlotThatIsGivenAway(t *testing.T) {
	t.Parallel()

	began := time.Unix(1_800_000_000, 0)
	o := &slot{entries: map[*entry]struct{}{}}
	add := func(key string, due time.Duration, busy bool) *entry {
		e := &entry{
			grain: wire.NewID("shop.Till", key), slot: o, tickSchedule: periodicSchedule{began, time.Minute},
			deliveredUpTo: began, due: began.Add(due), busy: busy,
		}
		o.entries[e] = struct{}{}
		return e
	}

	add("delivered", 2*time.Minute, false)
	waits := add("waits", time.Minute, false)
	runs := add("runs", time.Minute, true)
	returns := add("returns", time.Minute, true)
	o.freeze(began.Add(90 * time.Second))
	o.freeze(began.Add(time.Hour)) // once
	o.recordDelivery(returns, wire.Tick{Due: began.Add(time.Minute)})
	require.Equal(t, progress{upTo: began.Add(90 * time.Second), exceptionUpTo: map[name]time.Time{waits.name(): began, runs.name(): began}}, *o.frozen)
}

// A slot may move on before all its reminders were read. The ticks of the unread ones must not count as delivered.
func TestASlotThatIsGivenAwayHalfRead(t *testing.T) {
	t.Parallel()

	at := func(minutes int64) time.Time { return time.Unix(1_800_000_000+60*minutes, 0) }
	unread := name{key: "unread"}
	o := &slot{partial: true, progress: progress{upTo: at(2), exceptionUpTo: map[name]time.Time{unread: at(1)}}, entries: map[*entry]struct{}{}}
	add := func(key string, after int64, busy bool) *entry {
		e := &entry{
			grain:         wire.NewID("shop.Till", key),
			slot:          o,
			tickSchedule:  periodicSchedule{at(0), time.Minute},
			deliveredUpTo: at(after),
			due:           at(after + 1),
			busy:          busy,
		}
		o.entries[e] = struct{}{}
		return e
	}

	add("waits", 2, false)
	delivered := add("delivered", 5, false)
	returns := add("returns", 2, true)
	o.freeze(at(5))
	o.recordDelivery(returns, wire.Tick{Due: at(5)})
	require.Equal(t, progress{upTo: at(2), exceptionUpTo: map[name]time.Time{unread: at(1), delivered.name(): at(5), returns.name(): at(5)}}, *o.frozen)
}

func TestPausesAreBoundedWhereTriesAreNot(t *testing.T) {
	pause := func(tickAttempts int, before int64) time.Duration {
		e := entry{Reminder: wire.Reminder{Schedule: wire.Schedule{Tries: tickAttempts, Pause: time.Second}}}
		return e.retryDelay(before)
	}
	require.Equal(t, 1024*time.Second, pause(20, 10))
	require.Equal(t, 8*time.Second, pause(math.MaxInt32, 3))
	require.Equal(t, maxRetryDelay, pause(math.MaxInt32, 10))
}

// holding returns a service that has one tick with one try, and holds its slot while *held.
func holding(held *bool) (*Service, *entry) {
	s := &Service{lifetime: context.Background(), Config: Config{Holds: func(wire.ID) (view.Grant, bool) { return view.Grant{}, *held }}}
	e := &entry{grain: wire.NewID("shop.Till", "a"), tickSchedule: oneShotSchedule{}, maxAttempts: 1, queue: &queue{failing: map[*entry]failure{}}}
	e.slot = &slot{entries: map[*entry]struct{}{e: {}}}
	return s, e
}

func TestAnErrorDuringAMoveIsNoTry(t *testing.T) {
	held := true
	s, e := holding(&held)
	require.Equal(t, deadLettered, s.classify(e, wire.Tick{}, errors.New("no worker")))

	held = false
	require.Equal(t, notReached, s.classify(e, wire.Tick{}, errors.New("no worker")))
	require.Equal(t, delivered, s.classify(e, wire.Tick{}, nil))
}

func TestAnOutageUsesUpNoActivations(t *testing.T) {
	held := true
	s, e := holding(&held)
	try := func(detail string) outcome {
		err := &wire.CallError{Cause: wire.ErrNotExecuted, Detail: detail}
		v := s.classify(e, wire.Tick{}, err)
		s.recordResult(e, wire.Tick{}, v, err)
		e.queue.entries = nil
		return v
	}

	for range defaultAttempts {
		require.Equal(t, notReached, try("no lease"))
	}

	for range defaultAttempts - 1 {
		require.Equal(t, activationFailed, try("activating it"))
	}

	require.Equal(t, deadLettered, try("activating it"))
}

func TestTheLaneOfABusyGrainIsNarrowForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := &wire.Method[struct{}, struct{}]{Number: 1, Name: "Work", Traits: wire.Traits{Durable: true}, Args: wire.EmptyCodec, Result: wire.EmptyCodec}
		kind := wire.NewKind("Till", wire.KindOptions{}, func(*wire.Grain) *till { return &till{} }, work)
		s := &Service{Config: Config{Kinds: map[string]wire.Kind{"Till": kind}}}
		q := &queue{grainQueues: map[wire.ID]*grainQueue{}}
		call := func() *entry {
			return &entry{
				grain: wire.NewID("Till", "a"), Reminder: wire.Reminder{Method: 1, Name: "Work", Post: true},
				tickSchedule: oneShotSchedule{}, slot: &slot{}, queue: q,
			}
		}
		enters := func(e *entry) bool { return q.enter(e, s.limitPerGrain(e)) }

		s.mu.Lock()
		require.True(t, enters(call()))
		s.recordResult(call(), wire.Tick{}, notReached, &wire.CallError{Cause: wire.ErrNotExecuted, Detail: wire.NoTurn})
		require.Equal(t, []bool{true, true, false, false}, []bool{enters(call()), enters(call()), enters(call()), enters(call())})
		s.mu.Unlock()

		time.Sleep(busyDuration + time.Second)
		s.mu.Lock()
		defer s.mu.Unlock()

		require.Len(t, q.entries, 2, "the parked calls go on")
		require.True(t, enters(call()))
	})
}

func TestAnHeirJoinsTheOthersWhenTheEarlierTickHasEnded(t *testing.T) {
	kind := wire.NewKind("Till", wire.KindOptions{}, func(*wire.Grain) *till { return &till{} })
	s := &Service{Config: Config{Kinds: map[string]wire.Kind{"Till": kind}}, queues: map[queueKey]*queue{}, ticks: map[grainMethod]int{}}
	reminder := func() *entry {
		e := &entry{grain: wire.NewID("Till", "a"), Reminder: wire.Reminder{Method: 1, Name: "Close"}, tickSchedule: oneShotSchedule{}}
		e.queue = s.queueOf(e)
		return e
	}

	first := reminder()
	s.setBusy(first, true)
	overlapping := reminder()
	require.NotSame(t, first.queue, overlapping.queue)

	now := time.Now()
	s.enqueue(overlapping, now)
	s.setBusy(first, false)
	first.queue.calls = maxCalls // no more calls may begin in that queue
	s.startDueAttempts(now)
	require.False(t, overlapping.busy)
	require.Equal(t, []*entry{overlapping}, first.queue.entries)
	require.Empty(t, s.ticks)
}

type till struct{ grains.Implements[any] }
