package natsserver_test

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// embeddedLog is what silos call during a scale-down.
type embeddedLog interface {
	FollowSilos(func() (staying, departed []string))
	HandOver(context.Context) error
	Needs(store string) error
}

// scaling is a cluster whose silos know which of them leave or have departed.
type scaling struct {
	*cluster
	away, departed []string // guarded by mu
}

func (c *scaling) start(t *testing.T, silos ...*silo) {
	c.cluster.start(t, silos...)
	for _, s := range silos {
		s.log.(embeddedLog).FollowSilos(c.states)
	}
}

func (c *scaling) states() (staying, departed []string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	staying = slices.DeleteFunc(slices.Sorted(maps.Keys(c.members)), func(id string) bool { return slices.Contains(c.away, id) })
	return staying, c.departed
}

func (c *scaling) setStates(away, departed []string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.away = away
	c.departed = departed
}

// leave shuts silos down gracefully and concurrently.
func (c *scaling) leave(t *testing.T, silos ...*silo) {
	c.mu.Lock()
	for _, s := range silos {
		c.away = append(c.away, s.name)
	}
	c.mu.Unlock()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var stops sync.WaitGroup
	for _, s := range silos {
		stops.Go(func() {
			assert.NoError(t, s.log.(embeddedLog).HandOver(ctx), s.name)
			s.stop(t)
		})
	}
	stops.Wait()
}

// editSet calls edit with the server set, and stores the result if edit returns true.
func (c *scaling) editSet(t require.TestingT, edit func(set map[string]any) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	id := wire.NewID("martinelli.streams", "servers")
	var set map[string]any
	require.NoError(t, json.Unmarshal(c.notes[id], &set))
	if edit(set) {
		changed, err := json.Marshal(set)
		require.NoError(t, err)
		c.notes[id] = changed
		c.changes[id]++
	}
}

func (c *scaling) awaitServers(t *testing.T, want ...string) {
	t.Helper()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		c.editSet(t, func(set map[string]any) bool {
			require.ElementsMatch(t, want, set["servers"])
			require.Empty(t, set["retiring"])
			return false
		})
	}, time.Minute, 50*time.Millisecond)
}

// startScaling starts silos, and stores one event and one state.
func startScaling(t *testing.T, names ...string) (*scaling, []*silo) {
	c := &scaling{cluster: newCluster()}
	silos := c.joinAll(t, names...)
	c.start(t, silos...)
	for _, s := range silos {
		s.publish(t, "one")
	}
	silos[0].isOn(t, 3)
	require.Equal(t, 0, silos[0].count(t))

	return c, silos
}

// No time passes between the steps, so no silo counts as departed.
func TestSilosLeaveOneAfterAnother(t *testing.T) {
	t.Parallel()
	c, silos := startScaling(t, "a", "b", "c", "d", "e", "f")
	for _, s := range slices.Backward(silos[3:]) {
		c.leave(t, s)
	}

	silos[0].publish(t, "two")
	silos[1].reads(t, "one", "two")
	require.Equal(t, 1, silos[2].count(t))
}

func TestAServerRetiresOnlyWhenItsSiloHasDeparted(t *testing.T) {
	t.Parallel()
	c, silos := startScaling(t, "a", "b", "c", "d")
	c.leave(t, silos[3])
	silos[0].publish(t, "two")
	c.awaitServers(t, "a", "b", "c", "d")

	c.setStates([]string{"d"}, []string{"d"})
	c.awaitServers(t, "a", "b", "c")
	silos[0].isOn(t, 3)
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(silos[:3], func(s *silo) bool { return s.server.LeadsWholeBucket(3) })
	}, time.Minute, 50*time.Millisecond)
	require.NoError(t, silos[0].log.(embeddedLog).Needs("d"))

	// The silo returns as a standby, and the three servers survive a failure without it.
	c.setStates(nil, nil)
	c.start(t, silos[3])
	silos[3].reads(t, "one", "two")
	silos[2].stop(t)
	require.Equal(t, 1, silos[3].count(t))
}

func TestAWholeClusterStopsWithoutRetiringServers(t *testing.T) {
	t.Parallel()
	c, silos := startScaling(t, "a", "b", "c", "d")
	c.leave(t, silos...)
	c.awaitServers(t, "a", "b", "c", "d")
}

func TestAStoreIsNeededUntilItsServerHasRetired(t *testing.T) {
	t.Parallel()
	c, silos := startScaling(t, "a", "b", "c", "d", "e", "f")
	c.setStates([]string{"d", "e", "f"}, nil)
	stopAll(t, silos[3:]...)
	c.editSet(t, func(set map[string]any) bool { // as if the silos had run out of time
		set["retiring"] = []string{"d", "e", "f"}
		return true
	})
	require.ErrorContains(t, silos[0].log.(embeddedLog).Needs("e"), "has not handed its events over")

	c.setStates(nil, nil)
	c.start(t, silos[3:]...)
	silos[4].reads(t, "one")
	c.awaitServers(t, "a", "b", "c", "d", "e", "f")
}
