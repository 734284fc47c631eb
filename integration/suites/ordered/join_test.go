package ordered

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
)

// A queue is copied to its slot's target before the slot is released, and a second change of the members may come in between.
func TestQueuesSurviveTwoChangesOfTheMembers(t *testing.T) {
	join := func(f *fixture, silo int) { f.cluster.Restart(silo) }
	leave := func(f *fixture, silo int) {
		if err := f.cluster.Stop(f.t.Context(), silo); err != nil {
			f.t.Error(err)
		}
	}

	for name, c := range map[string]struct {
		down          []int
		first, second func(f *fixture, silo int)
	}{
		"two join":                  {[]int{3, 4}, join, join},
		"one leaves, and one joins": {[]int{4}, leave, join},
		"two leave":                 {nil, leave, leave},
	} {
		for _, gap := range []time.Duration{250 * time.Millisecond, 300 * time.Millisecond, 350 * time.Millisecond} {
			t.Run(fmt.Sprint(name, "/", gap), func(t *testing.T) {
				onCluster(t, graintest.Config{Silos: 5}, func(t *testing.T, f *fixture) {
					for _, silo := range c.down {
						leave(f, silo)
					}
					f.cluster.Settle()

					for from := range 5 {
						for to := range 5 {
							f.cluster.Delay(from, to, 20*time.Millisecond) // so that a release takes time
						}
					}

					verify := f.startLoops(60)

					var changes sync.WaitGroup
					changes.Go(func() { c.first(f, 3) })
					time.Sleep(gap)
					c.second(f, 4)
					changes.Wait()
					f.cluster.Settle()

					verify()
				})
			})
		}
	}
}

// startLoops has some grains send to themselves for ever, so that their queues are never empty. The result checks that each loop
// still runs, and has neither skipped nor repeated a call.
func (f *fixture) startLoops(count int) (verify func()) {
	const pace = 100 * time.Millisecond

	ended := make(chan struct{})
	f.Put = func(ctx context.Context, self Self, n int64) error {
		select {
		case <-ended:
			return nil
		case <-time.After(pace):
		}

		f.record(self, n)
		return GetInbox(self, self.Key()).Put(ctx, n+1, nil)
	}

	for i := range count {
		f.send(f.cluster, fmt.Sprint("loop-", i), 1)
	}

	return func() {
		defer close(ended)

		before := make([]int, count)
		for i := range before {
			before[i] = len(f.recorded(fmt.Sprint("loop-", i)))
		}
		time.Sleep(5 * pace)

		for i := range before {
			ran := f.recorded(fmt.Sprint("loop-", i))
			require.Greater(f.t, len(ran), before[i], "loop %d has lost its call", i)
			require.Equal(f.t, upTo(len(ran)), ran)
		}
	}
}
