package host

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	declare "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func newSession(t *testing.T) context.Context {
	return declare.WithSession(t.Context(), new(declare.Session))
}

func TestASessionMovesBetweenReplicasByItsToken(t *testing.T) {
	t.Parallel()
	for _, writes := range []bool{true, false} {
		demanded(t, 3, func(t *testing.T, w *world) bool {
			w.silent(true)
			var s declare.Session
			if ctx := declare.WithSession(t.Context(), &s); writes {
				require.NoError(t, bag.On(w.on(0)).Add(ctx, "a"))
			} else {
				require.NoError(t, bag.On(w.on(0)).Add(t.Context(), "a"))
				require.True(t, inBag(ctx, t, w.on(0), "a"))
			}

			resumed, err := declare.ResumeSession(s.Token())
			require.NoError(t, err)
			return inBag(declare.WithSession(t.Context(), resumed), t, w.on(1), "a")
		})
	}
}

func TestASessionIsBehindUntilItsSiloIsBack(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		ctx := newSession(t)
		w.silent(true)
		require.NoError(t, bag.On(w.on(0)).Add(ctx, "a"))
		w.kill(0)

		for _, p := range []wire.Place{w.on(1), w.client()} {
			_, unread := bag.On(p).Len(ctx)
			for _, err := range []error{unread, bag.On(p).Add(ctx, "b")} {
				requireNotExecuted(t, err)
				require.ErrorIs(t, err, declare.ErrBehind)
			}
		}

		w.start(0)
		require.True(t, inBag(ctx, t, w.on(1), "a"))
		require.False(t, inBag(ctx, t, w.on(1), "b"))
	})
}

func TestASessionOutlivesASiloThatHasVouched(t *testing.T) {
	t.Parallel()
	another := func(t *testing.T, w *world, wait time.Duration) {
		require.NoError(t, bag.On(w.on(0)).Add(newSession(t), "other"))
		time.Sleep(wait)
	}

	for name, history := range map[string]func(*testing.T, *world){
		"at once": func(*testing.T, *world) {},
		"after a short cut": func(_ *testing.T, w *world) {
			w.partition(0)
			time.Sleep(2 * time.Second)
			w.partition()
		},
		"before a long cut": func(t *testing.T, w *world) {
			time.Sleep(time.Second)
			w.partition(0)
			another(t, w, time.Minute)
			w.partition()
			another(t, w, 0)
		},
		"before a restart": func(t *testing.T, w *world) {
			time.Sleep(time.Second)
			w.kill(0)
			w.start(0)
			another(t, w, 0)
		},
		"before it was removed": func(_ *testing.T, w *world) {
			time.Sleep(time.Second)
			w.die(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(t *testing.T, w *world) {
				ctx := newSession(t)
				w.silent(true)

				for i := 1; i < 3; i++ { // so that no hash equals the session's
					require.NoError(t, bag.On(w.on(i)).Add(t.Context(), "b"))
				}

				require.NoError(t, bag.On(w.on(0)).Add(ctx, "a"))
				history(t, w)
				time.Sleep(2 * time.Second)
				w.kill(0)
				require.True(t, inBag(ctx, t, w.client(), "a"))
			})
		})
	}
}

// A silo confirms stamps only for the variables of which the other was a replica.
func TestVouchingDoesNotCoverANewReplica(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		ctx := newSession(t)
		set := lone.At(w.client(), "k")
		only := w.first(set.ID())
		require.NoError(t, set.Add(ctx, "a"))
		require.NoError(t, bag.On(w.on(only)).Add(ctx, "a"))
		time.Sleep(time.Second)
		w.kill(only)
		w.die(only)
		_, err := set.Len(ctx)
		require.ErrorIs(t, err, declare.ErrBehind)
	})
}

// A host that closes still joins what arrives, and no longer logs it.
func TestASessionDoesNotReadWhatWillNeverBeLogged(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		ctx := newSession(t)
		w.host(0).queue.close(errClosed)
		require.NoError(t, bag.On(w.on(1)).Add(t.Context(), "a"))
		synctest.Wait()
		require.True(t, inBag(ctx, t, w.on(0), "a"))

		w.silent(true)
		w.close(0)
		w.start(0)
		require.True(t, inBag(ctx, t, w.on(0), "a"))
	})
}

func TestASessionThatSawNothingIsNeverBehind(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		ctx := newSession(t)
		require.NoError(t, bag.On(w.on(0)).Remove(ctx, "a"))
		w.kill(0)
		require.False(t, inBag(ctx, t, w.on(1), "a"))
	})
}

func TestNothingGoesBackwardsInASession(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			demanded(t, 4, func(t *testing.T, w *world) bool { return monotonic(t, w, seed) })
		})
	}
}

// monotonic runs a random history. It reports whether each read showed all that its session had seen added and removed.
func monotonic(t *testing.T, w *world, seed uint64) bool {
	r := rand.New(rand.NewPCG(seed, 1))
	w.mu.Lock()
	w.drop = 0.7
	w.double = 0.1
	w.swap = 0.1
	w.mu.Unlock()

	sessions := []context.Context{newSession(t), newSession(t), newSession(t)}
	seen := []map[string]bool{{}, {}, {}} // false: it was seen to be removed
	removalTried := map[string]bool{}     // somebody has tried to remove it
	reads := 0
	for step := range 600 {
		s, i := r.IntN(len(sessions)), r.IntN(len(w.nodes))
		ctx, known, set := sessions[s], seen[s], bags.At(w.client(), "k")
		if w.host(i) != nil {
			set = bags.At(w.on(i), "k")
		}

		switch n := r.IntN(100); {
		case n < 30 && w.host(i) == nil:
			w.start(i)
		case n < 2:
			w.crash(i, r.IntN(100))
			w.notify(i, false)
		case n < 5:
			w.partition(i, r.IntN(len(w.nodes)))
		case n < 11:
			w.partition()
		case n < 20:
			w.loseReplies(n == 11)
			time.Sleep(time.Duration(r.IntN(300)) * time.Millisecond)
		case n < 45:
			if e := fmt.Sprint(step); set.Add(ctx, e) == nil {
				known[e] = true
			}
		case n < 55 && len(known) > 0:
			e := slices.Sorted(maps.Keys(known))[r.IntN(len(known))]
			removalTried[e] = true
			if set.Remove(ctx, e) == nil {
				known[e] = false
			}
		default:
			all, err := set.All(ctx)
			if err != nil {
				requireNotExecuted(t, err)
				continue
			}

			reads++
			got := slices.Collect(all)
			for e, was := range known {
				known[e] = slices.Contains(got, e)
				if known[e] != was && !(was && removalTried[e]) {
					t.Logf("step %d, session %d: element %s went from %v to %v", step, s, e, was, known[e])
					return false
				}
			}

			for _, e := range got {
				known[e] = true
			}
		}
	}

	require.Greater(t, reads, 50)
	return true
}

// The replica shows a write that it has received, but its disk stalls. A crash would take the write from it.
func TestAFailedReadLeavesTheTokenAsItWas(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		resume := make(chan struct{})
		defer close(resume)

		go func() {
			_ = w.host(1).queue.betweenBatches(func() error {
				<-resume
				return nil
			})
		}()

		time.Sleep(time.Second)
		var session declare.Session
		ctx, cancel := context.WithTimeout(declare.WithSession(t.Context(), &session), 5*time.Second)
		defer cancel()

		require.NoError(t, bag.On(w.on(0)).Add(ctx, "a"))
		time.Sleep(time.Second)
		before := session.Token()
		_, err := bag.On(w.on(1)).Contains(ctx, "a")
		require.ErrorContains(t, err, "waiting for the disk")
		require.Equal(t, before, session.Token())
	})
}
