package host_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A transaction that reads a state in one version, and changes another, must not commit as if it had changed the first.
func TestAStateThatChangesUnderABlock(t *testing.T) {
	t.Parallel()

	run := func(faults ...grainhost.Fault) int64 {
		w := start(t, 1, faults...)
		a := w.key(0, 0)
		s := w.silos[0]
		ctx := within(t, 20*time.Second)
		submitted, let := make(chan struct{}), make(chan struct{})
		var once sync.Once
		w.before = func(c commit.Command) {
			if d, ok := c.(commit.Decision); ok && len(d.Writes) > 0 {
				once.Do(func() {
					close(submitted)
					<-let
				})
			}
		}

		var calls sync.WaitGroup
		calls.Go(func() {
			assert.NoError(t, txn.Atomic(ctx, s, func(ctx context.Context) error {
				return w.call(ctx, s, a, func(ctx context.Context, g *grain) error { return g.add(ctx, 100) })
			}))
		})

		<-submitted
		first := true
		require.NoError(t, txn.Atomic(ctx, s, func(ctx context.Context) error {
			read := func(ctx context.Context, g *grain) error {
				_, err := g.state.Read(ctx)
				return err
			}

			if err := w.call(ctx, s, a, read); err != nil { // sees what was submitted
				return err
			}
			if !first {
				return w.call(ctx, s, a, func(ctx context.Context, g *grain) error { return g.add(ctx, 1) })
			}

			first = false
			s.host.Unsettle()
			err := w.call(ctx, s, a, func(ctx context.Context, g *grain) error { return g.add(ctx, 1) }) // sees what is committed
			close(let)
			calls.Wait()

			return err
		}))

		return w.value(a)
	}
	require.EqualValues(t, 101, run())
	require.NotEqualValues(t, 101, run(grainhost.ReadTwice), "nothing notices that an update is lost")
}

// An attempt that a silo took for lost, and that goes on there, has lost what it did before.
func TestAnAttemptThatComesBackFromTheDead(t *testing.T) {
	t.Parallel()

	run := func(faults ...grainhost.Fault) int64 {
		w := start(t, 1, faults...)
		a := w.key(0, 0)
		s := w.silos[0]
		ctx := within(t, 20*time.Second)
		add := func(ctx context.Context, g *grain) error { return g.add(ctx, 1) }
		first := true
		require.NoError(t, txn.Atomic(ctx, s, func(txCtx context.Context) error {
			if err := w.call(txCtx, s, a, add); err != nil {
				return err
			}

			if first {
				first = false
				s.host.Lose(wire.BlockOf(txCtx))

				for range 70 { // more than the grain remembers
					require.NoError(t, w.call(ctx, s, a, func(ctx context.Context, g *grain) error {
						_, err := txn.AtomicValue(ctx, g, g.state.Read)
						return err
					}))
				}
			}

			return w.call(txCtx, s, a, add)
		}))

		return w.value(a)
	}
	require.EqualValues(t, 2, run())
	require.EqualValues(t, 1, run(grainhost.OneStay), "nothing notices that half of the transaction is lost")
}

// An update from inside of another one of the same state is undone by none, and undoes none.
func TestUpdatesInsideOfUpdates(t *testing.T) {
	t.Parallel()
	gaveUp := errors.New("gave up")
	for name, c := range map[string]struct {
		in          func(ctx context.Context, g *grain, v *int64) error
		want        error
		value, also int64 // of state and other, where the transaction commits
	}{
		"the same": {in: func(ctx context.Context, g *grain, v *int64) error {
			*v -= 30
			return g.add(ctx, 30)
		}, want: txn.ErrNestedUpdate},
		"by a call that comes back": {in: func(ctx context.Context, g *grain, v *int64) error {
			err := g.call(ctx, g.world.key(1, 0), func(ctx context.Context, other *grain) error {
				return other.call(ctx, g.GrainID().Key(), func(ctx context.Context, g *grain) error { return g.add(ctx, 30) })
			})
			*v -= 30
			return err
		}, want: txn.ErrNestedUpdate},
		"another state": {in: func(ctx context.Context, g *grain, v *int64) error {
			*v -= 30
			return g.other.Update(ctx, func(v *int64) error {
				*v = 30
				return nil
			})
		}, value: 70, also: 30},
		"a read": {in: func(ctx context.Context, g *grain, v *int64) error {
			*v -= 30
			before, err := g.state.Read(ctx)
			*v += before
			return err
		}, value: 170},
		"none": {in: func(context.Context, *grain, *int64) error { return gaveUp }, want: gaveUp},
		"a panic": {in: func(ctx context.Context, g *grain, v *int64) error {
			*v = 0
			panic("as asked")
		}, want: grains.ErrPanic},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			w := start(t, 2)
			a := w.key(0, 0)
			ctx := within(t, 20*time.Second)
			require.NoError(t, w.call(ctx, w.silos[0], a, adds(100)))

			for _, from := range w.silos {
				err := w.call(ctx, from, a, func(ctx context.Context, g *grain) error {
					return txn.Atomic(ctx, g, func(ctx context.Context) error {
						if err := g.state.Update(ctx, func(v *int64) error {
							*v = 100
							return nil
						}); err != nil {
							return err
						}

						return g.state.Update(ctx, func(v *int64) error { return c.in(ctx, g, v) })
					})
				})

				if c.want != nil {
					if c.want != gaveUp {
						require.ErrorIs(t, err, c.want)
					}

					require.Error(t, err)
					require.EqualValues(t, 100, w.value(a))
					continue
				}

				require.NoError(t, err)
				require.Equal(t, c.value, w.value(a))

				require.NoError(t, w.call(ctx, from, a, func(ctx context.Context, g *grain) error {
					also, err := txn.AtomicValue(ctx, g, g.other.Read)
					assert.Equal(t, c.also, also)
					return err
				}))
			}
		})
	}
}

// The inner update stays if the outer update gives up, and the transaction continues.
func TestAnOuterUpdateThatGivesUp(t *testing.T) {
	t.Parallel()

	w := start(t, 1)
	a := w.key(0, 0)
	ctx := within(t, 20*time.Second)
	require.NoError(t, w.call(ctx, w.silos[0], a, func(ctx context.Context, g *grain) error {
		return txn.Atomic(ctx, g, func(ctx context.Context) error {
			gaveUp := errors.New("gave up")
			err := g.state.Update(ctx, func(v *int64) error {
				*v = 1000
				if err := g.add(ctx, 5); err != nil {
					return err
				}
				return gaveUp
			})
			if err != gaveUp {
				return errors.Join(errors.New("another error than that of the function"), err)
			}

			return nil
		})
	}))

	require.EqualValues(t, 5, w.value(a))
}

// What calls itself readonly changes no state: it is made again where its reply was lost.
func TestReadonlyMethodsChangeNoState(t *testing.T) {
	t.Parallel()

	run := func(faults ...grainhost.Fault) (int64, error) {
		w := start(t, 1, faults...)
		a := w.key(0, 0)
		ctx := within(t, 20*time.Second)
		err := w.callAs(ctx, w.silos[0], a, &look, adds(1))
		return w.value(a), err
	}

	value, err := run()
	require.ErrorIs(t, err, txn.ErrReadOnly)
	require.Zero(t, value)

	value, err = run(grainhost.ReadersWrite)
	require.NoError(t, err)
	require.EqualValues(t, 1, value)
}

// A call that arrives after its attempt was aborted takes nothing: nobody would release it.
func TestACallThatComesAfterItsEnd(t *testing.T) {
	t.Parallel()

	tries := func(faults ...grainhost.Fault) int {
		w := start(t, 2, faults...)
		b := w.key(1, 0)
		s := w.silos[0]
		tries := 0
		require.NoError(t, txn.Atomic(within(t, 20*time.Second), s, func(ctx context.Context) error {
			tries++
			if tries == 1 {
				w.silos[1].host.End(s.addr, wire.BlockOf(ctx))
				w.silos[1].host.End("another", wire.BlockOf(ctx))
			}

			return w.call(ctx, s, b, func(ctx context.Context, g *grain) error { return g.add(ctx, 1) })
		}))

		require.EqualValues(t, 1, w.value(b))
		return tries
	}
	require.Equal(t, 2, tries())
	require.Equal(t, 1, tries(grainhost.AdmitLate), "nothing notices that a call was let in too late")
}
