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

// sent returns a message as it leaves a node. A build without trees neither writes their fields nor passes them on.
func (c *cluster) sent(from machine.NodeID, s Send) []byte {
	if s.Stateless {
		deltas, err := Deltas(s.Message)
		require.NoError(c.t, err)
		require.Empty(c.t, deltas, "a stateless message has a delta")
	}

	if c.look == nil && len(c.treeless) == 0 {
		return s.Message
	}

	m, err := decode(s.Message)
	require.NoError(c.t, err)
	if c.look != nil {
		c.look(from, s.To, m)
	}

	if !slices.Contains(c.treeless, from) && !slices.Contains(c.treeless, s.To) {
		return s.Message
	}

	require.Nil(c.t, m.treeControl, "an older build knows no notes")
	m.trees = false
	if m.ack != nil {
		m.ack.logProgress = logProgress{}
	}

	for i := 0; m.batch != nil && i < len(m.batch.frames); i++ {
		require.False(c.t, m.batch.frames[i].lazy, "an older build knows no announcements")
		m.batch.frames[i].broadcast = nil
	}

	return m.encode()
}

// chords is a ring in which each node has two more neighbours, three places away.
func chords(nodes int) func(a, b machine.NodeID) bool {
	return func(a, b machine.NodeID) bool {
		d := (int(a) - int(b) + nodes) % nodes
		return d == 1 || d == 3 || d == nodes-1 || d == nodes-3
	}
}

// mesh is a cluster whose nodes have connected, and what they have sent since.
type mesh struct {
	*cluster
	tally
	writes int
}

type tally struct{ payloads, announcements, grafts, digests int }

func newMesh(t *testing.T, nodes int, edges func(a, b machine.NodeID) bool, cfg Config, h hooks) *mesh {
	m := &mesh{cluster: newCluster(t, sim.New(1, simConfig()), nodes, cfg, h)}
	m.edges = edges
	m.start()
	m.s.RunFor(time.Second)
	require.True(t, m.done())

	m.look = func(_, _ machine.NodeID, msg *message) {
		c, err := ContentsOf(msg.encode())
		require.NoError(t, err)
		m.payloads, m.announcements = m.payloads+len(c.Deltas), m.announcements+c.Announcements

		if msg.treeControl != nil {
			m.grafts += len(msg.treeControl.grafts)
		}
		if msg.digests != nil {
			m.digests++
		}
	}

	return m
}

// write has some nodes write at once, and returns what is sent in the next second.
func (m *mesh) write(writers ...machine.NodeID) tally {
	m.tally = tally{}
	for _, id := range writers {
		m.add(id)
	}

	m.s.RunFor(time.Second)
	return m.tally
}

func (m *mesh) add(id machine.NodeID) {
	m.writes++
	h := m.hosts[id]
	delta := h.set(key(0)).add(dot{uint64(id), uint64(m.writes)}, fmt.Sprint(m.writes))
	h.env.Append(record{key(0), delta}, func() { h.step(Local{Key: key(0), Novelty: delta}) })
}

// lacking names the nodes that are up and lack a write.
func (m *mesh) lacking() (problem string) {
	for _, id := range m.ids {
		if m.s.Up(id) && len(m.hosts[id].set(key(0)).elems()) != m.writes {
			problem += fmt.Sprintf("%v lacks a write; ", id)
		}
	}

	return problem
}

func TestOnAFullMeshAWriteReachesEachNodeOnceAndIsNotAnnounced(t *testing.T) {
	t.Parallel()
	m := newMesh(t, 8, nil, Config{}, hooks{})
	require.Equal(t, tally{payloads: 8 * 7}, m.write(m.ids...))
	require.True(t, m.done())
}

func TestOnAPartialMeshTheFirstWritesMakeTheTrees(t *testing.T) {
	t.Parallel()

	m := newMesh(t, 12, chords(12), Config{}, hooks{})
	require.Greater(t, m.write(m.ids...).payloads, 2*12*11)
	m.write(m.ids...)
	m.write(m.ids...)
	sent := m.write(m.ids...)
	require.Equal(t, 12*11, sent.payloads)
	require.Zero(t, sent.grafts)
	require.NotZero(t, sent.announcements)
	require.True(t, m.done())
}

func TestGraftsMendTheTreesOfANodeThatHasDied(t *testing.T) {
	t.Parallel()
	broken(t, "a root is taken to reach the neighbours of its neighbours", hooks{trustReplicaSetHash: true}, func(h hooks) string {
		m := newMesh(t, 12, chords(12), Config{}, h)
		for range 3 {
			m.write(1, 7)
		}

		if problem := m.lacking(); problem != "" {
			return problem
		}

		m.s.Crash(2)
		m.s.Crash(4)
		require.NotZero(t, m.write(1, 7).grafts)

		m.s.RunFor(time.Second)
		require.Zero(t, m.write(1, 7).grafts)
		return m.lacking()
	})
}

// A root dies when all but one have its write. Nobody compares anything afterwards.
func TestAWriteOutlivesItsRoot(t *testing.T) {
	t.Parallel()
	broken(t, "a root settles what some lack", hooks{stableEarly: true}, func(h hooks) string {
		m := newMesh(t, 6, nil, Config{}, h)
		m.s.CutOneWay(1, 6)
		m.add(1)
		m.s.RunFor(150 * time.Millisecond)
		m.s.Crash(1)
		m.s.RunFor(350 * time.Millisecond)

		return m.lacking()
	})
}

func TestATreeGoesRoundABrokenLinkAndReturns(t *testing.T) {
	t.Parallel()
	m := newMesh(t, 6, nil, Config{}, hooks{})
	m.s.CutOneWay(1, 6)
	require.Equal(t, 1, m.write(1).grafts)
	m.add(1)
	m.s.RunFor(30 * time.Millisecond)
	require.Empty(t, m.lacking(), "the grafted link is eager")

	m.s.Calm()
	require.True(t, m.s.RunUntil(m.done, 10*time.Second))
	for range 3 {
		m.write(1)
	}
	require.Equal(t, tally{payloads: 5}, m.write(1))
}

// When a node is idle, all its neighbours have logged what it has.
func TestAnAnnouncementIsAcknowledgedWhenItsPayloadIsLogged(t *testing.T) {
	t.Parallel()
	broken(t, "an announcement is acknowledged at once", hooks{ackAnnounced: true}, func(h hooks) string {
		m := newMesh(t, 6, nil, Config{}, h)
		m.s.CutOneWay(1, 6)
		m.add(1)
		m.s.RunFor(50 * time.Millisecond)
		require.True(t, m.s.RunUntil(m.hosts[2].m.Idle, time.Second))

		if len(m.s.Disk(6).Records()) == 0 {
			return "the announcer is idle, and its neighbour has logged nothing"
		}

		return ""
	})
}

// The ledger delivers a transaction's changes to all silos, except one that lags.
func TestSpareNoveltiesAreSentToWhoLacksThem(t *testing.T) {
	t.Parallel()

	m := newMesh(t, 6, nil, Config{}, hooks{})
	for _, id := range m.ids[:5] {
		h := m.hosts[id]
		h.step(Local{Key: key(0), Novelty: h.set(key(0)).add(dot{9, 1}, "x"), Spare: true})
	}

	require.True(t, m.s.RunUntil(m.done, time.Second))
	require.Equal(t, 1, m.payloads)
}

// The safety net repairs a busy variable with few neighbours at a time, and finds what is lost all the same.
func TestNeighboursTakeTurnsInRepairingABusyVariable(t *testing.T) {
	t.Parallel()

	const nodes, pairs, turns = 9, 9 * 8 / 2, 4
	m := newMesh(t, nodes, nil, Config{AntiEntropy: time.Second}, hooks{})
	m.write(1)
	lost := m.hosts[nodes].set(key(0))
	m.tally = tally{}

	for i := range 1100 {
		if i == 400 {
			lost.add(dot{99, 1}, "lost")
			m.hosts[nodes].m.Add(key(0), lost)
		}

		m.add(m.ids[i%nodes])
		m.s.RunFor(4 * time.Millisecond)
	}

	require.NotZero(t, m.digests)
	require.LessOrEqual(t, m.digests, pairs*5/turns)

	for _, id := range m.ids {
		require.Contains(t, m.hosts[id].set(key(0)).elems(), "lost")
	}
}

func announcing(first uint64, ids ...uint64) Received {
	b := &batch{stream: 1, base: 1, first: first}
	for _, id := range ids {
		b.frames = append(b.frames, frame{broadcast: &broadcast{id: id}, lazy: true})
	}
	return Received{From: 2, Incarnation: 1, Message: message{to: 1, trees: true, batch: b}.bytes()}
}

func TestAnnouncementsWithoutPayloadsAreBoundedAndEndWithTheirWindow(t *testing.T) {
	t.Parallel()

	ids := make([]uint64, maxAwaited+10)
	for i := range ids {
		ids[i] = uint64(i)
	}

	for name, end := range map[string]Input{
		"collapsed": Received{From: 2, Incarnation: 1, Message: message{to: 1, batch: &batch{stream: 1, base: 1 << 20, first: 1 << 20}}.bytes()},
		"restarted": PeerUp{2, 2},
		"removed":   PeerRemoved{2},
	} {
		a := newPair(t).a
		a.step(announcing(1, ids...))
		require.Equal(t, maxAwaited, a.m.missing.Len())
		require.EqualValues(t, 1, a.m.peers[2].durable)

		a.step(end)
		require.Zero(t, a.m.missing.Len(), name)
	}
}

// An announcement has no key. Its payload may turn out to be of a variable that is not shared.
func TestAPayloadThatIsNotSharedHoldsNothingUp(t *testing.T) {
	t.Parallel()

	a := newPairOf(t, Config{Shares: func(wire.ID, machine.NodeID) bool { return false }}).a
	f := frame{key: key(1), delta: newSet().add(dot{1, 1}, "x"), broadcast: &broadcast{root: 7}}
	a.step(announcing(1, broadcastID(idHash(f.key), f.delta)))
	a.step(Received{From: 2, Incarnation: 1, Message: message{to: 1, treeControl: &treeControl{graftAnswers: []frame{f}}}.bytes()})
	require.EqualValues(t, 2, a.m.peers[2].durable)
	require.Zero(t, a.m.Len())
}

func TestWhatWaitsToBeAnnouncedIsBoundedAndDoesNotRest(t *testing.T) {
	t.Parallel()

	m := newMesh(t, 4, nil, Config{Window: 1000}, hooks{})
	h := m.hosts[1]
	for i := range 200 {
		h.step(Local{Key: key(i), Novelty: h.set(key(i)).add(dot{1, 1}, "x"), Spare: true})
		require.LessOrEqual(t, h.m.announcements.bytes, 1000)
	}

	require.False(t, h.m.Rest(key(199)))
	require.True(t, m.s.RunUntil(m.done, 10*time.Second))
	require.True(t, h.m.Rest(key(199)))
}
