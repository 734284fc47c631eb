package natsserver

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"
)

// The streams of random clusters in three zones begin anywhere. The moves end, and then no zone has a majority of anything.
func TestNoZoneKeepsAMajority(t *testing.T) {
	t.Parallel()
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 0))
		z := zones{"a": "x", "b": "y", "c": "z"}
		for i := range r.IntN(10) {
			z[fmt.Sprint(i)] = []string{"x", "y", "z"}[r.IntN(3)]
		}

		g := serverSet{Servers: slices.Sorted(maps.Keys(z))}
		l := layout{zones: z, allListed: true}
		for range 3 {
			var p peers
			for _, i := range r.Perm(len(z))[:3] {
				p.all = append(p.all, g.Servers[i])
			}

			p.ready = p.all
			l.streams = append(l.streams, p)
		}

		for steps, changed := 0, true; changed; steps++ {
			require.Less(t, steps, 100, "seed %d", seed)
			l.servers, l.voters, l.leaving = g.Servers, peers{all: g.Servers, ready: g.Servers}, g.excessServer(z, z)
			changed = l.mayLeave()
			if changed {
				g.Servers = slices.DeleteFunc(g.Servers, func(id string) bool { return id == l.leaving })
				continue
			}

			for _, p := range l.streams {
				if from, to := l.proposeMove(p, g.Servers); from != "" {
					p.all[slices.Index(p.all, from)] = to
					changed = true
				}
			}
		}

		require.True(t, g.isConverged(z, z), "seed %d", seed)
		require.Empty(t, l.zoneRisks(), "seed %d", seed)

		for _, p := range l.streams {
			require.Subset(t, g.Servers, p.all, "seed %d", seed)
			require.ElementsMatch(t, []string{"x", "y", "z"}, []string{z[p.all[0]], z[p.all[1]], z[p.all[2]]}, "seed %d", seed)
		}
	}
}

func TestFewerThanThreeZones(t *testing.T) {
	t.Parallel()

	servers := []string{"a1", "a2", "a3", "b1", "none"}
	l := layout{zones: zones{"a1": "a", "a2": "a", "a3": "a", "b1": "b"}, servers: servers, voters: peers{all: servers}}
	require.Empty(t, serverSet{Servers: servers}.excessServer(l.zones, l.zones))

	moves := func(copies ...string) []string {
		from, to := l.proposeMove(peers{all: copies}, servers)
		return []string{from, to}
	}
	require.Equal(t, []string{"a1", "b1"}, moves("a1", "a2", "a3"))
	require.Equal(t, []string{"", ""}, moves("a1", "a2", "b1"), "a silo without a zone may be in either")
	require.Equal(t, []string{"", ""}, moves("none", "a2", "b1"))

	all := l.zoneRisks()
	require.Len(t, all, 1)
	require.Equal(t, "a: it has 3 of 5 servers", all[0].Name+": "+all[0].Cause)
}

// The target of a move has stalled, and NATS has dropped the old replica.
func TestACopyThatLacksEventsDoesNotCount(t *testing.T) {
	t.Parallel()

	servers := []string{"a", "b", "c"}
	l := layout{zones: zones{"a": "x", "b": "y", "c": "z"}, servers: servers, streams: []peers{{stream: "s", all: servers, ready: servers[:2]}}}
	require.Empty(t, l.zoneRisks(), "it may lag for a moment")

	l.streams[0].lags = true
	var said []string
	for _, warning := range l.zoneRisks() {
		said = append(said, warning.Name+": "+warning.Cause)
	}

	require.Equal(t, []string{"x: it has 1 of 2 complete replicas of s", "y: it has 1 of 2 complete replicas of s"}, said)
}

// Server r leaves. While events keep coming, one follower may never be current, and must not delay a restart or a scale-down.
func TestWhenTheRemainingServersCanContinueAStream(t *testing.T) {
	t.Parallel()
	current := server.PeerInfo{Current: true, Active: time.Millisecond}
	busy := server.PeerInfo{Lag: 3, Active: time.Millisecond}

	for name, test := range map[string]struct {
		a, b     server.PeerInfo
		moving   bool
		complete bool
	}{
		"idle":                     {a: current, b: current, complete: true},
		"busy":                     {a: current, b: busy, complete: true},
		"only r has all events":    {a: busy, b: busy},
		"a new copy":               {a: current, b: busy, moving: true},
		"a copy that is filling":   {a: current, b: server.PeerInfo{Lag: 50_000, Active: time.Millisecond}},
		"a copy that is silent":    {a: current, b: server.PeerInfo{Lag: 3, Active: time.Minute}},
		"a copy that is not heard": {a: current},
		"a server that is down":    {a: current, b: server.PeerInfo{Current: true, Offline: true}},
	} {
		test.a.Name = "a"
		test.b.Name = "b"
		info := &server.StreamInfo{Cluster: &server.ClusterInfo{Leader: "r", Replicas: []*server.PeerInfo{&test.a, &test.b}}}
		if test.moving {
			info.Cluster.Desired = &server.DesiredClusterInfo{}
		}

		require.Equal(t, test.complete, peersOfStream(info).isCompleteOn([]string{"a", "b", "c"}), name)
	}
}
