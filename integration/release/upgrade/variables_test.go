package upgrade

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/compat/testdata/format1/theatre"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/txn"
)

// writers add 1 to counters that have one replica, directly and in transactions. Each counter is written once, so no later
// write hides a loss.
type writers struct {
	client  *cluster.Client
	lastKey atomic.Int64
	stopped atomic.Bool
	running sync.WaitGroup

	mu           sync.Mutex
	acknowledged []theatre.Place
}

func startWriters(t *testing.T, client *cluster.Client) *writers {
	w := &writers{client: client}
	for i := range 4 {
		w.running.Go(func() {
			for !w.stopped.Load() {
				w.write(t.Context(), i%2 == 0)
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	t.Cleanup(w.stop)

	return w
}

// write writes the next counter. It may fail, because the only replica may be moving.
func (w *writers) write(ctx context.Context, inTransaction bool) {
	key := theatre.Place{Hall: "once", Seat: w.lastKey.Add(1)}
	add := func(ctx context.Context) error { return theatre.Clicks.At(w.client, key).Add(ctx, 1) }

	var err error
	if inTransaction {
		err = txn.Atomic(ctx, w.client, add)
	} else {
		err = add(ctx)
	}
	if err != nil {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	w.acknowledged = append(w.acknowledged, key)
}

func (w *writers) stop() {
	w.stopped.Store(true)
	w.running.Wait()
}

// keys returns the counters whose writes were acknowledged so far.
func (w *writers) keys() []theatre.Place {
	w.mu.Lock()
	defer w.mu.Unlock()

	return w.acknowledged
}

// awaitMore waits until some more writes are acknowledged.
func (w *writers) awaitMore(t *testing.T) {
	goal := len(w.keys()) + 100
	require.Eventually(t, func() bool { return len(w.keys()) >= goal }, time.Minute, 20*time.Millisecond)
}

// requireAll requires that each write that was acknowledged so far appears, exactly once.
func (w *writers) requireAll(t *testing.T, when string) {
	keys := w.keys()
	t.Logf("%s: %d acknowledged writes", when, len(keys))

	require.EventuallyWithT(t, func(c *assert.CollectT) {
		for ; len(keys) > 0; keys = keys[1:] {
			value, err := theatre.Clicks.At(w.client, keys[0]).Value(t.Context())
			require.NoError(c, err)
			require.EqualValues(c, 1, value, "counter %d", keys[0].Seat)
		}
	}, time.Minute, 100*time.Millisecond, when)
}

// Variables move at each step: the fourth silo has no vote, so it is a replica only while it runs. Silos of this build hand
// their variables to those of the release, and the other way round.
func TestUpgradeAndRollbackKeepVariablesThatAreWrittenOnce(t *testing.T) {
	turn(t)
	ctx := t.Context()
	release := commandOf(t, releases.Release)
	this := thisBuild(t)
	h := foundHouse(t, release)
	require.NoError(t, h.start(ctx, release, 3))

	config := cluster.Config{Silos: h.join(), Grains: theatre.Shared(), Logger: rig.Quiet}
	client, err := cluster.Connect(ctx, config)
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	operator, err := cluster.Operate(ctx, config, "")
	require.NoError(t, err)
	t.Cleanup(func() { _ = operator.Close() })

	w := startWriters(t, client)
	replace := func(build []string, silos ...int) {
		for _, i := range silos {
			w.awaitMore(t)
			h.stop(i)
			require.NoError(t, h.start(ctx, build, i))
		}
		w.awaitMore(t)
	}
	remove := func(i int) {
		h.stop(i)
		require.NoError(t, operator.Remove(ctx, h.addrs[i], false, nil))
		w.awaitMore(t)
	}

	replace(this, 3, 0, 1)
	w.requireAll(t, "with one silo of the release left")

	replace(release, 1, 0, 3)
	w.requireAll(t, "after the rollback")

	require.NoError(t, h.start(ctx, this, 4))
	w.awaitMore(t)
	remove(4)
	w.requireAll(t, "after a silo of this build has left those of the release for good")

	replace(this, 0, 1, 2, 3)
	w.requireAll(t, "after the upgrade")

	remove(3)
	w.stop()
	w.requireAll(t, "after a scale-down in the new format")
}
