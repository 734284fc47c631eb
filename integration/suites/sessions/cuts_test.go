package sessions

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/txn"
)

func TestCutInTheMiddleOfACall(t *testing.T) {
	t.Parallel()
	bothWays(t, testCutInTheMiddleOfACall)
}

func testCutInTheMiddleOfACall(t *testing.T, w way) {
	f := w.start(t, 3, silo.Config{})
	ctx, r, bob := f.ctx, f.roam("alice", f.urls...), f.connect("bob", f.urls[0])
	for key := range int64(4) {
		d := GetDesk(r, key)
		f.once("Add", r.cut)
		_, err := d.Add(ctx, 5)
		require.ErrorIs(t, err, grains.ErrUnknown)
		require.NotErrorIs(t, err, grains.ErrNotExecuted)
		id, ok := txn.IDOf(err)
		require.True(t, ok)

		_, err = txn.Outcome(ctx, bob, id)
		require.ErrorIs(t, err, grains.ErrDenied)
		_, err = GetDesk(bob, key).Add(txn.Retry(ctx, id), 5)
		require.ErrorIs(t, err, grains.ErrDenied)

		must(GetDesk(r, 100).Add(ctx, 1)) // It tells the ledger what it may forget.
		require.Equal(t, txn.Committed, must(txn.Outcome(ctx, r, id)))
		require.EqualValues(t, 5, must(d.Add(txn.Retry(ctx, id), 5)))

		f.once("Add", r.cut)
		require.EqualValues(t, 6, must(d.AddAgain(ctx, 1)), "it is repeated, and commits once")
		f.once("Sum", r.cut)
		require.EqualValues(t, 6, must(d.Sum(ctx)))
	}

	var count int64
	for n, err := range GetDesk(r, 1).Count(ctx, 500) {
		require.NoError(t, err)
		require.Equal(t, count, n)
		count++
		if count%100 == 0 {
			r.cut()
		}
	}
	require.EqualValues(t, 500, count)
}

// A caller who is told that a call did not run will make it again.
func TestALaterTryDoesNotHideAnEarlierOne(t *testing.T) {
	t.Parallel()
	bothWays(t, testALaterTryDoesNotHideAnEarlierOne)
}

func testALaterTryDoesNotHideAnEarlierOne(t *testing.T, w way) {
	var expelled atomic.Bool
	f := w.start(t, 3, silo.Config{Authorize: func(context.Context, grains.Call) error {
		if expelled.Load() {
			return errors.New("not any more")
		}
		return nil
	}})
	r := f.roam("alice", f.urls...)
	d := GetDesk(r, 1)

	f.once("Add", r.cut)
	_, err := d.Add(f.ctx, 5)
	id, ok := txn.IDOf(err)
	require.True(t, ok)
	ended, cancel := context.WithCancel(f.ctx)
	cancel()
	_, err = d.Add(txn.Retry(ended, id), 5)
	assert.ErrorIs(t, err, grains.ErrUnknown)
	assert.NotErrorIs(t, err, grains.ErrNotExecuted)
	require.EqualValues(t, 5, must(d.Add(txn.Retry(f.ctx, id), 5)))

	f.once("Add", func() {
		expelled.Store(true)
		r.cut()
	})
	_, err = d.AddAgain(f.ctx, 1)
	assert.ErrorIs(t, err, grains.ErrUnknown)
	assert.NotErrorIs(t, err, grains.ErrDenied)
	expelled.Store(false)
	require.EqualValues(t, 6, must(d.Sum(f.ctx)))

	f.once("Sum", func() {
		expelled.Store(true)
		r.cut()
	})
	_, err = d.Sum(f.ctx)
	require.ErrorIs(t, err, grains.ErrDenied, "a read leaves nothing in doubt")
}

func TestCutInTheMiddleOfABlock(t *testing.T) { withLedgers(t, testCutDuringTxn) }

func testCutDuringTxn(t *testing.T, ledgers int) {
	var atDecision atomic.Pointer[func()]
	f := start(t, 3, silo.Config{Ledgers: ledgers, Authorize: func(_ context.Context, c grains.Call) error {
		if c.Method == "" {
			if do := atDecision.Swap(nil); do != nil {
				(*do)()
			}
		}

		return nil
	}})

	ctx, r := f.ctx, f.roam("alice", f.urls...)
	d := GetDesk(r, 1)

	err := txn.Atomic(ctx, r, func(ctx context.Context) error {
		must(d.Add(ctx, 1))
		r.cut()
		<-ctx.Done()
		return nil
	})
	require.ErrorIs(t, err, txn.ErrAborted)
	require.NotErrorIs(t, err, grains.ErrUnknown)
	require.Zero(t, must(d.Sum(ctx)), "the lock is free, and nothing has happened")

	// The link is cut when the silo has the decision. The client asks either before or after that is submitted.
	var sum int64
	for _, asksFirst := range []bool{true, false} {
		// The transaction cannot run again without its link. So it must not build on a version of the last one, which may still
		// fail.
		require.Equal(t, sum, must(d.Add(ctx, 0)))
		submit := make(chan struct{})
		err = txn.Atomic(ctx, r, func(ctx context.Context) error {
			_, err := d.Add(ctx, 1) // The hook is asked after this call too.
			atDecision.Store(new(func() {
				r.cut()
				<-submit
			}))

			return err
		})

		doubt, ok := errors.AsType[*txn.InDoubt](err)
		require.True(t, ok, "%v", err)
		want := txn.Committed
		if asksFirst {
			want = txn.Aborted
			require.Equal(t, want, must(txn.Outcome(ctx, r, doubt.ID)))
		} else {
			sum++
		}

		close(submit)
		for must(d.Sum(ctx)) < sum { // a reader does not wait for a decision that is on its way, and a question would abort it
			time.Sleep(time.Millisecond)
		}

		require.Equal(t, sum, must(d.Sum(ctx)))
		require.Equal(t, want, must(txn.Outcome(ctx, r, doubt.ID)))
	}
}

func TestWriteWithAnIDCountsOnceAcrossSilos(t *testing.T) {
	t.Parallel()

	f := start(t, 3, silo.Config{})
	ctx, r := f.ctx, f.roam("alice", f.urls...)
	everywhere := variable.WithLevel(ctx, variable.All)
	for i := range spread {
		var frames atomic.Int32
		sent := bank.Sent.At(r, account(i))
		r.losesAnswer.Store(new(func(frame []byte) bool {
			return bytes.Contains(frame, []byte("bank.sent")) && frames.Add(1) == 2 // The first asks for the replicas.
		}))
		var once variable.Once
		require.ErrorIs(t, sent.AddOnce(ctx, &once, 1), grains.ErrUnknown)
		require.NoError(t, sent.AddOnce(ctx, &once, 1))
		require.EqualValues(t, 1, must(sent.Value(everywhere)))
	}
}

type bell chan int64

func (b bell) Rung(_ context.Context, n int64) { b <- n }

type bellFunc func(n int64)

func (b bellFunc) Rung(_ context.Context, n int64) { b(n) }

func TestObserversThatHangOrFail(t *testing.T) {
	t.Parallel()
	bothWays(t, testObserversThatHangOrFail)
}

// One observer hangs, and holds nobody up. The other panics or ends its goroutine now and then, and hears all in order.
func testObserversThatHangOrFail(t *testing.T, w way) {
	const said, room = 3000, 1024
	f := w.start(t, 1, silo.Config{})
	c := f.connect("alice", f.urls...)
	d := GetDesk(f.silos[0], 1)
	late := make(bell)
	heard := make(bell)
	slow, stop, err := ObserveBell(c, late)
	require.NoError(t, err)

	failing, _, err := ObserveBell(c, bellFunc(func(n int64) {
		heard <- n
		switch n % 100 {
		case 1:
			panic("boo")
		case 2:
			runtime.Goexit()
		}
	}))
	require.NoError(t, err)
	require.ErrorContains(t, slow.Rung(f.ctx, 0), "observers are called by grains and services")

	for n := range int64(said) {
		require.NoError(t, d.Ring(f.ctx, slow, n))
		require.NoError(t, d.Ring(f.ctx, failing, n))
		require.Equal(t, n, <-heard)
	}

	if w == byPort { // A session does not tell the silo what it drops.
		require.Eventually(t, func() bool { return f.silos[0].Stats().Observers.Dropped > said/2 }, patience, tick)
	}

	for n := range int64(room) {
		require.Equal(t, n, <-late)
	}

	require.NoError(t, d.Ring(f.ctx, slow, said))
	for n := <-late; n < said/2; n = <-late {
		require.EqualValues(t, room, n, "one call ran, and what found no room is dropped")
	}

	stop()
	require.Eventually(t, func() bool { return errors.Is(d.Ring(f.ctx, slow, 0), grains.ErrObserverGone) }, patience, tick)

	_, _, err = ObserveBell(c, nil)
	var invalid *grains.Invalid
	require.ErrorAs(t, err, &invalid)
	require.Equal(t, "nil", invalid.Value)
}

func TestObservers(t *testing.T) {
	t.Parallel()
	f := start(t, 3, silo.Config{})
	ctx, r, rung := f.ctx, f.roam("alice", f.urls[0], f.urls[0], f.urls[1]), make(bell, 2*spread)
	ref, _, err := ObserveBell(r, rung)
	require.NoError(t, err)
	ring := func(ref BellRef, n int64) error { return GetDesk(f.silos[2], n).Ring(ctx, ref, n) }
	for n := range int64(spread) {
		if n == spread/2 {
			r.cut()
			must(GetDesk(r, 0).Sum(ctx))
		}
		require.NoError(t, ring(ref, n))
		require.Equal(t, n, <-rung)
	}

	other, stop, err := ObserveBell(r, rung)
	require.NoError(t, err)
	stop()
	require.Eventually(t, func() bool { return errors.Is(ring(other, 1), grains.ErrObserverGone) }, patience, tick)

	r.cut() // The next session is with another silo.
	<-r.lost
	again, _, err := ObserveBell(r, rung)
	require.NoError(t, err)
	require.NoError(t, ring(again, 7))
	require.EqualValues(t, 7, <-rung)
	require.Eventually(t, func() bool { return errors.Is(ring(ref, 1), grains.ErrObserverGone) }, patience, 20*tick)
	require.Empty(t, rung)
}

func TestSiloThatStopsLeavesNothingInDoubt(t *testing.T) {
	t.Parallel()
	bothWays(t, testSiloThatStopsLeavesNothingInDoubt)
}

func testSiloThatStopsLeavesNothingInDoubt(t *testing.T, w way) {
	f := w.start(t, 3, silo.Config{})
	c := f.connect("alice", f.urls...)
	var made atomic.Int64
	var stopped atomic.Bool
	var all sync.WaitGroup
	for key := range int64(8) {
		all.Go(func() {
			for last := false; !last; made.Add(1) {
				last = stopped.Load()
				_, err := GetDesk(c, key).Echo(f.ctx, nil)
				assert.NoError(t, err)
			}
		})
	}

	require.Eventually(t, func() bool { return made.Load() > 100 }, patience, tick)
	require.NoError(t, f.silos[0].Stop(f.ctx))
	stopped.Store(true)
	all.Wait()
}
