package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// What was removed stays removed, although the variable is unloaded on all nodes when one comes back that has missed the removal:
// it kept the variable once, and keeps it again. If hosts forgot unloaded variables, it would bring the element back.
func TestWhatRestsStaysRemoved(t *testing.T) {
	t.Parallel()

	run := func(forgets bool) []string {
		replicas := []machine.NodeID{1, 2, 4}
		s := sim.New(4, simConfig())
		c := newCluster(t, s, 4, Config{Shares: func(_ wire.ID, peer machine.NodeID) bool { return slices.Contains(replicas, peer) }}, hooks{})
		c.unloads = true
		c.forgets = forgets
		c.start()

		place := func(on ...machine.NodeID) {
			replicas = on
			for _, id := range c.ids {
				c.hosts[id].step(Replaced{})
			}

			// A node that does not keep a variable hears nothing of it, whatever it has.
			require.True(t, s.RunUntil(c.settled, time.Minute))
		}

		s.RunFor(time.Second)
		c.hosts[1].add(key(1), "x")
		require.True(t, s.RunUntil(func() bool { return c.settled() && len(c.hosts[4].set(key(1)).elems()) == 1 }, time.Minute))

		place(1, 2, 3)
		c.hosts[1].remove(key(1), "x")
		allUnloaded := func() bool {
			return !slices.ContainsFunc(replicas, func(id machine.NodeID) bool { return c.hosts[id].unloadedSets[key(1)] == nil })
		}
		require.True(t, s.RunUntil(allUnloaded, time.Minute), "it never rests:\n%s", c.describe())
		require.Equal(t, []string{"x"}, c.hosts[4].set(key(1)).elems())

		place(1, 2, 4)
		s.RunFor(10 * time.Second)
		return c.hosts[1].set(key(1)).elems()
	}
	require.Empty(t, run(false))
	require.Equal(t, []string{"x"}, run(true))
}

// No variable is unloaded while work on it is in progress, because a delta from another node would then not be forwarded.
func TestNothingRestsTooEarly(t *testing.T) {
	t.Parallel()
	broken(t, "variables rest while they are logged", hooks{unloadEarly: true}, func(h hooks) string {
		for seed := range uint64(10) {
			s := sim.New(seed, simConfig())
			c := newCluster(t, s, 3, Config{}, h)
			c.edges = func(a, b machine.NodeID) bool { return a == 2 || b == 2 }
			c.unloads = true
			c.start()
			s.RunFor(time.Second)

			for i := range 50 {
				c.hosts[1].add(key(i), "x")
				s.RunFor(20 * time.Millisecond)
				c.hosts[1].remove(key(i), "x")
			}

			if !s.RunUntil(c.done, 30*time.Second) {
				return fmt.Sprintf("seed %d: a removal has not arrived everywhere", seed)
			}

			require.NotZero(t, c.unloadCount)
		}

		return ""
	})
}

// Comparisons count unloaded variables. Nodes with equal states, loaded or not, send each other only sums, whoever keeps what,
// and open nothing.
func TestWhatRestsIsComparedAsBefore(t *testing.T) {
	t.Parallel()

	const n = 3000
	p := newPairOf(t, Config{AntiEntropy: time.Second})
	for _, x := range []*end{p.a, p.b} {
		for i := range n {
			x.m.Add(key(i), newSet())
			s := x.m.Object(key(i)).(*set)
			s.add(dot{1, uint64(i + 1)}, "x")
			s.remove("x")
		}
	}

	for i := range n { // the sums are made before for some, and after for others
		if i == n/2 {
			p.exchangeFor(100)
		}
		require.True(t, p.a.m.Rest(key(i)))
		require.True(t, i%2 == 0 || p.b.m.Rest(key(i)))
	}

	require.Equal(t, n, p.a.m.Len())
	for _, replaced := range []Input{Tick{}, Replaced{}, Replaced{Kind: "test.Var"}} {
		p.a.step(replaced)
		p.exchangeFor(300)
		require.True(t, p.a.m.Idle() && p.b.m.Idle())
		require.Zero(t, p.a.m.byKey.Len())
		require.Equal(t, n/2, p.b.m.byKey.Len())
	}

	for _, x := range []*end{p.a, p.b} {
		for _, k := range x.m.kinds {
			for _, other := range x.m.sortedPeers {
				sum, known := x.m.total(k, other)
				require.True(t, known)
				k.sharingChanged()
				k.index.walk(0, 1<<64-1, func(_ uint64, b bucket) bool {
					x.m.sum(other, &k.index, b)
					return true
				})

				require.Equal(t, sum, k.sums[other])
			}
		}
	}
}
