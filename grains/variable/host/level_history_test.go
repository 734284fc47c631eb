package host

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	declare "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func atMajority(t *testing.T) context.Context { return declare.WithLevel(t.Context(), wire.Majority) }

// keyOn returns the key of a counter whose replicas are these nodes.
func (w *world) keyOn(nodes ...int) string {
	for n := 0; ; n++ {
		replicas := w.views.Current().Replicas(wire.NewID("test.Count", fmt.Sprint(n)), 3)
		if !slices.ContainsFunc(replicas, func(m view.Member) bool { return !slices.Contains(nodes, w.index(m.ID)) }) {
			return fmt.Sprint(n)
		}
	}
}

// counts requires that a read at Majority shows a value.
func counts(t *testing.T, p wire.Place, key string, want int64) {
	t.Helper()
	got, err := count.At(p, key).Value(atMajority(t))
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func TestALevelNeedsAMajorityOfTheEarlierReplicas(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"one returns", "both are removed"} {
		t.Run(end, func(t *testing.T) {
			var removed atomic.Bool
			simulate(t, 5, func(t *testing.T, w *world) {
				lost, spared := w.keyOn(0, 1, 2), w.keyOn(0, 2, 3)
				time.Sleep(5 * time.Second)
				require.NoError(t, count.At(w.on(0), spared).Add(atMajority(t), 1))
				w.partition(0, 1)
				require.NoError(t, count.At(w.on(0), lost).Add(atMajority(t), 1))
				w.die(0, 1)

				for range 2 { // the second time after a power cut
					time.Sleep(5 * time.Second)
					for i := 2; i < 5; i++ {
						_, err := count.At(w.on(i), lost).Value(atMajority(t))
						requireNotExecuted(t, err)
						require.ErrorContains(t, err, "silo-0 is down")

						_, err = count.At(w.on(i), lost).Value(t.Context())
						require.NoError(t, err, "the level One goes on")
						counts(t, w.on(i), spared, 1)
					}

					for i := 2; i < 5; i++ {
						w.crash(i, 100)
						w.start(i)
					}
				}

				if end == "one returns" {
					w.partition(0)
					w.notify(1, true)
					counts(t, w.on(4), lost, 1)
					return
				}

				removed.Store(true)
				counts(t, w.on(4), lost, 0)
				w.eventually("the history is settled", func() bool { return w.host(4).placement.Load().history.canIgnoreEarlierEpochs() })
			}, func(w *world) { w.retired = func(view.Member) bool { return removed.Load() } })
		})
	}
}

func TestTheLevelAllNeedsEveryEarlierReplica(t *testing.T) {
	t.Parallel()
	simulate(t, 4, func(t *testing.T, w *world) {
		key := w.keyOn(0, 1, 2)
		atAll := declare.WithLevel(t.Context(), wire.All)
		time.Sleep(5 * time.Second)
		w.partition(0)
		require.NoError(t, count.At(w.on(0), key).Add(t.Context(), 1))
		w.die(0)
		time.Sleep(5 * time.Second)
		_, err := count.At(w.on(1), key).Value(atAll)
		requireNotExecuted(t, err)
		requireNotExecuted(t, count.At(w.on(1), key).Add(atAll, 1)) // A read at One behind the partition would lack it.
		counts(t, w.on(1), key, 0)

		w.partition()
		w.notify(0, true)
		time.Sleep(5 * time.Second)
		n, err := count.At(w.on(1), key).Value(atAll)
		require.NoError(t, err)
		require.EqualValues(t, 1, n)
	})
}

// A read at One shows a write at All for as long as one replica is up to pass it on. After that, only higher levels are safe.
func TestAWriteAtAllWhileItsReplicasAreReplaced(t *testing.T) {
	t.Parallel()
	for name, atOnce := range map[string]bool{"one by one": false, "at once": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 6, func(t *testing.T, w *world) {
				key := w.keyOn(0, 1, 2)
				counter := count.At(w.on(5), key)
				w.silent(true)
				require.NoError(t, counter.Add(declare.WithLevel(t.Context(), wire.All), 1))
				if atOnce {
					w.partition(0, 1, 2)
					w.die(0, 1, 2)
				} else {
					for i := range 3 {
						w.close(i)
						w.die(i)
						time.Sleep(5 * time.Second)
					}
				}

				n, err := counter.Value(t.Context())
				require.NoError(t, err, "the level One goes on")
				if !atOnce {
					require.EqualValues(t, 1, n)
					return
				}

				for _, level := range []wire.Level{wire.Majority, wire.All} {
					_, err = counter.Value(declare.WithLevel(t.Context(), level))
					requireNotExecuted(t, err)
				}
			})
		})
	}
}

// No silo becomes a replica here, so none catches up.
func TestAMajorityReadShowsAWriteAfterTheReplicasHaveShrunk(t *testing.T) {
	t.Parallel()
	simulate(t, 5, func(t *testing.T, w *world) {
		w.silent(true)
		w.partition(3, 4)
		require.NoError(t, bag.On(w.on(0)).Add(atMajority(t), "a"))
		w.keep(2, 3, 4)
		_, err := bag.On(w.on(3)).Contains(atMajority(t), "a")
		requireNotExecuted(t, err)

		w.partition()
		time.Sleep(5 * time.Second)
		w.partition(3, 4)
		require.True(t, inBag(atMajority(t), t, w.on(3), "a"), "it was collected, so the earlier replicas are not needed")
	})
}

// ownViews restarts a node with views that advance only when the test sets them.
func (w *world) ownViews(i int) *view.Holder {
	common, own := w.views, &view.Holder{}
	w.close(i)
	own.Set(common.Current())
	w.views = own
	w.start(i)
	w.views = common
	common.Set(own.Current())
	time.Sleep(5 * time.Second)

	return own
}

func TestACoordinatorWithAnOldViewGetsNoQuorum(t *testing.T) {
	t.Parallel()
	simulate(t, 4, func(t *testing.T, w *world) {
		key := w.keyOn(0, 1, 2)
		late := w.ownViews(0)
		w.silent(true)
		w.die(0)
		time.Sleep(5 * time.Second)
		w.partition(0, 1)
		require.NoError(t, count.At(w.on(2), key).Add(atMajority(t), 1))
		_, err := count.At(w.on(0), key).Value(atMajority(t))
		requireNotExecuted(t, err)

		w.partition()
		time.AfterFunc(time.Second, func() { late.Set(w.views.Current()) })
		counts(t, w.on(0), key, 1)
	})
}

func TestAWriteDoesNotSucceedOnReplicasThatWereReplacedMeanwhile(t *testing.T) {
	t.Parallel()
	simulate(t, 4, func(t *testing.T, w *world) {
		key := w.keyOn(0, 1, 2)
		w.ownViews(0)
		w.silent(true)
		w.partition(0, 1)
		var write sync.WaitGroup
		var err error

		resume := make(chan struct{})
		write.Go(func() {
			_ = w.host(0).queue.betweenBatches(func() error {
				<-resume
				return nil
			})
		})

		time.Sleep(time.Second)
		write.Go(func() { err = count.At(w.on(0), key).Add(atMajority(t), 1) })
		time.Sleep(time.Second)
		w.partition(0)
		w.die(0)
		time.Sleep(5 * time.Second)
		w.partition(0, 1)
		close(resume)
		write.Wait()
		requireUnknown(t, err) // it is on only one of the present replicas
	})
}

func TestAListOfWrittenKeysNeedsADeadSiloWithoutAVote(t *testing.T) {
	t.Parallel()
	simulate(t, 4, func(t *testing.T, w *world) {
		w.die(3)
		_, err := w.host(0).Written(t.Context(), wire.NewID("test.Lone", ""), 0)
		require.ErrorContains(t, err, "silo-3 is down")
	})
}

func TestASiloThatHasSkippedViewsNeedsEveryStore(t *testing.T) {
	t.Parallel()
	for name, writers := range map[string][]int{"growth from one silo": {0}, "both copies merged by a handover": {0, 3}} {
		t.Run(name, func(t *testing.T) {
			var joined atomic.Bool // before that, the cluster does without the nodes 1 and 2
			simulate(t, 4, func(t *testing.T, w *world) {
				key := w.keyOn(0, 1, 2)
				w.close(1)
				w.close(2)
				w.keep(writers...)
				w.die(1, 2)
				time.Sleep(5 * time.Second)
				require.NoError(t, count.At(w.on(0), key).Add(atMajority(t), 1))
				require.NoError(t, w.host(3).HandOver(t.Context()))

				w.close(3)
				w.close(0)
				joined.Store(true)
				w.keep(0, 1, 2)
				w.die(0, 3)
				w.start(1)
				w.start(2)
				time.Sleep(5 * time.Second)
				_, err := count.At(w.on(1), key).Value(atMajority(t))
				requireNotExecuted(t, err)

				w.start(0)
				time.Sleep(5 * time.Second)
				counts(t, w.on(1), key, 1)
			}, func(w *world) { w.retired = func(m view.Member) bool { return m.ID == "store-3" || !joined.Load() } })
		})
	}
}
