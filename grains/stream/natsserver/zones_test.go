package natsserver_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/statetest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func (c *cluster) allZones() (map[string]string, string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.zones), c.leaders
}

// zone puts each silo into the zone that is the first letter of its name.
func (c *cluster) zone(leaders string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.zones = map[string]string{}
	c.leaders = leaders

	for name := range c.members {
		c.zones[name] = name[:1]
	}
}

func (c *cluster) joinAll(t *testing.T, names ...string) (all []*silo) {
	for _, name := range names {
		all = append(all, c.join(t, name))
	}
	return all
}

// awaitSpread waits until so many streams have a replica in each of three zones, and their leaders in one unless that is "".
func (s *silo) awaitSpread(t *testing.T, streams int, leaders string) {
	t.Helper()

	c, err := nats.Connect(s.config.Listen, nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond))
	require.NoError(t, err)
	defer c.Close()

	js, err := jetstream.New(c)
	require.NoError(t, err)

	require.EventuallyWithT(t, func(t *assert.CollectT) {
		found := 0
		for info := range js.ListStreams(context.Background()).Info() {
			found++
			require.NotEmpty(t, info.Cluster.Leader)
			zones := []string{info.Cluster.Leader[:1]}
			require.Contains(t, zones[0], leaders, info.Config.Name)

			for _, r := range info.Cluster.Replicas {
				require.True(t, r.Current)
				zones = append(zones, r.Name[:1])
			}

			require.ElementsMatch(t, []string{"a", "b", "c"}, zones, info.Config.Name)
		}

		require.Equal(t, streams, found)
	}, 50*time.Second, 250*time.Millisecond) // before everything is looked at anyway
}

func awaitExposed(t *testing.T, want bool, silos ...*silo) {
	t.Helper()
	require.Eventually(t, func() bool {
		return want == slices.ContainsFunc(silos, func(s *silo) bool { return strings.Contains(healthWarnings(s), "its loss would stop streams") })
	}, time.Minute, 50*time.Millisecond)
}

func stopAll(t *testing.T, silos ...*silo) {
	var stops sync.WaitGroup
	for _, s := range silos {
		stops.Go(func() { s.stop(t) })
	}
	stops.Wait()
}

// count adds one to a state, and returns what it was.
func (s *silo) count(t *testing.T) (before int) {
	t.Helper()

	by := state.Owner{Grain: statetest.ID("counter"), Token: 1}
	field := state.Field{Number: 1, Name: "n"}
	before = -1
	require.EventuallyWithT(t, func(c *assert.CollectT) { // a zone has just been lost
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()

		all, err := s.server.States().Load(ctx, by, []state.Field{field})
		require.NoError(c, err)
		if before < 0 {
			before = len(all[0].Value)
		}

		_, err = s.server.States().Save(ctx, by, field, state.Record{Version: all[0].Version, Value: make([]byte, before+1)})
		require.NoError(c, err)
	}, time.Minute, 50*time.Millisecond)

	return before
}

// Streams exist before six silos get zones. They move while events are published. Then the zone of the leaders is lost.
func TestTheLossOfAZoneStopsNothing(t *testing.T) {
	t.Parallel()

	c := newCluster()
	silos := c.joinAll(t, "a1", "a2", "b1")
	c.start(t, silos...)
	b1 := silos[2]
	want := []string{"first"}
	b1.publish(t, "first")
	b1.isOn(t, 3)
	require.Equal(t, 0, b1.count(t))

	c.zone("")
	awaitExposed(t, true, silos...)

	var over atomic.Bool
	var publisher sync.WaitGroup
	defer publisher.Wait()
	defer over.Store(true)

	publisher.Go(func() {
		for tick := time.Tick(50 * time.Millisecond); !over.Load(); <-tick {
			text := fmt.Sprint(len(want))
			_, err := b1.log.Append(t.Context(), "s", wire.Event{Key: "k", ID: text, Data: []byte(text)})
			assert.NoError(t, err)
			want = append(want, text)
		}
	})

	silos = append(silos, c.joinAll(t, "b2", "c1", "c2")...)
	c.zone("a")
	c.start(t, silos[3:]...)
	b1.awaitSpread(t, 2, "a")
	over.Store(true)
	publisher.Wait()

	for _, s := range silos[3:] {
		s.reads(t, want...)
	}

	create := func(stream string) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := b1.log.Append(ctx, stream, wire.Event{Key: "k"})
		require.NoError(t, err)
	}

	create("later")
	b1.awaitSpread(t, 3, "a")
	awaitExposed(t, false, silos...)

	stopAll(t, silos[:2]...)
	silos[3].publish(t, "without a")
	silos[4].reads(t, append(want, "without a")...)
	require.Equal(t, 1, silos[5].count(t))

	create("meanwhile")
	awaitExposed(t, true, silos[2:]...)
	c.start(t, silos[:2]...)
	b1.awaitSpread(t, 4, "a")
	stopAll(t, silos...)
}

// One zone has half of the servers, so one of them becomes a standby. It serves through the others, and takes the place of its
// neighbour later.
func TestALargeZoneHasSpares(t *testing.T) {
	t.Parallel()
	c := newCluster()
	silos := c.joinAll(t, "a1", "a2", "b", "c")
	c.start(t, silos...)
	a1 := silos[0]
	a2 := silos[1]
	b := silos[2]
	a2.publish(t, "one")
	require.Equal(t, 0, a2.count(t))
	c.zone("")
	require.Eventually(t, func() bool {
		_, err := os.Stat(filepath.Join(a2.dir, "1"))
		return os.IsNotExist(err)
	}, time.Minute, 50*time.Millisecond)
	b.awaitSpread(t, 2, "")
	a2.publish(t, "two")
	a2.reads(t, "one", "two")
	require.Equal(t, 1, a2.count(t))

	stopAll(t, a1, a2)
	b.publish(t, "three")
	b.reads(t, "one", "two", "three")
	require.Equal(t, 2, b.count(t))

	// Servers that start again have forgotten whom they have removed.
	stopAll(t, silos[2:]...)
	c.remove(a1)
	c.start(t, silos[1:]...)
	a2.publish(t, "four")
	require.Eventually(t, func() bool {
		all, _ := filepath.Glob(filepath.Join(a2.dir, "1", "jetstream", "$G", "streams", "*"))
		return len(all) == 2
	}, time.Minute, 50*time.Millisecond)
	a2.reads(t, "one", "two", "three", "four")
	a2.stop(t) // first: it may still fetch events, and NATS would wait half a minute for the others
	stopAll(t, silos...)
}

var serverSetID = wire.NewID("martinelli.streams", "servers")

// withStandby returns the silos a1, a2, b and c. The second is a standby.
func withStandby(t *testing.T) (*cluster, []*silo) {
	c := newCluster()
	c.notes[serverSetID] = []byte(`{"epoch":1,"servers":["a1","b","c"],"named":true}`)
	silos := c.joinAll(t, "a1", "a2", "b", "c")
	c.zone("")
	return c, silos
}

// The other servers keep running, as when an administrator replaces a silo.
func TestASpareTakesThePlaceOfItsNeighbour(t *testing.T) {
	t.Parallel()

	c, silos := withStandby(t)
	c.start(t, silos...)
	a1, a2 := silos[0], silos[1]
	a2.publish(t, "one")
	a1.stop(t)
	c.remove(a1)
	require.Eventually(t, func() bool {
		note, _, _ := c.Open(t.Context(), serverSetID)
		return string(note) == `{"epoch":1,"servers":["b","c","a2"]}`
	}, 40*time.Second, 50*time.Millisecond)

	a2.reads(t, "one")
	stopAll(t, silos[1:]...)
}

// Two zones are lost permanently. The standby begins to join when the first is removed, but nobody can let it in.
func TestOneVoterAndASpareAreLeft(t *testing.T) {
	t.Parallel()

	c, silos := withStandby(t)
	c.start(t, silos...)
	a1, a2 := silos[0], silos[1]
	a1.publish(t, "one")
	a1.isOn(t, 3)
	stopAll(t, silos...) // or a1 may lead for a while, and count the vote of a2
	c.remove(silos[2])
	c.start(t, a1, a2)
	require.Eventually(t, func() bool {
		note, _, _ := c.Open(t.Context(), serverSetID)
		return strings.Contains(string(note), `"joining":"a2"`)
	}, time.Minute, 50*time.Millisecond)

	c.remove(silos[3])
	a2.isOn(t, 2)
	a2.publish(t, "two")
	a1.reads(t, "one", "two")
}

func TestHalfOfTheVotersAreLeft(t *testing.T) {
	t.Parallel()

	c := newCluster()
	silos := c.joinAll(t, "a", "b", "c", "d")
	c.start(t, silos...)
	silos[0].publish(t, "one")
	silos[0].isOn(t, 3)
	stopAll(t, silos[2:]...)
	c.remove(silos[2])
	c.remove(silos[3])
	silos[0].isOn(t, 2)
	silos[0].publish(t, "two")
	silos[1].reads(t, "one", "two")
}

// A server has become a standby. Another is lost while NATS still counts the votes of all four.
func TestALeavingServerComesBackForItsVote(t *testing.T) {
	t.Parallel()

	c := newCluster()
	silos := c.joinAll(t, "a1", "a2", "b", "c")
	c.start(t, silos...)

	for _, s := range silos {
		s.publish(t, "one")
	}

	silos[0].isOn(t, 3)
	stopAll(t, silos...)
	c.notes[serverSetID] = []byte(`{"epoch":1,"servers":["a1","b","c"],"leaving":"a2","named":true}`)
	c.zone("")
	c.start(t, silos[0], silos[1], silos[3])
	silos[0].publish(t, "two")
	silos[3].reads(t, "one", "two")
	stopAll(t, silos...)
}

// A voter gets another address. The server of a standby dials it, and does not stop for that.
func TestASpareDialsAllVoters(t *testing.T) {
	t.Parallel()

	c, silos := withStandby(t)
	moved := c.join(t, "moved")
	c.remove(moved)
	c.start(t, silos[1])
	var watcher *nats.Conn
	require.Eventually(t, func() bool {
		var err error
		watcher, err = nats.Connect(silos[1].config.Listen, nats.NoReconnect())
		return err == nil
	}, time.Minute, 50*time.Millisecond)
	defer watcher.Close()

	at := netip.MustParseAddrPort(moved.addr)
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(at.Addr(), at.Port()+2)))
	require.NoError(t, err)
	defer l.Close()

	c.mu.Lock()
	c.members["b"] = moved.addr
	c.mu.Unlock()

	require.NoError(t, l.SetDeadline(time.Now().Add(time.Minute)))
	route, err := l.Accept()
	require.NoError(t, err)
	require.NoError(t, route.Close())
	require.NoError(t, watcher.Flush())
}
