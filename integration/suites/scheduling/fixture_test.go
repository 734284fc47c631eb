package scheduling

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

const (
	roomKind = "scheduling.Room"
	silos    = 3
)

type body func(ctx context.Context, self Self) error

// fixture is a cluster of three silos in simulated time.
type fixture struct {
	*graintest.Cluster
	t      *testing.T
	ctx    context.Context
	config graintest.Config

	mu          sync.Mutex
	bodies      []body // by id
	runs        map[int64][]time.Time
	activations map[string]int
	onActivate  map[string]body
	keys        int
}

func onCluster(t *testing.T, config graintest.Config, test func(t *testing.T, f *fixture)) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, ctx: t.Context(), runs: map[int64][]time.Time{}, activations: map[string]int{}, onActivate: map[string]body{}}
		config.Silos = silos
		config.Grains = Grains(&Hooks{OnActivate: f.activate, OnCall: f.call})

		f.config = config
		f.Cluster = graintest.StartWith(t, config)
		f.Settle()

		test(t, f)
	})
}

// withAnyLedgers runs a test with reminders in ledger 0, and with reminders in other ledgers.
func withAnyLedgers(t *testing.T, test func(t *testing.T, f *fixture)) {
	t.Parallel()

	for _, ledgers := range []int{0, 2} {
		t.Run(fmt.Sprint("ledgers=", ledgers), func(t *testing.T) { onCluster(t, graintest.Config{Ledgers: ledgers}, test) })
	}
}

func (f *fixture) activate(ctx context.Context, self Self) error {
	f.mu.Lock()
	f.activations[self.GrainID().Key()]++
	hook := f.onActivate[self.GrainID().Key()]
	f.mu.Unlock()

	if hook == nil {
		return nil
	}

	return hook(ctx, self)
}

func (f *fixture) call(ctx context.Context, self Self, id int64) error {
	f.mu.Lock()
	f.runs[id] = append(f.runs[id], time.Now().UTC())
	run := f.bodies[id]
	f.mu.Unlock()

	return run(ctx, self)
}

// action returns the id under which a method runs b.
func (f *fixture) action(b body) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.bodies = append(f.bodies, b)

	return int64(len(f.bodies) - 1)
}

// newID returns the id of a new action that does nothing.
func (f *fixture) newID() int64 { return f.action(func(context.Context, Self) error { return nil }) }

func (f *fixture) setOnActivate(key string, hook body) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.onActivate[key] = hook
}

func (f *fixture) runsOf(id int64) []time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()

	return slices.Clone(f.runs[id])
}

func (f *fixture) activationsOf(key string) int {
	f.mu.Lock()
	defer f.mu.Unlock()

	return f.activations[key]
}

func (f *fixture) newKey() string {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.keys++

	return fmt.Sprint("room-", f.keys)
}

// requireRanAt requires that an action has run once, at its time or a moment later.
func (f *fixture) requireRanAt(id int64, due time.Time) {
	f.t.Helper()

	runs := f.runsOf(id)
	require.Len(f.t, runs, 1)
	require.WithinRange(f.t, runs[0], due, due.Add(time.Second))
}

// isActive does not activate the room.
func (f *fixture) isActive(key string) bool {
	f.t.Helper()

	err := GetRoom(grains.IfActive(f), key).Ping(f.ctx)
	if err != nil {
		require.ErrorIs(f.t, err, grains.ErrNotActive)
	}

	return err == nil
}

// fromEverywhere calls check once as a client, each silo, a method and a hook. So it calls each room both locally and remotely.
func (f *fixture) fromEverywhere(check func(ctx context.Context, c grains.Caller)) {
	check(f.ctx, f)
	for i := range silos {
		check(f.ctx, f.Silo(i))
	}

	inGrain := func(ctx context.Context, self Self) error {
		check(ctx, self)
		return nil
	}
	require.NoError(f.t, GetRoom(f, f.newKey()).Run(f.ctx, f.action(inGrain)))

	hooked := f.newKey()
	f.setOnActivate(hooked, inGrain)
	require.NoError(f.t, GetRoom(f, hooked).Ping(f.ctx))
	f.setOnActivate(hooked, nil)
}

func (f *fixture) session() grains.Caller {
	session, err := f.Device("ada").Online(f.ctx)
	require.NoError(f.t, err)

	return session
}

func (f *fixture) reminders(key string) []grains.Reminder {
	all, err := grains.Reminders(f.ctx, GetRoom(f, key))
	require.NoError(f.t, err)

	return all
}

func (f *fixture) restartAll() {
	for i := range silos {
		f.Kill(i)
	}
	f.UpgradeWith(f.config, 0, 1, 2)
}

func (f *fixture) data() *cluster.Data {
	data, err := f.Operator().Data(f.ctx)
	require.NoError(f.t, err)

	return data
}

func (f *fixture) erase(key string) {
	_, err := f.data().Erase(f.ctx, []cluster.EraseKey{{Kind: roomKind, Key: key}}, cluster.EraseOptions{})
	require.NoError(f.t, err)
}

// allowing returns a configuration under which clients may call only some methods.
func allowing(methods ...string) graintest.Config {
	return graintest.Config{Authorize: func(_ context.Context, c grains.Call) error {
		if !slices.Contains(methods, c.Method) {
			return fmt.Errorf("%s is not allowed", c.Method)
		}

		return nil
	}}
}
