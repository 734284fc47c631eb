package natsserver_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/statetest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

type backupLog interface {
	Prepare(context.Context) (func(context.Context) (func(io.Writer) error, error), error)
	Restored(context.Context) error
}

// restoredFrom returns a cluster that has the records of another, and whose first silo is given a backup.
func restoredFrom(c *cluster, backup []byte) *cluster {
	next := newCluster()
	c.mu.Lock()
	defer c.mu.Unlock()

	next.notes = maps.Clone(c.notes)
	next.site.Restoring = true
	next.site.Archive = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(backup)), nil }

	return next
}

// One writer counts up the states in turn, all the time. So at each moment they differ by one at most, and fall with their keys.
func TestABackupHasOneMoment(t *testing.T) {
	t.Parallel()

	const keys = 20
	field := state.Field{Number: 1, Name: "n"}
	owner := func(key int) state.Owner { return state.Owner{Grain: statetest.ID(strconv.Itoa(key)), Token: 1} }
	c := newCluster()
	a, b := c.join(t, "a"), c.join(t, "b")
	c.start(t, a, b)
	first := a.publish(t, "one")
	_, err := a.log.Append(t.Context(), "large", wire.Event{Data: make([]byte, 3<<20)})
	require.NoError(t, err)

	for range a.log.Read(t.Context(), wire.EventQuery{Stream: "empty", After: wire.NoEvent, Marks: true}) {
		break
	}

	var saves atomic.Int64
	var over atomic.Bool
	var writer sync.WaitGroup
	defer writer.Wait()
	defer over.Store(true)

	writer.Go(func() {
		var versions [keys]string
		for n := 0; !over.Load(); n++ {
			var err error
			versions[n%keys], err = a.server.States().Save(t.Context(), owner(n%keys),
				field, state.Record{Version: versions[n%keys], Value: fmt.Append(nil, n/keys)})
			if !assert.NoError(t, err) {
				return
			}

			saves.Add(1)
		}
	})

	more := func() int64 {
		enough := saves.Load() + 2*keys
		require.Eventually(t, func() bool { return saves.Load() > enough }, time.Minute, 10*time.Millisecond)
		return saves.Load()
	}

	more()

	ctx, end := context.WithTimeout(t.Context(), time.Minute)
	defer end()

	capture, err := b.log.(backupLog).Prepare(ctx)
	require.NoError(t, err)
	before := more()
	a.publish(t, "two")
	held := restoredFrom(c, nil) // a backup holds the ledger, so its notes know of no later event
	write, err := capture(ctx)
	require.NoError(t, err)

	after := saves.Load() + 1
	late := a.publish(t, "late")
	more()
	var backup bytes.Buffer
	require.NoError(t, write(&backup))
	end()
	require.Eventually(t, func() bool {
		left, _ := filepath.Glob(filepath.Join(b.dir, "backup*"))
		return len(left) == 0
	}, time.Minute, 10*time.Millisecond)

	next := restoredFrom(held, backup.Bytes())
	x := next.join(t, "x")
	next.start(t, x)
	require.NoError(t, x.log.(backupLog).Restored(t.Context()))
	var counts []int
	sum := int64(0)
	for key := range keys {
		all, err := x.server.States().Load(t.Context(), owner(key), []state.Field{field})
		require.NoError(t, err)
		n, err := strconv.Atoi(string(all[0].Value))
		require.NoError(t, err, "key %d", key)
		counts = append(counts, n)
		sum = sum + int64(n) + 1
	}

	require.IsNonIncreasing(t, counts)
	require.LessOrEqual(t, counts[0]-counts[keys-1], 1)
	require.True(t, before <= sum && sum <= after, "the backup has %d saves, and was captured between %d and %d", sum, before, after)
	require.Greater(t, x.publish(t, "new"), late)
	require.Equal(t, first, x.reads(t, "one", "two", "new"))
	require.Empty(t, healthWarnings(x))

	// The start was cut off, and offers the backup again.
	x.stop(t)
	next.start(t, x)
	require.NoError(t, x.log.(backupLog).Restored(t.Context()))
	x.reads(t, "one", "two", "new")

	for e, err := range x.log.Read(t.Context(), wire.EventQuery{Stream: "large"}) {
		require.NoError(t, err)
		require.Len(t, e.Data, 3<<20)
		break
	}

	cut := restoredFrom(c, backup.Bytes()[:backup.Len()-1])
	y := cut.join(t, "y")
	cut.start(t, y)
	require.ErrorContains(t, y.log.(backupLog).Restored(t.Context()), "load the events and states of the backup")
}

func TestABackupWithoutEvents(t *testing.T) {
	t.Parallel()

	c := newCluster()
	a := c.join(t, "a")
	c.start(t, a)
	last := a.publish(t, "old")
	next := restoredFrom(c, nil)
	next.site.Archive = nil
	x := next.join(t, "x")
	next.start(t, x)
	require.NoError(t, x.log.(backupLog).Restored(t.Context()))
	require.Greater(t, x.publish(t, "new"), last)

	x.reads(t, "new")
	require.Contains(t, healthWarnings(x), "have begun empty")
}
