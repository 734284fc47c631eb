package host_test

import (
	"context"
	"errors"
	"iter"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// eachPlaceInABubble is eachPlace with the clock of a synctest bubble.
func eachPlaceInABubble(t *testing.T, test func(t *testing.T, w *world, key string)) {
	for i, name := range []string{"here", "elsewhere"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := start(t, 2)
				test(t, w, w.key(i, 0))
			})
		})
	}
}

// events is a listing that yields what comes from a channel, which it waits for in either way.
func events(from <-chan int64, receives bool) listing {
	return func(ctx context.Context, g *grain, yield func(int64, error) bool) {
		for {
			var v int64
			ok := false
			if receives {
				v, ok = grains.Receive(ctx, from)
			} else {
				select {
				case v, ok = <-from:
				case <-ctx.Done():
				}
			}

			g.turns++ // the race detector reports whether another turn runs
			if !ok || !yield(v, nil) {
				return
			}
		}
	}
}

// What a method has yielded does not wait for what it yields next, however it waits for that.
func TestAnElementIsSentWhileItsMethodWaits(t *testing.T) {
	t.Parallel()
	for name, receives := range map[string]bool{"receives": true, "holds the turn": false} {
		t.Run(name, func(t *testing.T) {
			eachPlaceInABubble(t, func(t *testing.T, w *world, key string) {
				from := make(chan int64)
				next, stop := iter.Pull2(w.list(t.Context(), w.silos[0], key, events(from, receives)))
				defer stop()

				for n := range int64(50) {
					var sent time.Time
					go func() {
						time.Sleep(time.Duration(n) * 700 * time.Millisecond) // longer than a call may last, at the end
						sent = time.Now()
						from <- n
					}()

					v, err, ok := next()
					require.True(t, ok)
					require.NoError(t, err)
					require.Equal(t, n, v)
					require.LessOrEqual(t, time.Since(sent), 20*time.Millisecond)
				}
			})
		})
	}
}

// While a method receives, other calls of its grain run, and bring what it waits for. None runs beside its code.
func TestOtherCallsRunWhileAStreamWaits(t *testing.T) {
	t.Parallel()
	eachPlaceInABubble(t, func(t *testing.T, w *world, key string) {
		from := make(chan int64, 1) // one: the call that sends does not wait
		next, stop := iter.Pull2(w.list(t.Context(), w.silos[0], key, events(from, true)))
		defer stop()

		began := time.Now()
		var others sync.WaitGroup
		defer others.Wait() // what is sent may be read before the call is answered

		for n := range int64(100) {
			others.Go(func() {
				assert.NoError(t, w.call(t.Context(), w.silos[1], key, func(context.Context, *grain) error {
					from <- n
					return nil
				}))
			})

			v, err, ok := next()
			require.True(t, ok)
			require.NoError(t, err)
			require.Equal(t, n, v)
		}

		require.Less(t, time.Since(began), time.Second)
	})
}

// A method that always has something to yield lets other calls run all the same.
func TestAStreamThatNeverWaitsLetsOthersRun(t *testing.T) {
	t.Parallel()
	eachPlaceInABubble(t, func(t *testing.T, w *world, key string) {
		over := make(chan struct{})
		read := make(chan struct{})
		go func() {
			defer close(read)

			for range w.list(t.Context(), w.silos[0], key, func(_ context.Context, _ *grain, yield func(int64, error) bool) {
				for i := int64(0); yield(i, nil); i++ {
					time.Sleep(5 * time.Millisecond) // it is at work
				}
			}) {
				select {
				case <-over:
					return
				default:
				}
			}
		}()

		for range 20 {
			time.Sleep(33 * time.Millisecond)
			began := time.Now()
			require.NoError(t, w.call(t.Context(), w.silos[0], key, nothing))
			require.Less(t, time.Since(began), 50*time.Millisecond)
		}

		close(over)
		<-read
	})
}

// A stream may be quiet for hours. Its reader asks now and then.
func TestAQuietStreamLasts(t *testing.T) {
	t.Parallel()
	eachPlaceInABubble(t, func(t *testing.T, w *world, key string) {
		var asked atomic.Int32
		w.loses = func(*node, []byte) bool {
			asked.Add(1)
			return false
		}

		from := make(chan int64)
		time.AfterFunc(time.Hour, func() { from <- 7 })

		for v, err := range w.list(t.Context(), w.silos[0], key, events(from, true)) {
			require.NoError(t, err)
			require.EqualValues(t, 7, v)
			break
		}

		require.LessOrEqual(t, asked.Load(), int32(3600/10+2))
	})
}

// The end of its reader reaches a method that waits.
func TestAReaderThatLeavesAMethodThatWaits(t *testing.T) {
	t.Parallel()
	eachPlaceInABubble(t, func(t *testing.T, w *world, key string) {
		for name, leave := range map[string]func(next func() (int64, error, bool), stop, cancel func()){
			"it breaks off": func(_ func() (int64, error, bool), stop, _ func()) { stop() },
			"its context ends": func(next func() (int64, error, bool), stop, cancel func()) {
				time.AfterFunc(time.Second, cancel)
				_, err, _ := next()
				require.ErrorIs(t, err, context.Canceled)
				stop()
			},
			"it is gone": func(func() (int64, error, bool), func(), func()) {}, // it says nothing
		} {
			from := make(chan int64, 1)
			ended := make(chan struct{})
			ctx, cancel := context.WithCancel(t.Context())
			next, stop := iter.Pull2(w.list(ctx, w.silos[0], key, func(ctx context.Context, g *grain, yield func(int64, error) bool) {
				defer close(ended)
				events(from, true)(ctx, g, yield)
			}))

			from <- 1
			_, err, _ := next()
			require.NoError(t, err)
			began := time.Now()
			leave(next, stop, cancel)
			<-ended
			require.LessOrEqual(t, time.Since(began), 2*wire.DefaultPause, name)

			stop()
			cancel()
			require.NoError(t, w.call(t.Context(), w.silos[0], key, nothing))
		}
	})
}

// A grain that moves does not wait for events, and its readers are told that they have not seen the end.
func TestAGrainThatMovesWhileAStreamWaits(t *testing.T) {
	t.Parallel()
	for name, receives := range map[string]bool{"receives": true, "holds the turn": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := start(t, 2)
				key := w.key(1, 0)
				from := make(chan int64, 1)
				next, stop := iter.Pull2(w.list(t.Context(), w.silos[0], key, events(from, receives)))
				defer stop()

				from <- 1
				_, err, _ := next()
				require.NoError(t, err)

				moved := make(chan struct{})
				time.AfterFunc(time.Second, func() {
					defer close(moved)

					began := time.Now()
					<-w.seal(w.silos[1], key)
					if receives {
						assert.Less(t, time.Since(began), 100*time.Millisecond)
					} else { // it may be at work
						assert.LessOrEqual(t, time.Since(began), 11*time.Second)
					}

					w.up(2, w.silos[0])
				})

				_, err, ok := next()
				require.True(t, ok)
				require.ErrorIs(t, err, wire.ErrStreamLost)

				<-moved
			})
		})
	}
}

// A stream that is read inside a transaction keeps its turn, like every grain that the transaction has called.
func TestReceivingInABlockKeepsTheTurn(t *testing.T) {
	t.Parallel()
	eachPlaceInABubble(t, func(t *testing.T, w *world, key string) {
		from := make(chan int64)
		time.AfterFunc(time.Second, func() { assert.NoError(t, w.call(t.Context(), w.silos[0], key, adds(10))) })
		time.AfterFunc(2*time.Second, func() { close(from) }) // for all tries

		require.NoError(t, txn.Atomic(t.Context(), w.silos[0], func(ctx context.Context) error {
			for _, err := range w.list(ctx, w.silos[0], key, func(ctx context.Context, g *grain, yield func(int64, error) bool) {
				before, err := g.state.Read(ctx)
				grains.Receive(ctx, from)
				after, err2 := g.state.Read(ctx)
				if before != after {
					err = errors.New("another turn has run")
				}

				yield(1, errors.Join(err, err2, g.add(ctx, 1)))
			}) {
				if err != nil {
					return err
				}
			}

			return nil
		}))

		synctest.Wait()
		require.EqualValues(t, 11, w.value(key))
	})
}

// Any method may wait for what another call of its grain brings.
func TestAMethodReceivesFromAnotherCall(t *testing.T) {
	t.Parallel()
	eachPlaceInABubble(t, func(t *testing.T, w *world, key string) {
		from := make(chan int64)
		time.AfterFunc(time.Second, func() {
			assert.NoError(t, w.call(t.Context(), w.silos[0], key, func(context.Context, *grain) error {
				close(from)
				return nil
			}))
		})

		require.NoError(t, w.call(t.Context(), w.silos[0], key, func(ctx context.Context, _ *grain) error {
			if _, ok := grains.Receive(ctx, from); ok {
				return errors.New("a value of a closed channel")
			}
			return ctx.Err()
		}))
	})
}
