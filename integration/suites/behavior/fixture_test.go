package behavior

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// fixture is a cluster in simulated time, with the script that its grains run.
type fixture struct {
	*Script
	t       *testing.T
	cluster *graintest.Cluster
	silos   int
	keys    int // the number of keys that newKey has returned
}

// onCluster runs a test on three silos.
func onCluster(t *testing.T, test func(t *testing.T, f *fixture)) {
	onClusterWith(t, graintest.Config{Silos: 3}, test)
}

func onClusterWith(t *testing.T, config graintest.Config, test func(t *testing.T, f *fixture)) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		script := &Script{}
		config.Grains = Grains(script)

		cluster := graintest.StartWith(t, config)
		cluster.Settle()

		test(t, &fixture{Script: script, t: t, cluster: cluster, silos: config.Silos})
	})
}

// actor returns the client's reference to a grain.
func (f *fixture) actor(key string) Actor { return GetActor(f.cluster, key) }

// mustRun runs a step in a grain, and returns its result.
func (f *fixture) mustRun(target Actor, step Step) int {
	f.t.Helper()

	result, err := target.Run(f.t.Context(), step)
	require.NoError(f.t, err)

	return result
}

// identify returns a step whose result is the number of its activation.
func (f *fixture) identify() Step { return f.sleep(0) }

// sleep returns a step that ignores its context and sleeps. Its result is the number of its activation.
func (f *fixture) sleep(duration time.Duration) Step {
	return f.step(func(_ context.Context, self *actor) (int, error) {
		time.Sleep(duration)
		return self.activation, nil
	})
}

// forward returns a step that has another grain run the next step.
func (f *fixture) forward(key string, next Step) Step {
	return f.step(func(ctx context.Context, self *actor) (int, error) {
		return GetActor(self, key).Run(ctx, next)
	})
}

// readSaved returns a step whose result is the value of the grain's State.
func (f *fixture) readSaved() Step {
	return f.step(func(_ context.Context, self *actor) (int, error) { return self.saved.Value, nil })
}

// deactivate returns a step that ends its activation.
func (f *fixture) deactivate() Step {
	return f.step(func(_ context.Context, self *actor) (int, error) {
		grains.Deactivate(self)
		return 0, nil
	})
}

// keyOn activates new grains until one is on the silo, and returns its key. No other actor may come or go meanwhile.
func (f *fixture) keyOn(silo int) string {
	actors := func() int { return f.cluster.Silo(silo).Stats().Activations["behavior.Actor"] }

	for {
		f.keys++
		key := fmt.Sprint("placed-", f.keys)

		before := actors()
		f.mustRun(f.actor(key), f.identify())
		if actors() > before {
			return key
		}
	}
}

// route is the place from which a grain is called.
type route string

const (
	fromClient    route = "from a client"
	fromOwnSilo   route = "from the grain's silo"
	fromOtherSilo route = "from another silo"
)

// onEachRoute calls check three times, each time with a new grain on silo 0 and a reference that takes another route to it.
func (f *fixture) onEachRoute(check func(via route, target Actor)) {
	client := f.actor(f.keyOn(0))
	local := GetActor(f.cluster.Silo(0), f.keyOn(0))
	remote := GetActor(f.cluster.Silo(1), f.keyOn(0))

	check(fromClient, client)
	check(fromOwnSilo, local)
	check(fromOtherSilo, remote)
}

// timeout returns a context of the test with a timeout.
func (f *fixture) timeout(duration time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(f.t.Context(), duration)
	f.t.Cleanup(cancel)

	return ctx
}

// recorder collects values from several goroutines.
type recorder[T any] struct {
	mu     sync.Mutex
	values []T
}

func (r *recorder[T]) add(value T) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.values = append(r.values, value)
}

func (r *recorder[T]) all() []T {
	r.mu.Lock()
	defer r.mu.Unlock()

	return slices.Clone(r.values)
}

// concurrently runs work on count goroutines, and waits for them.
func concurrently(count int, work func(index int)) {
	var group sync.WaitGroup
	for index := range count {
		group.Go(func() { work(index) })
	}

	group.Wait()
}
