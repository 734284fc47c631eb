package sagas

import (
	"context"
	"crypto/sha256"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// Other workflow engines have lost permits in the same ways: see kestra-io/kestra#14356 and PrefectHQ/prefect#8566.

// exclusiveStep allows one attempt at a time. Its lease lasts too long to hide a lost permit. It has no compensation, whose
// permit would replace a lost one.
var exclusiveStep = txn.Call(pay, nil).Timeout(6 * time.Hour).ConcurrencyLimit(1)

// permitScene is a run of the saga "s" that is to hold the permit, on another silo than its limiter.
type permitScene struct {
	*bench
	saga                 txn.SagaOf[Trip]
	id                   string
	runSilo, limiterSilo int
}

// newPermitScene makes the holder's functions take the times in slow. Those of other runs return at once.
func newPermitScene(b *bench, s txn.SagaOf[Trip], slow map[string]time.Duration) *permitScene {
	hash := sha256.Sum256(nil)
	p := &permitScene{bench: b, saga: s, limiterSilo: b.holder("saga:s", fmt.Sprintf("martinelli.limit/pay/%x", hash[:16]))}
	p.runSilo = (p.limiterSilo + 1) % 3
	p.id = b.idAt(p.runSilo, "s", "holder")

	b.answer(func(ctx context.Context, run, what string) error {
		if run != p.id {
			return nil
		}

		select {
		case <-time.After(slow[what]):
		case <-ctx.Done():
		}

		return ctx.Err()
	})

	return p
}

// queue starts the holder, and then a run that waits for its permit.
func (p *permitScene) queue() (holder, waiter txn.Run[Trip]) {
	holder = p.start(p.saga, p.id, Trip{})
	require.False(p.t, p.status(holder).Queued)

	waiter = p.start(p.saga, "waiter", Trip{})
	require.True(p.t, p.status(waiter).Queued)

	return holder, waiter
}

// withoutLink runs f while the limiter gets no message from the holder's silo, and for two more seconds.
func (p *permitScene) withoutLink(f func()) {
	p.Drop(p.runSilo, p.limiterSilo)
	f()
	time.Sleep(2 * time.Second)
	p.Heal()
}

// getsPermit requires that a run makes its call within 45 seconds.
func (p *permitScene) getsPermit(id string) {
	p.t.Helper()
	time.Sleep(45 * time.Second)
	require.Contains(p.t, p.of(id), "pay")
}

func (b *bench) warnings() []cluster.Trouble {
	report, err := b.Operator().Inspect(b.t.Context(), cluster.Inspection{})
	require.NoError(b.t, err)

	return report.Troubles
}

func TestAPermitReturnsHoweverItsAttemptEnds(t *testing.T) {
	// Without its link to the limiter's silo, the holder's silo might not reach the leader either.
	loseReleases := func(ctx context.Context, call grains.CallInfo, proceed func(context.Context) error) error {
		if call.Method == "Release" {
			return errLost
		}
		return proceed(ctx)
	}

	for name, end := range map[string]func(*permitScene, txn.Run[Trip]){
		"the run completes": func(p *permitScene, holder txn.Run[Trip]) { p.completes(holder, "pay") },
		"the run is abandoned and deleted": func(p *permitScene, holder txn.Run[Trip]) {
			require.NoError(p.t, holder.Abandon(p.t.Context()))
			require.NoError(p.t, holder.Delete(p.t.Context()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := txn.Saga("s", exclusiveStep)
			withConfig(t, graintest.Config{Silos: 3, Outgoing: []grains.Interceptor{loseReleases}}, sagas{s}, func(t *testing.T, b *bench) {
				p := newPermitScene(b, s, map[string]time.Duration{"pay": 10 * time.Second})
				holder, waiter := p.queue()
				end(p, holder)
				require.True(t, b.status(waiter).Queued, "the release was not lost")
				p.getsPermit("waiter")
			})
		})
	}
}

func TestAPermitReturnsIfItsRunTimesOutWithoutASilo(t *testing.T) {
	s := txn.Saga("s", exclusiveStep).Timeout(time.Minute)
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		p := newPermitScene(b, s, map[string]time.Duration{"pay": time.Hour})
		holder := b.start(s, p.id, Trip{})
		time.Sleep(time.Minute - time.Millisecond)
		b.Kill(p.runSilo)
		b.fails(holder, "pay", txn.ErrTimeout)

		b.start(s, "waiter", Trip{})
		p.getsPermit("waiter")
	})
}

func TestAPermitReturnsIfItsRunNeverHeardOfIt(t *testing.T) {
	// The limiter cannot commit in time if the run's silo leads the ledger, so both other silos are tried.
	for offset := 1; offset <= 2; offset++ {
		var p *permitScene
		var asks time.Time
		delayReply := func(data *Trip) string { // It runs just before the request.
			if data.Note == "holder" {
				p.Delay(p.limiterSilo, p.runSilo, 500*time.Millisecond)
			}
			return ""
		}
		s := txn.Saga("s", exclusiveStep.At(func(*Trip) time.Time { return asks }).LimitBy(delayReply)).Timeout(time.Minute)

		with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
			p = newPermitScene(b, s, nil)
			p.runSilo = (p.limiterSilo + offset) % 3
			asks = time.Now().Add(time.Minute - 400*time.Millisecond)
			holder := b.start(s, b.idAt(p.runSilo, "s", "holder"), Trip{Note: "holder"})

			// The reply is on its way when the run's silo dies, and the run times out before it can ask again.
			time.Sleep(time.Minute)
			b.Kill(p.runSilo)
			b.fails(holder, "pay", txn.ErrTimeout)

			b.start(s, "waiter", Trip{})
			p.getsPermit("waiter")
		})
	}
}

func TestALongAttemptKeepsItsPermit(t *testing.T) {
	s := txn.Saga("s", exclusiveStep)
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		p := newPermitScene(b, s, map[string]time.Duration{"pay": 7 * time.Minute})
		p.queue()
		p.withoutLink(func() { time.Sleep(time.Second) })

		b.Advance(6*time.Minute + 30*time.Second)
		require.Empty(t, b.of("waiter"))
		require.Empty(t, b.warnings())

		p.getsPermit("waiter")
	})
}

func TestAPermitThatCannotBeCheckedIsAHealthWarning(t *testing.T) {
	s := txn.Saga("s", exclusiveStep, roomStep.Timeout(time.Hour))
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		// The holder loses its release, and its next step keeps it from answering.
		p := newPermitScene(b, s, map[string]time.Duration{"pay": time.Second, "room": 7 * time.Minute})
		p.queue()
		p.withoutLink(func() {})

		time.Sleep(6*time.Minute + 30*time.Second)
		warnings := b.warnings()
		require.Len(t, warnings, 1)
		require.Equal(t, "runs wait for a concurrency limit whose permit may be lost", warnings[0].What)
		require.Contains(t, warnings[0].Cause, p.id)

		time.Sleep(time.Minute)
		p.getsPermit("waiter")
		require.Empty(t, b.warnings())
	})
}

func TestARateHoldsDuringABurstOfStarts(t *testing.T) {
	const starts, senders = 1500, 100

	s := txn.Saga("s", payStep.RateLimit(5, time.Second).LimitBy(byNote))
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		g := b.gauge("pay", time.Millisecond)
		b.slow(3 * time.Millisecond)
		began := time.Now()

		var users sync.WaitGroup
		for first := range senders {
			users.Go(func() {
				for i := first; i < starts; i += senders {
					assert.NoError(t, s.At(b, fmt.Sprint(i)).Start(t.Context(), Trip{}))
				}
			})
		}
		users.Wait()

		time.Sleep(4*time.Second - time.Since(began))
		require.GreaterOrEqual(t, g.peak(time.Hour), 19)
		require.LessOrEqual(t, g.peak(time.Second), 6)

		active := 0
		for i := range 3 {
			active += b.Silo(i).Stats().Activations["saga:s"]
		}
		require.Less(t, active, 20, "waiting runs stay in memory")

		began = time.Now()
		b.completes(b.start(s, "other", Trip{Note: "other"}), "pay")
		require.Less(t, time.Since(began), 200*time.Millisecond)
	})
}

func TestABurstAtAConcurrencyLimitLosesNoWakeUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opens := time.Now().Add(time.Minute)
		s := txn.Saga("s", payStep.At(func(*Trip) time.Time { return opens }).ConcurrencyLimit(8))
		b := &bench{world: newWorld(), t: t}
		b.Cluster = graintest.StartWith(t, graintest.Config{Silos: 3, Grains: b.build(s), Ledgers: 3})
		g := b.gauge("pay", 50*time.Millisecond)
		runs := b.startMany(s, 400, "r")
		b.slow(time.Millisecond)

		// A lost wake-up or release would cost ten seconds or more.
		time.Sleep(time.Until(opens) + 8*time.Second)
		require.Equal(t, len(runs), g.peak(time.Hour))
		require.Equal(t, 8, g.most)
	})
}

func TestAWakeUpBetweenTwoAttemptsToJoinTheQueueIsNotLost(t *testing.T) {
	// The waiter keeps its turn for three seconds after the limiter has queued it.
	var requests atomic.Int64
	delayReply := func(ctx context.Context, call grains.CallInfo, proceed func(context.Context) error) error {
		err := proceed(ctx)
		if call.Method == "Acquire" && requests.Add(1) == 2 {
			time.Sleep(3 * time.Second)
		}
		return err
	}

	s := txn.Saga("s", exclusiveStep)
	withConfig(t, graintest.Config{Outgoing: []grains.Interceptor{delayReply}}, sagas{s}, func(t *testing.T, b *bench) {
		b.gauge("pay", time.Second)
		began := time.Now()
		b.status(b.start(s, "holder", Trip{}))
		waiter := s.At(b.Silo(0), "waiter")
		time.AfterFunc(time.Millisecond, func() { assert.NoError(t, waiter.Start(t.Context(), Trip{})) })

		// This older transaction waits for that turn, and wounds the one that notes the wait. The wake-up waits behind it.
		status, err := txn.AtomicValue(t.Context(), b.Silo(0), func(ctx context.Context) (txn.Status, error) {
			time.Sleep(time.Until(began.Add(500 * time.Millisecond)))
			return waiter.Status(ctx)
		})
		require.NoError(t, err)
		require.False(t, status.Queued, "the first attempt has committed")

		b.completes(waiter, "pay")
		require.Greater(t, time.Since(began), 3*time.Second)
		require.Less(t, time.Since(began), 5*time.Second)
	})
}

func TestAQueueDrainsWhenANewVersionDropsItsStep(t *testing.T) {
	old := txn.Saga("s", exclusiveStep, seatStep)
	moving := txn.Saga("s", seatStep).Version(2).Moves(1, nil)

	for name, finishes := range map[string]bool{"the holder finishes": true, "the holder is stuck": false} {
		t.Run(name, func(t *testing.T) {
			with(t, 1, sagas{old}, func(t *testing.T, b *bench) {
				b.gauge("pay", time.Hour)
				holder := b.start(old, "holder", Trip{})
				b.status(holder)
				waiters := b.startMany(old, 70, "r")
				require.True(t, b.status(waiters[69]).Queued)

				b.gauge("pay", time.Second)
				if finishes {
					b.upgrade(0, moving.Finishes(1, exclusiveStep, seatStep))
				} else {
					b.upgrade(0, moving)
				}

				began := time.Now()
				for _, waiter := range waiters {
					b.completes(waiter, "seat")
				}
				require.Less(t, time.Since(began), time.Minute)

				require.Equal(t, !finishes, b.status(holder).Stuck)
				if finishes {
					b.completes(holder, "pay", "seat")
				}
			})
		})
	}
}

// synctest fails a test that leaves a goroutine behind.
func TestAWakeUpEndsWithItsSilo(t *testing.T) {
	s := txn.Saga("s", exclusiveStep)
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		p := newPermitScene(b, s, map[string]time.Duration{"pay": time.Second})
		b.status(b.start(s, p.id, Trip{}))

		waiterSilo := (p.limiterSilo + 2) % 3
		require.True(t, b.status(b.start(s, b.idAt(waiterSilo, "s", "waiter"), Trip{})).Queued)

		b.Drop(p.limiterSilo, waiterSilo)
		time.Sleep(time.Second)
		b.Kill(p.limiterSilo)
	})
}

func TestAGracefulShutdownDoesNotRepeatALimitedCallThatHasFinished(t *testing.T) {
	s := txn.Saga("s", exclusiveStep)
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		b.answer(func(context.Context, string, string) error {
			time.Sleep(3 * time.Second)
			return nil
		})
		holder := b.start(s, "holder", Trip{})
		require.False(t, b.status(holder).Queued)
		waiter := b.start(s, "waiter", Trip{})
		require.True(t, b.status(waiter).Queued)

		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		began := time.Now()
		require.NoError(t, b.Stop(ctx, 0))
		require.Less(t, time.Since(began), 6*time.Second)

		b.Restart(0)
		b.Settle()
		b.completes(holder, "pay")
		b.completes(waiter, "pay")
		require.Empty(t, b.pauses("holder", "pay"), "it was attempted once")
	})
}
