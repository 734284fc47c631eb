package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// counted counts what a pair does.
type counted struct {
	hashes, shares, messages, bytes int
}

func countedPair(t *testing.T, c *counted, cfg Config) *pair {
	faults.Need(t)
	shares := cfg.Shares
	cfg.Shares = func(k wire.ID, p machine.NodeID) bool {
		c.shares++
		return shares == nil || shares(k, p)
	}

	p := newPairOf(t, cfg)
	for _, x := range []*end{p.a, p.b} {
		x.m.hooks.hash = func(o Object) uint64 {
			c.hashes++
			return o.Hash()
		}

		x.look = func(_ *end, s Send) {
			c.messages++
			c.bytes += len(s.Message)
		}
	}

	return p
}

// Nodes that nothing happens to compare all with the same few small messages, however many variables they have, and
// look at none of them. One that has changed is found.
func TestIdleNodesCompareAtOnce(t *testing.T) {
	t.Parallel()

	idle := func(n int) counted {
		var c counted
		p := countedPair(t, &c, Config{AntiEntropy: 2 * time.Second})
		for i := range n {
			p.a.m.Add(key(i), newSet())
			p.a.change(key(i), func(s *set) []byte { return s.add(dot{1, 1}, "x") })
		}

		for p.exchangeFor(20); !p.a.m.Idle() || !p.b.m.Idle() || p.b.m.Len() < n; {
			p.exchangeFor(1)
		}

		p.exchangeFor(200) // each side has made a pass
		c = counted{}

		for end := p.now + time.Minute; p.now < end; {
			p.exchangeFor(1)
		}

		minute := c
		p.b.change(key(7), func(s *set) []byte { return s.add(dot{2, 1}, "lost") })
		p.exchangeFor(200)
		require.Equal(t, []string{"lost", "x"}, p.a.set(key(7)).elems())

		return minute
	}

	few := idle(300)
	many := idle(3000)
	t.Logf("%+v, %+v", few, many)
	require.NotZero(t, few.messages)

	for _, c := range []counted{few, many} {
		require.Zero(t, c.hashes)
		require.Zero(t, c.shares)
	}

	require.InDelta(t, few.messages, many.messages, 6, "the minute may begin in the middle of a pass")
	require.InDelta(t, few.bytes, many.bytes, 200)
}

// A change during a pass over all variables does not require another such pass.
func TestChangesAreListedAgainAfterTooMany(t *testing.T) {
	t.Parallel()

	const n = 2 * maxChanged
	m := newPairOf(t, Config{}).a.m
	for i := range n {
		m.Add(key(i), newSet())
	}

	k := m.kinds[key(0).Kind()]
	_, known := m.total(k, nil)
	require.False(t, known)

	for i := range n {
		m.Count(key(i))
	}

	m.Add(key(n-1), nil)
	_, known = m.total(k, nil)
	require.True(t, known)
}

// When the sharing of one kind changes, no other kind is examined.
func TestOneKindIsComparedAlone(t *testing.T) {
	t.Parallel()

	const many, few = 3000, 20
	other := func(i int) wire.ID { return wire.NewID("other", fmt.Sprint(i)) }
	var c counted
	shared := false
	p := countedPair(t, &c, Config{AntiEntropy: -1, Shares: func(k wire.ID, _ machine.NodeID) bool { return shared || k.Kind() != "other" }})
	for i := range many {
		p.a.change(key(i), func(s *set) []byte { return s.add(dot{1, 1}, "x") })
	}

	for i := range few {
		p.a.change(other(i), func(s *set) []byte { return s.add(dot{1, 1}, "x") })
	}

	p.exchange()
	require.True(t, p.a.m.Idle())
	require.Equal(t, many, p.b.m.Len())

	c = counted{}
	shared = true
	p.b.step(Replaced{Peer: 1, Kind: "other"}) // it follows; the other side hears of that later
	require.False(t, p.b.m.Synced(1))

	p.exchange()
	p.a.step(Replaced{Peer: 2, Kind: "other"})
	require.False(t, p.a.m.Synced(2))

	p.exchange()
	require.True(t, p.a.m.Synced(2))
	require.True(t, p.b.m.Synced(1))

	for i := range few {
		require.Equal(t, []string{"x"}, p.b.set(other(i)).elems())
	}

	t.Logf("%+v", c)
	require.LessOrEqual(t, c.hashes, 4*few)
	require.LessOrEqual(t, c.shares, 8*few)
	require.Less(t, c.bytes, 8<<10)
}

// followed is who follows which kinds, in a cluster where each variable is kept on two nodes.
type followed map[machine.NodeID]map[string]bool

func (f followed) add(id machine.NodeID, kind string) {
	if f[id] == nil {
		f[id] = map[string]bool{}
	}
	f[id][kind] = true
}

func (f followed) clone() followed {
	c := followed{}
	for id, kinds := range f {
		for kind := range kinds {
			c.add(id, kind)
		}
	}

	return c
}

// follow has a node follow a kind. The others hear of it some time later, or when they start.
func (c *cluster) follow(id machine.NodeID, kind string) {
	c.follows.add(id, kind)
	if c.s.Up(id) {
		c.hosts[id].step(Replaced{Kind: kind})
	}

	for _, other := range c.ids {
		if other == id {
			continue
		}

		c.s.After(time.Duration(c.s.Rand().IntN(300))*time.Millisecond, func() {
			if h := c.hosts[other]; c.s.Up(other) && !h.knows[id][kind] {
				h.knows.add(id, kind)
				h.step(Replaced{Peer: id, Kind: kind})
			}
		})
	}
}

// Kinds that are followed one after the other reach those that follow, among faults, among nodes of the first release,
// and without the safety net.
func TestSimulatedFollowing(t *testing.T) {
	t.Parallel()
	small := Config{Window: 2000, MaxMessage: 500, MaxPage: 300, MaxDelta: 1 << 16}
	for faulty, faults := range map[string]sim.Faults{"calm": {}, "faults": {Partition: time.Second, Crash: time.Second, Pause: time.Second}} {
		t.Run(faulty, func(t *testing.T) {
			t.Parallel()

			net := simConfig()
			if faulty == "faults" {
				net.Loss = 0.1
				net.Duplicate = 0.1
			}

			sim.Run(t, 12, net, func(t *testing.T, s *sim.Sim[packet]) {
				c := newCluster(t, s, 4, small, hooks{})
				c.follows = followed{}
				c.key = func(i int) wire.ID { return wire.NewID(fmt.Sprintf("kind%d", i%4), fmt.Sprint(i)) }
				c.start()

				for range 8 {
					at := time.Duration(s.Rand().IntN(4000)) * time.Millisecond
					id, kind := c.ids[s.Rand().IntN(4)], fmt.Sprintf("kind%d", s.Rand().IntN(4))
					s.After(at, func() { c.follow(id, kind) })
				}

				if faulty == "faults" {
					s.Disturb(4*time.Second, faults)
				}

				c.traffic(5*time.Second, 400, 60)
				c.verify(t, false)
			})
		})
	}
}
