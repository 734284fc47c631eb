package host_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// batchRig sends one-way calls to a grain on silo 0, which the worker takes as one batch.
type batchRig struct {
	*world
	key     string
	release chan struct{}
	ran     []string
}

func inOneBatch(t *testing.T, test func(t *testing.T, b *batchRig)) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		w := start(t, 2)
		b := &batchRig{world: w, key: w.key(0, 0), release: make(chan struct{})}

		require.NoError(t, w.poke(t.Context(), w.silos[0], b.key, func(context.Context, *grain) error {
			<-b.release
			return nil
		}))
		synctest.Wait()

		test(t, b)
	})
}

// noting returns a script that notes its name, and then runs s.
func (b *batchRig) noting(name string, s script) script {
	return func(ctx context.Context, g *grain) error {
		b.mu.Lock()
		b.ran = append(b.ran, name)
		b.mu.Unlock()

		return s(ctx, g)
	}
}

func (b *batchRig) send(ctx context.Context, name string, s script) {
	require.NoError(b.t, b.poke(ctx, b.silos[0], b.key, b.noting(name, s)))
}

// run lets the batch begin, and returns the names of the calls that have run a minute later.
func (b *batchRig) run() []string {
	close(b.release)
	time.Sleep(time.Minute)

	b.mu.Lock()
	defer b.mu.Unlock()

	return slices.Clone(b.ran)
}

func TestEachCallOfABatchHasItsOwnContext(t *testing.T) {
	inOneBatch(t, func(t *testing.T, b *batchRig) {
		var earlier context.Context
		expect := func(user string, timeout time.Duration) script {
			return func(ctx context.Context, _ *grain) error {
				value, _ := wire.ValueOf(ctx, "user")
				assert.Equal(t, user, value)

				if earlier != nil {
					assert.Error(t, earlier.Err())
					<-earlier.Done()
				}
				earlier = ctx

				time.Sleep(time.Millisecond)
				deadline, _ := ctx.Deadline()
				assert.Equal(t, timeout-time.Millisecond, time.Until(deadline))

				return ctx.Err()
			}
		}

		b.send(within(t, time.Hour), "patient", expect("", time.Hour))
		b.send(wire.WithValue(t.Context(), "user", "ann"), "ann", expect("ann", link.DefaultTimeout))
		b.send(within(t, time.Millisecond), "late", nothing)
		b.send(wire.WithValue(t.Context(), "user", "bob"), "bob", expect("bob", link.DefaultTimeout))
		b.send(t.Context(), "nobody", expect("", link.DefaultTimeout))
		b.send(t.Context(), "nobody again", expect("", link.DefaultTimeout))

		require.Equal(t, []string{"patient", "ann", "bob", "nobody", "nobody again"}, b.run())
		require.Equal(t, wire.OneWayCounts{Delivered: 6, Undelivered: 1}, b.silos[0].host.OneWay())
	})
}

func TestAFailureInABatchLosesNoOtherCall(t *testing.T) {
	inOneBatch(t, func(t *testing.T, b *batchRig) {
		var sent []string
		for _, failure := range []func() error{
			func() error { return errors.New("failed") },
			func() error { panic("failed") },
			func() error {
				runtime.Goexit()
				return nil
			},
		} {
			for _, s := range []script{nothing, func(context.Context, *grain) error { return failure() }, nothing} {
				sent = append(sent, fmt.Sprint(len(sent)))
				b.send(t.Context(), sent[len(sent)-1], s)
			}
		}

		require.Equal(t, sent, b.run())
		require.Equal(t, wire.OneWayCounts{Delivered: 7, Failed: 2}, b.silos[0].host.OneWay())
	})
}

func TestABatchLetsAWaitingCallIn(t *testing.T) {
	inOneBatch(t, func(t *testing.T, b *batchRig) {
		b.send(t.Context(), "first", func(context.Context, *grain) error {
			go func() { assert.NoError(t, b.call(t.Context(), b.silos[0], b.key, b.noting("ordinary", nothing))) }()
			time.Sleep(time.Millisecond)
			return nil
		})
		b.send(t.Context(), "second", nothing)

		require.Equal(t, []string{"first", "ordinary", "second"}, b.run())
	})
}

func TestTheRestOfABatchFollowsItsGrain(t *testing.T) {
	inOneBatch(t, func(t *testing.T, b *batchRig) {
		b.send(t.Context(), "before", nothing)
		b.send(t.Context(), "move", func(context.Context, *grain) error {
			b.up(2, b.silos[1])
			return nil
		})
		b.send(t.Context(), "after", nothing)

		require.Equal(t, []string{"before", "move", "after"}, b.run())
		require.Equal(t, 1, b.world.ran(b.silos[1]))
	})
}

// Orleans forwarded the messages of an activation that was ending to that same activation, until they were dropped (dotnet/orleans#7637).
// It also mishandled the one-way messages that were queued at its end (dotnet/orleans#7004).
func TestEachCallOfABatchMayDeactivateItsGrain(t *testing.T) {
	inOneBatch(t, func(t *testing.T, b *batchRig) {
		b.onDeactivate = func(context.Context, *grain) error {
			time.Sleep(3 * time.Millisecond) // so that the queue closes halfway
			return nil
		}

		var sent []string
		ended := map[*grain]bool{}
		for i := range 20 {
			sent = append(sent, fmt.Sprint(i))
			b.send(t.Context(), sent[i], func(_ context.Context, g *grain) error {
				assert.False(t, ended[g], "the activation has asked for its end")
				ended[g] = true
				grains.Deactivate(g)
				return nil
			})
		}

		require.ElementsMatch(t, sent, b.run())
		require.Equal(t, wire.OneWayCounts{Delivered: 21}, b.silos[0].host.OneWay())
	})
}

func TestASlowActivationTakesNoTimeFromAOneWayMethod(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		w := start(t, 1)
		w.onActivate = func(context.Context, *grain) error {
			time.Sleep(20 * time.Second)
			return nil
		}

		left := make(chan time.Duration, 1) // for the one call
		require.NoError(t, w.poke(t.Context(), w.silos[0], w.key(0, 0), func(ctx context.Context, _ *grain) error {
			deadline, _ := ctx.Deadline()
			left <- time.Until(deadline)
			return nil
		}))

		require.Equal(t, link.DefaultTimeout, <-left)
	})
}
