package consensus

import (
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const distantTrip = 150 * time.Millisecond

// distantTrio returns three replicas that are far apart, and their leader. Lose has the next packet of each direction repeated.
func distantTrio(t *testing.T) (c *trio, leader int, lose func()) {
	var arrived sync.Map                          // the directions that have nothing to lose
	t.Cleanup(func() { time.Sleep(time.Minute) }) // after the groups have closed: what is on its way arrives

	c = newTrio(t, 3, func(cfg *Config) {
		cfg.Distant = true
		cfg.Network.Delay(func(from, to string) time.Duration {
			if _, seen := arrived.LoadOrStore(from+to, true); !seen {
				return distantTrip/2 + distantTrip + 200*time.Millisecond
			}
			return distantTrip / 2
		})
	})

	time.Sleep(15 * time.Second)
	return c, c.leader(), arrived.Clear
}

// submitApart submits some entries, a millisecond apart.
func submitApart(t *testing.T, g *Group, n int) (all []*Pending) {
	for i := range n {
		time.Sleep(time.Millisecond)
		p, err := g.Submit(fmt.Append(nil, "entry ", i))
		require.NoError(t, err)
		all = append(all, p)
	}

	return all
}

func TestLostPacketsCostADistantLeaderNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, l, lose := distantTrio(t)
		before, changed := c.groups[l].Leadership()

		for range 10 {
			lose()
			time.Sleep(2130 * time.Millisecond)
		}

		after, still := c.groups[l].Leadership()
		require.Equal(t, before, after)
		require.Equal(t, changed, still, "it has led all the time")
	})
}

func TestBatchesOverlapBetweenRegions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, l, _ := distantTrio(t)
		before := c.groups[l].Stats()
		all := submitApart(t, c.groups[l], maxDistantBatches+5)
		sent := time.Now()
		for i, p := range all {
			_, err := p.Wait(t.Context())
			require.NoError(t, err)
			require.Equal(t, before.Applied+uint64(i)+1, p.Position())
			require.Equal(t, i < maxDistantBatches, time.Since(sent) <= distantTrip, "entry %d takes one round trip", i)
		}

		require.EqualValues(t, maxDistantBatches+1, c.groups[l].Stats().Batches-before.Batches, "the rest shares a batch")

		all = submitApart(t, c.groups[l], 3)
		synctest.Wait()
		c.kill(l)

		for _, p := range all {
			_, err := p.Wait(t.Context())
			require.ErrorIs(t, err, ErrInDoubt)
		}
	})
}

func TestOnlyTheSettingAndDistanceTogetherChangeALeader(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name     string
		distant  bool
		trip     time.Duration
		batches  int
		confirms bool // heartbeats confirm an idle leader, although they take distantTrip now
	}{
		{"neither", false, 10 * time.Millisecond, 2, false},
		{"the setting", true, 10 * time.Millisecond, 2, false},
		{"distance", false, 80 * time.Millisecond, 2, false},
		{"both", true, 80 * time.Millisecond, 5, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				t.Cleanup(func() { time.Sleep(time.Minute) })
				var slow atomic.Bool
				three := newTrio(t, 3, func(cfg *Config) {
					cfg.Distant = c.distant
					cfg.Network.Delay(func(string, string) time.Duration {
						if slow.Load() {
							return distantTrip / 2
						}
						return c.trip / 2
					})
				})

				time.Sleep(15 * time.Second)
				g := three.groups[three.leader()]
				before := g.Stats().Batches

				for _, p := range submitApart(t, g, 5) {
					_, err := p.Wait(t.Context())
					require.NoError(t, err)
				}

				require.EqualValues(t, c.batches, g.Stats().Batches-before)

				connectToAll(t, g)
				slow.Store(true)
				require.Equal(t, c.confirms, g.majorityConfirms(g.establishedTerm.Load()))
			})
		})
	}
}

// connectToAll has a leader open as many connections to each follower as it keeps.
func connectToAll(t *testing.T, g *Group) {
	var beats sync.WaitGroup
	for _, s := range g.raft.GetConfiguration().Configuration().Servers {
		for i := 0; i < maxDistantHeartbeats && string(s.ID) != g.cfg.Self.ID; i++ {
			beats.Go(func() {
				_, err := g.sendHeartbeat(s.ID, s.Address, g.establishedTerm.Load())
				assert.NoError(t, err)
			})
		}
	}

	beats.Wait()
}

func TestReadsThatOverlapTakeOneRoundTripEach(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, l, _ := distantTrio(t)
		connectToAll(t, c.groups[l])

		readTogether := func(check func(took time.Duration, err error)) {
			var readers sync.WaitGroup
			for range 4 {
				readers.Go(func() {
					began := time.Now()
					_, err := c.groups[l].ReadIndex(t.Context())
					check(time.Since(began), err)
				})

				time.Sleep(time.Millisecond)
			}

			readers.Wait()
		}

		readTogether(func(took time.Duration, err error) {
			assert.NoError(t, err)
			assert.Equal(t, distantTrip, took)
		})

		c.net.Isolate(c.servers[l].Addr)
		readTogether(func(_ time.Duration, err error) { assert.ErrorIs(t, err, ErrNotLeader) })
	})
}

func TestADistantLeaderIsCutOffWithBatchesInFlight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, l, _ := distantTrio(t)
		all := submitApart(t, c.groups[l], maxDistantBatches+5)
		synctest.Wait()
		c.net.Isolate(c.servers[l].Addr)
		_, err := c.groups[l].ReadIndex(t.Context())
		require.ErrorIs(t, err, ErrNotLeader)

		for i, p := range all {
			if _, err := p.Wait(t.Context()); i < maxDistantBatches {
				require.ErrorIs(t, err, ErrInDoubt)
			} else {
				require.ErrorIs(t, err, ErrNotLeader)
			}
		}

		c.net.Heal(c.servers[l].Addr)
		time.Sleep(15 * time.Second)
		c.propose(c.leader(), "last")
		time.Sleep(5 * time.Second)
		applied := c.fsms[l].all()
		require.Contains(t, applied, "last")

		for i := maxDistantBatches; i < len(all); i++ {
			require.NotContains(t, applied, fmt.Sprint("entry ", i))
		}

		for _, fsm := range c.fsms {
			require.Equal(t, applied, fsm.all())
		}
	})
}

func TestAFormerLeaderReachesAVoterThatHasRestarted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, l, _ := distantTrio(t)
		former := c.groups[l]
		next := (l + 1) % 3
		restarted := (l + 2) % 3
		connectToAll(t, former)
		require.NoError(t, former.HandTo(c.servers[next]))

		c.leader(l)
		c.kill(restarted)
		c.start(restarted)
		voter := c.servers[restarted]
		request := &raft.RequestPreVoteRequest{RPCHeader: former.header(), Term: former.raft.CurrentTerm() + 1}
		require.NoError(t, former.transport.RequestPreVote(raft.ServerID(voter.ID), raft.ServerAddress(voter.Addr), request, new(raft.RequestPreVoteResponse)))
	})
}

// silentPeer is a stream whose connections take everything, and answer nothing.
type silentPeer struct{ dialOnlyStream }

func (silentPeer) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	near, far := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, far) }()
	return near, nil
}

func TestASilentFollowerIsSentFewRequests(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		distant    bool
		size, sent int
	}{
		{false, 10, 2}, {false, writeChunkSize, 2}, {true, writeChunkSize, 2}, {true, 10, maxDistantRequests},
	} {
		synctest.Test(t, func(t *testing.T) {
			leader := &transport{NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
				Stream: silentPeer{dialOnlyStream{closed: make(chan struct{})}}, MaxRPCsInFlight: maxDistantRequests,
			})}
			defer leader.NetworkTransport.Close()

			leader.distant.Store(c.distant)
			p, err := leader.AppendEntriesPipeline("f", "follower")
			require.NoError(t, err)
			defer p.Close()

			go func() {
				for i := range uint64(2 * maxDistantRequests) {
					entry := &raft.Log{Index: i + 1, Term: 1, Data: make([]byte, c.size)}
					_, _ = p.AppendEntries(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: i, Entries: []*raft.Log{entry}}, new(raft.AppendEntriesResponse))
				}
			}()

			synctest.Wait()
			require.EqualValues(t, c.sent, p.(*pipeline).unanswered.Load(), "%+v", c)
		})
	}
}
