package host_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Participants query the coordinator about a transaction that has been silent for a long time. That does not harm it.
func TestALongBlockIsNotBrokenByBeingAskedAbout(t *testing.T) {
	t.Parallel()

	tries := func(bound time.Duration, faults ...grainhost.Fault) int {
		w := start(t, 2, faults...)
		a, b := w.key(0, 0), w.key(1, 0)
		tries := 0
		err := w.call(within(t, bound), w.silos[0], a, func(ctx context.Context, g *grain) error {
			return txn.Atomic(ctx, g, func(ctx context.Context) error {
				tries++
				work := func(ctx context.Context, g *grain) error { return g.add(ctx, 1) }
				if err := g.call(ctx, b, work); err != nil {
					return err
				}

				backoff.Sleep(ctx, 200*time.Millisecond) // ten times as long as a participant keeps still
				return g.call(ctx, b, work)
			})
		})
		if err != nil {
			return -1
		}

		require.EqualValues(t, 2, w.value(b))
		return tries
	}
	require.Equal(t, 1, tries(20*time.Second))
	require.NotEqual(t, 1, tries(500*time.Millisecond, grainhost.BreakSilent))
}

// Participants that cannot reach a coordinator for a while presume it lost only if it really is: a connection may break at any
// time, even during a healthy transaction.
func TestALongBlockOutlivesLostConnections(t *testing.T) {
	t.Parallel()
	for name, begin := range map[string]func(*world) *node{
		"a silo's":   func(w *world) *node { return w.silos[0] },
		"a client's": (*world).client,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			tries := func(bound time.Duration, faults ...grainhost.Fault) int {
				w := start(t, 2, faults...)
				var questions atomic.Int32
				asked := make(chan struct{})
				w.asked = func(string) error {
					switch questions.Add(1) {
					case 1, 2, 3:
						return fmt.Errorf("the connection is broken: %w", wire.ErrNotExecuted)
					case 4:
						close(asked)
					}

					return nil
				}

				b := w.key(1, 0)
				tries := 0
				coordinator := begin(w)
				err := txn.Atomic(within(t, bound), coordinator, func(ctx context.Context) error {
					tries++
					work := func(ctx context.Context, g *grain) error { return g.add(ctx, 1) }
					if err := w.call(ctx, coordinator, b, work); err != nil {
						return err
					}

					select {
					case <-asked:
					case <-ctx.Done():
					}

					return w.call(ctx, coordinator, b, work)
				})
				if err != nil {
					return -1
				}

				require.EqualValues(t, 2, w.value(b))
				return tries
			}
			require.Equal(t, 1, tries(20*time.Second))
			require.NotEqual(t, 1, tries(500*time.Millisecond, grainhost.BreakUnheard))
		})
	}
}

// A client that is killed or stalls inside a transaction keeps its locks for 5 seconds after it was last heard from. A live
// client keeps them for as long as it likes.
func TestAClientThatIsGoneLosesItsBlocks(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(w *world, client string){
		"killed":       func(w *world, client string) { w.network.Kill(client) },
		"stands still": func(w *world, client string) { w.network.Cut(w.silos[0].addr, client) },
		"port closed": func(w *world, client string) {
			w.network.Kill(client)
			w.refusing.Store(true)
		},
		"lives": func(*world, string) {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := &world{t: t, network: &actor.Network{}, runs: map[string]int{}, ledger: commit.NewLedger(commit.Config{}), patient: true}
				w.with(1)
				w.up(1, w.silos...)
				client := w.client()
				key := w.key(0, 0)
				gone, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()

				held, over := make(chan struct{}), make(chan struct{})
				go func() {
					defer close(over)

					_ = txn.Atomic(gone, client, func(ctx context.Context) error {
						if err := w.call(ctx, client, key, func(ctx context.Context, g *grain) error { return g.add(ctx, 1) }); err != nil {
							return err
						}

						close(held)
						<-gone.Done()
						return gone.Err()
					})
				}()

				<-held
				time.Sleep(3700 * time.Millisecond) // it is asked about meanwhile, and answers
				end(w, client.addr)
				began := time.Now()
				require.NoError(t, w.call(within(t, 2*time.Minute), w.silos[0], key, adds(5)))

				took := time.Since(began)
				switch name {
				case "lives":
					require.Greater(t, took, 50*time.Second)
				case "port closed":
					require.LessOrEqual(t, took, 1500*time.Millisecond)
				default:
					require.LessOrEqual(t, took, 5*time.Second)
					require.GreaterOrEqual(t, took, 2*time.Second)
				}

				require.EqualValues(t, 5, w.value(key))
				cancel()
				<-over
			})
		})
	}
}

// A transaction that fails, panics, or loses its coordinator leaves nothing behind for the next transaction.
func TestAnAbortedBlockLeavesNothing(t *testing.T) {
	t.Parallel()

	w := start(t, 3)
	a, b := w.key(0, 0), w.key(1, 0)
	ctx := within(t, 20*time.Second)
	gaveUp := errors.New("gave up")

	work := func(end func() error) script {
		return func(ctx context.Context, g *grain) error {
			return txn.Atomic(ctx, g, func(ctx context.Context) error {
				if err := g.add(ctx, 1); err != nil {
					return err
				}
				if err := g.call(ctx, b, func(ctx context.Context, g *grain) error { return g.add(ctx, 1) }); err != nil {
					return err
				}

				return end()
			})
		}
	}
	require.Error(t, w.call(ctx, w.silos[0], a, work(func() error { return gaveUp })))
	require.ErrorIs(t, w.call(ctx, w.silos[0], a, work(func() error { panic("as asked") })), grains.ErrPanic)

	for _, n := range w.silos {
		soon(t, "nothing is left", func() bool { return n.host.Present() == 0 })
	}

	require.Zero(t, w.value(a)+w.value(b))

	// A coordinator dies during its transaction: the participant queries it, and gets no answer.
	held := make(chan struct{})
	gone, cancel := context.WithCancel(ctx)
	defer cancel()

	go func() {
		_ = txn.Atomic(gone, w.silos[2], func(ctx context.Context) error {
			if err := w.call(ctx, w.silos[2], b, func(ctx context.Context, g *grain) error { return g.add(ctx, 1) }); err != nil {
				return err
			}

			close(held)
			<-gone.Done()
			return gone.Err()
		})
	}()

	<-held
	w.network.Kill(w.silos[2].addr)
	w.up(2, w.silos[:2]...)
	require.NoError(t, w.call(ctx, w.silos[0], b, adds(5)))
	require.EqualValues(t, 5, w.value(b))
}

// A transaction must not return a value that it has read and that another transaction has not committed yet. That also holds in
// the turn in which it began.
func TestReadsOfWhatIsNeverCommitted(t *testing.T) {
	t.Parallel()

	answer := func(faults ...grainhost.Fault) (seen, committed int64) {
		w := start(t, 1, faults...)
		a := w.key(0, 0)
		ctx := within(t, 20*time.Second)
		submitted, let := make(chan struct{}), make(chan struct{})
		var once sync.Once
		w.before = func(c commit.Command) {
			if d, ok := c.(commit.Decision); ok && len(d.Writes) > 0 {
				once.Do(func() { close(submitted) })
				<-let
				w.apply(commit.EncodeEntry(commit.Inquire{ID: d.Attempt.ID})) // somebody had its abort recorded
			}
		}

		var calls sync.WaitGroup
		calls.Go(func() {
			// Use the transaction of a call: any other transaction would continue under another id.
			err := w.call(ctx, w.silos[0], w.key(0, 1), func(ctx context.Context, g *grain) error {
				return txn.Atomic(ctx, g, func(ctx context.Context) error {
					return g.call(ctx, a, func(ctx context.Context, g *grain) error { return g.add(ctx, 100) })
				})
			})
			assert.ErrorIs(t, err, txn.ErrAborted)
		})

		<-submitted
		read := make(chan struct{})
		var first sync.Once
		calls.Go(func() {
			assert.NoError(t, w.call(ctx, w.silos[0], a, func(ctx context.Context, g *grain) (err error) {
				seen, err = txn.AtomicValue(ctx, g, func(ctx context.Context) (int64, error) {
					v, err := g.state.Read(ctx)
					first.Do(func() { close(read) })
					return v, err
				})

				return err
			}))
		})

		<-read
		close(let)
		calls.Wait()

		return seen, w.value(a)
	}

	seen, committed := answer()
	require.Equal(t, committed, seen)
	seen, committed = answer(grainhost.ForgetReads)
	require.NotEqual(t, committed, seen, "nothing notices that a read was not validated")
}

// Two grains call each other, each in a transaction that holds its own turn. One is wounded, and both commit, even if the first
// wounds are lost.
func TestBlocksThatNeedEachOthersTurns(t *testing.T) {
	t.Parallel()

	cross := func(bound time.Duration, lose int32, faults ...grainhost.Fault) error {
		w := start(t, 2, faults...)
		var lost atomic.Int32
		w.lost = func(string, commit.Attempt) bool { return lost.Add(1) <= lose }
		ctx := within(t, bound)
		keys := []string{w.key(0, 0), w.key(1, 0)}
		var met sync.WaitGroup // both have their turn before either calls the other
		met.Add(2)
		var errs [2]error
		var calls sync.WaitGroup
		for i := range 2 {
			calls.Go(func() {
				var first sync.Once
				errs[i] = w.call(ctx, w.silos[i], keys[i], func(ctx context.Context, g *grain) error {
					return txn.Atomic(ctx, g, func(ctx context.Context) error {
						if err := g.add(ctx, 1); err != nil {
							return err
						}

						first.Do(func() {
							met.Done()
							met.Wait()
						})

						return g.call(ctx, keys[1-i], func(ctx context.Context, g *grain) error { return g.add(ctx, 10) })
					})
				})
			})
		}

		calls.Wait()
		if err := errors.Join(errs[:]...); err != nil {
			return err
		}

		require.EqualValues(t, 11, w.value(keys[0]))
		require.EqualValues(t, 11, w.value(keys[1]))
		return nil
	}
	require.NoError(t, cross(20*time.Second, 0))
	require.NoError(t, cross(20*time.Second, 2))
	require.Error(t, cross(300*time.Millisecond, 2, grainhost.ForgetWounds))
}

// A transaction can be wounded from the moment that it holds its initiator's turn, because an older transaction may arrive just
// then.
func TestABlockIsWoundedAsItOpens(t *testing.T) {
	t.Parallel()

	meet := func(bound time.Duration, late bool) error {
		var w *world
		waits := func() bool { return w.silos[0].host.Waiting() > 0 }
		began, holds := make(chan struct{}), make(chan struct{})
		var faults []grainhost.Fault
		if late {
			var once sync.Once // the first attempt alone is opened while nobody knows of it
			faults = append(faults, grainhost.ExpectLate(func() {
				once.Do(func() {
					close(holds)
					soon(t, "the older transaction waits", waits)
				})
			}))
		}

		w = start(t, 2, faults...)
		ctx := within(t, bound)
		a := w.key(0, 0)
		var older, younger error
		var calls sync.WaitGroup
		calls.Go(func() {
			begin := sync.OnceFunc(func() { close(began) })
			older = txn.Atomic(ctx, w.silos[1], func(ctx context.Context) error {
				begin() // a transaction may be retried
				<-holds
				return w.call(ctx, w.silos[1], a, func(ctx context.Context, g *grain) error { return g.add(ctx, 1) })
			})
		})

		calls.Go(func() {
			<-began
			first := true
			younger = w.call(ctx, w.silos[0], a, func(ctx context.Context, g *grain) error {
				if !late {
					close(holds)
				}

				return txn.Atomic(ctx, g, func(ctx context.Context) error {
					if first {
						first = false
						<-ctx.Done() // by a wound
					}
					return g.add(ctx, 10)
				})
			})
		})

		calls.Wait()
		return errors.Join(older, younger)
	}
	require.NoError(t, meet(20*time.Second, false))
	require.Error(t, meet(time.Second, true), "nothing notices that a wound found nobody")
}

// A transaction calls a grain that is moving, in which a younger transaction waits for a lock that it holds. The younger one is
// wounded, and retries.
func TestABlockThatKeepsAnActivationFromEnding(t *testing.T) {
	t.Parallel()
	meet := func(bound time.Duration, remote bool, faults ...grainhost.Fault) (older, younger error) {
		w := start(t, 2, faults...)
		ctx := within(t, bound)
		a := w.key(0, 0)
		b := w.key(1, 0)
		from := w.silos[0]
		if remote {
			from = w.silos[1]
		}

		add := func(ctx context.Context, g *grain) error { return g.add(ctx, 1) }
		holds, ending := make(chan struct{}), make(chan struct{})
		var calls sync.WaitGroup
		calls.Go(func() {
			older = txn.Atomic(ctx, from, func(ctx context.Context) error {
				if err := w.call(ctx, from, b, add); err != nil {
					return err
				}

				close(holds)
				<-ending
				return w.call(ctx, from, a, add)
			})
		})

		calls.Go(func() {
			<-holds
			patient := within(t, 20*time.Second) // were it to give up together with the older one, that might still commit
			younger = w.call(patient, w.silos[0], a, func(ctx context.Context, g *grain) error {
				return txn.Atomic(ctx, g, func(ctx context.Context) error { return g.call(ctx, b, add) })
			})
		})

		<-holds
		soon(t, "the younger transaction waits", func() bool { return w.silos[1].host.Waiting() == 1 })
		w.seal(w.silos[0], a) // the grain goes, and comes back
		soon(t, "the activation ends", func() bool { return w.silos[0].host.Ending() == 1 })
		close(ending)
		calls.Wait()

		return older, younger
	}

	for _, remote := range []bool{false, true} {
		older, younger := meet(20*time.Second, remote)
		require.NoError(t, older)
		require.NoError(t, younger)
		older, _ = meet(time.Second, remote, grainhost.EndInPeace)
		require.Error(t, older, "nothing notices that the two wait for each other")
	}
}

// A younger transaction was wounded, and its turn waits for a lock that an older transaction holds. If the grain moves then, the
// turn still ends, because the older transaction waits for the grain.
func TestAYieldedTurnThatKeepsAnActivationFromEnding(t *testing.T) {
	t.Parallel()

	w := start(t, 2)
	ctx := within(t, 20*time.Second)
	a := w.key(0, 0)
	b := w.key(1, 0)
	add := func(ctx context.Context, g *grain) error { return g.add(ctx, 1) }
	holdsA, holdsB := make(chan struct{}), make(chan struct{})
	var older, younger error
	var calls sync.WaitGroup
	calls.Go(func() {
		tries := 0
		older = txn.Atomic(ctx, w.silos[1], func(ctx context.Context) error {
			if err := w.call(ctx, w.silos[1], a, add); err != nil {
				return err
			}

			tries++
			if tries > 1 {
				return nil
			}

			close(holdsA)
			<-holdsB
			if err := w.call(ctx, w.silos[1], b, add); err != nil { // which wounds the younger one
				return err
			}

			soon(t, "the younger transaction's turn waits to come back", func() bool { return w.silos[0].host.Yielded() == 1 })
			w.seal(w.silos[0], a)
			soon(t, "the activation ends", func() bool { return w.silos[0].host.Ending() == 1 })

			return w.call(ctx, w.silos[1], a, add)
		})
	})

	calls.Go(func() {
		<-holdsA
		holds := sync.OnceFunc(func() { close(holdsB) })
		younger = w.call(ctx, w.silos[0], a, func(ctx context.Context, g *grain) error {
			return txn.Atomic(ctx, g, func(ctx context.Context) error {
				if err := g.call(ctx, b, add); err != nil {
					return err
				}
				holds()
				return g.add(ctx, 1)
			})
		})
	})

	calls.Wait()
	require.NoError(t, older)
	require.NoError(t, younger)
}

// A call of an attempt that is over where it arrives is answered as aborted, and not made again.
func TestACallOfAnAttemptThatIsOver(t *testing.T) {
	t.Parallel()

	w := start(t, 2)
	b := w.key(1, 0)
	ctx := within(t, 20*time.Second)
	tries := 0
	err := txn.Atomic(ctx, w.silos[0], func(ctx context.Context) error {
		tries++
		add := func(ctx context.Context, g *grain) error { return g.add(ctx, 1) }
		if err := w.call(ctx, w.silos[0], b, add); err != nil || tries > 1 {
			return err
		}

		w.silos[1].host.Lose(wire.BlockOf(ctx))
		err := w.call(ctx, w.silos[0], b, add)
		require.ErrorIs(t, err, txn.ErrAborted)

		return err
	})
	require.NoError(t, err)
	require.Equal(t, 2, tries)
	require.EqualValues(t, 1, w.value(b))
}

// A grain that is reactivated during a transaction has lost what the first activation did. The transaction must not commit the
// rest, whoever called the grain.
func TestAnActivationThatIsReplacedInABlock(t *testing.T) {
	t.Parallel()

	w := start(t, 3)
	through, b := w.key(0, 0), w.key(1, 0)
	ctx := within(t, 20*time.Second)
	tries := 0
	err := txn.Atomic(ctx, w.silos[2], func(ctx context.Context) error {
		return w.call(ctx, w.silos[2], through, func(ctx context.Context, g *grain) error {
			tries++
			add := func(ctx context.Context, g *grain) error { return g.add(ctx, 1) }
			if err := g.call(ctx, b, add); err != nil {
				return err
			}

			if tries == 1 {
				w.up(2, w.silos[0], w.silos[2])
			}

			return g.call(ctx, b, add)
		})
	})
	require.NoError(t, err)
	require.EqualValues(t, 2, w.value(b))
	require.Equal(t, 2, tries)
}

// The coordinator never learns which grains a cancelled call has called. Their locks are freed at once all the same.
func TestACancelledCallLeavesNoLockBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := start(t, 2)
		client := w.client()
		a := w.key(0, 0)
		b := w.key(1, 0)
		ctx, cancel := context.WithCancel(within(t, time.Minute))
		require.Error(t, txn.Atomic(ctx, client, func(ctx context.Context) error {
			return w.call(ctx, client, a, func(ctx context.Context, g *grain) error {
				assert.NoError(t, g.call(ctx, b, adds(1)))
				cancel()
				<-ctx.Done()
				return nil
			})
		}))

		began := time.Now()
		require.NoError(t, w.call(within(t, time.Minute), w.silos[1], b, adds(10)))
		require.Zero(t, time.Since(began))
		require.EqualValues(t, 10, w.value(b))
	})
}
