package silo

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/epochs"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/suites/sessions"
	"github.com/martinelli-go/martinelli/txn"
)

// startAll starts the first of the silos a, b and c, with their directories in one.
func (c *testNetwork) startAll(n int, dir string) []*server {
	addrs := []string{"a:1", "b:1", "c:1"}[:n]
	silos := make([]*server, n)
	var starts sync.WaitGroup
	for i, addr := range addrs {
		starts.Go(func() {
			var err error
			silos[i], err = c.try(addr, strings.Join(addrs, ","), filepath.Join(dir, addr[:1]))
			assert.NoError(c, err)
		})
	}

	starts.Wait()
	require.False(c, c.Failed())
	time.Sleep(5 * time.Second)

	return silos
}

// copyAll copies the directories in "data" to "copy", at one instant.
func (c *testNetwork) copyAll() {
	time.Sleep(3*time.Second + time.Microsecond)
	synctest.Wait()
	require.NoError(c, os.CopyFS(filepath.Join(c.root, "copy"), os.DirFS(filepath.Join(c.root, "data"))))
}

// restartAll kills all silos, and starts them from some directories.
func (c *testNetwork) restartAll(silos []*server, dir string) []*server {
	for _, s := range silos {
		c.config.Network.Kill(s.Addr())
	}

	ended, end := context.WithCancel(c.Context())
	end()

	for _, s := range silos {
		_ = s.Stop(ended) // it was killed
	}

	time.Sleep(time.Second)
	return c.startAll(len(silos), dir)
}

func (c *testNetwork) connect(config cluster.Config) *cluster.Client {
	client, err := cluster.Connect(c.Context(), config)
	require.NoError(c, err)
	c.Cleanup(func() { _ = client.Close() }) // its silos may be gone
	return client
}

func TestAClusterFromCopiesGivesOutNewIDs(t *testing.T) {
	for name, ledgers := range map[string]int{"one ledger": 1, "several": 3} {
		t.Run(name, func(t *testing.T) {
			onTestNetwork(t, func(c *testNetwork) {
				var last atomic.Pointer[wire.BlockID]
				c.config.Ledgers = ledgers

				c.config.Incoming = []grains.Interceptor{func(ctx context.Context, _ wire.CallInfo, next func(context.Context) error) error {
					if b := link.BranchOf(wire.BlockOf(ctx)); b != nil {
						last.Store(new(wire.BlockID(b.Holder.Attempt.ID)))
					}
					return next(ctx)
				}}

				var there atomic.Pointer[server]
				transactions := func(s *server) (ids []wire.BlockID) {
					there.Store(s)
					clients := []*cluster.Client{c.connect(c.client("client:1", "a:1")), c.connect(c.webClient(&there))}
					for _, at := range []grains.Caller{s, clients[0], clients[1], s, clients[0], clients[1]} {
						require.NoError(c, txn.Atomic(c.Context(), at, func(ctx context.Context) error {
							_, err := sessions.GetDesk(at, 1).Add(ctx, 1)
							return err
						}))
						ids = append(ids, *last.Load())
					}

					outcome, err := txn.Outcome(c.Context(), clients[1], ids[0])
					require.NoError(c, err)
					require.NotEqual(c, txn.Aborted, outcome)
					require.NoError(c, errors.Join(clients[0].Close(), clients[1].Close()))
					return ids
				}

				silos := c.startAll(1, "data")
				c.copyAll()
				require.NoError(c, os.CopyFS(filepath.Join(c.root, "second"), os.DirFS(filepath.Join(c.root, "copy"))))

				given := transactions(silos[0])
				for _, dir := range []string{"copy", "second"} {
					silos = c.restartAll(silos, dir)
					for _, id := range transactions(silos[0]) {
						require.NotContains(c, given, id)
						given = append(given, id)
					}

					outcome, err := txn.Outcome(c.Context(), silos[0], given[0])
					require.NoError(c, err)
					require.NotEqual(c, txn.Committed, outcome)
				}
			})
		})
	}
}

func TestAClusterFromCopiesNamesCrossingsAnew(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		shown := variable.By[string](variable.GCounter("shown"))
		ids := make(chan string, 10) // more than there are runs of the action
		rule := dataflow.Invariant("stop", shown, variable.AtLeast(1), func(ctx context.Context, _ grains.Caller, _ string) error {
			ids <- dataflow.CrossingOf(ctx).ID
			return nil
		})

		cross := func(s *server) string {
			require.NoError(c, shown.At(s, "ad").Add(c.Context(), 1))
			time.Sleep(10 * time.Second)
			require.Len(c, ids, 1)
			return <-ids
		}

		c.config.Grains = []grains.Kind{variable.GCounterKindBy(shown), rule.Kind()}
		silos := c.startAll(1, "data")
		c.copyAll()
		lost := cross(silos[0])
		require.NotEqual(c, lost, cross(c.restartAll(silos, "copy")[0]))
	})
}

func TestClientsAndSessionsNoticeCopies(t *testing.T) {
	for name, write := range map[string]func(ctx context.Context, at grains.Caller) error{
		"a block": func(ctx context.Context, at grains.Caller) error {
			return txn.Atomic(ctx, at, func(ctx context.Context) error { return sessions.Numbers.On(at).Add(ctx, 2) })
		},
		"a write whose dot is given out again": func(ctx context.Context, at grains.Caller) error { return sessions.Numbers.On(at).Add(ctx, 2) },
	} {
		t.Run(name, func(t *testing.T) {
			onTestNetwork(t, func(c *testNetwork) {
				ctx := c.Context()
				silos := c.startAll(3, "data")
				var there atomic.Pointer[server]
				there.Store(silos[0])
				clients := []*cluster.Client{c.connect(c.client("client:1", "a:1,b:1,c:1")), c.connect(c.webClient(&there))}

				read := func(s *server, token string) (string, error) {
					resumed, err := variable.ResumeSession(token)
					require.NoError(c, err)
					_, err = sessions.Numbers.On(s).All(variable.WithSession(ctx, resumed))
					return resumed.Token(), err
				}

				require.NoError(c, sessions.Numbers.On(silos[0]).Add(ctx, 1))
				kept, err := read(silos[0], "")
				require.NoError(c, err)
				c.copyAll()
				require.NoError(c, write(ctx, silos[0]))
				time.Sleep(2 * time.Second)
				later, err := read(silos[0], "")
				require.NoError(c, err)

				for i, dir := range []string{"data", "copy"} {
					silos = c.restartAll(silos, dir)
					there.Store(silos[0])
					require.NoError(c, sessions.Numbers.On(silos[0]).Add(ctx, int64(10+i)))
					time.Sleep(2 * time.Second)
					var lost, other error
					if dir == "copy" {
						lost = variable.ErrSessionLost
						other = cluster.ErrOtherCluster
					}

					for _, s := range silos {
						_, err := read(s, kept)
						require.NoError(c, err)
						_, err = read(s, later)
						require.ErrorIs(c, err, lost)
					}

					for _, client := range clients {
						_, err := sessions.GetDesk(client, 1).Add(ctx, 1)
						require.ErrorIs(c, err, other)
						require.ErrorIs(c, client.Err(), other)
					}
				}

				require.NoError(c, write(ctx, c.connect(c.client("client:2", "a:1"))))
			})
		})
	}
}

// A running client has no mark of the ledger from after the copy.
func TestAClientNoticesThatOnlyAWriteOutsideOfBlocksIsLost(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.startAll(1, "data")
		client := c.connect(c.client("client:1", "a:1"))
		c.copyAll()
		require.NoError(c, sessions.Numbers.On(client).Add(c.Context(), 2))
		time.Sleep(time.Second)
		c.restartAll(silos, "copy")
		require.ErrorIs(c, client.Err(), cluster.ErrOtherCluster)
	})
}

// device opens the store of a name, with a connection to a silo.
func (c *testNetwork) device(name string, s *server) *edge.Node {
	n, err := edge.Open(c.Context(), edge.Config{
		Grains: c.config.Grains, Dir: filepath.Join(c.root, name), Sync: "ws://127.0.0.1/edge",
		Dial: func(context.Context, string) (session.Conn, error) { return s.EdgePipe("ann"), nil },
	})
	require.NoError(c, err)
	c.Cleanup(func() { _ = n.Close() }) // it may be closed

	return n
}

// isAhead reports whether the device of a name finds that a silo has been rolled back.
func (c *testNetwork) isAhead(name string, s *server) bool {
	n := c.device(name, s)
	err := n.CatchUp(c.Context())
	require.NoError(c, n.Close())
	mismatch, is := errors.AsType[*edge.Mismatch](err)
	require.True(c, err == nil || is && mismatch.Earlier, err)

	return is
}

func TestADeviceNoticesThatOnlyAWriteOutsideOfBlocksIsLost(t *testing.T) {
	for name, replicas := range map[string]int{"on all silos": 3, "on one": 1} {
		t.Run(name, func(t *testing.T) {
			onTestNetwork(t, func(c *testNetwork) {
				clicks := variable.GCounter("clicks", variable.Replicas(replicas))
				c.config.Grains = []grains.Kind{variable.GCounterKind(clicks)}
				ctx := c.Context()
				silos := c.startAll(3, "data")

				hold := func(name string, s *server) *edge.Node {
					n := c.device(name, s)
					require.NoError(c, errors.Join(n.Hold(ctx, clicks.On(n)), n.CatchUp(ctx)))
					return n
				}

				require.NoError(c, clicks.On(silos[0]).Add(ctx, 1))
				require.NoError(c, hold("early", silos[1]).Close())
				var devices []*edge.Node
				for _, s := range silos {
					devices = append(devices, hold("follows "+s.Addr()[:1], s))
				}

				c.copyAll()
				before := silos[0].serving.Load().ledgers.Eras.Mark()
				require.NoError(c, clicks.On(silos[0]).Add(ctx, 1))
				time.Sleep(time.Second)

				for _, s := range silos {
					devices = append(devices, hold("fetches "+s.Addr()[:1], s))
				}

				for _, n := range devices {
					require.NoError(c, n.Close())
				}

				require.Equal(c, before, silos[0].serving.Load().ledgers.Eras.Mark())

				silos = c.restartAll(silos, "copy")
				require.NoError(c, clicks.On(silos[0]).Add(ctx, 5))
				require.False(c, c.isAhead("early", silos[2]))

				for _, name := range []string{"follows a", "follows b", "follows c", "fetches a", "fetches b", "fetches c"} {
					require.True(c, c.isAhead(name, silos[2]), name)
				}
			})
		})
	}
}

func TestADeviceWaitsForAStoreOnlyIfAllSilosHaveJustStarted(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		clicks := variable.GCounter("clicks")
		c.config.Grains = []grains.Kind{variable.GCounterKind(clicks)}
		ctx := c.Context()
		silos := c.startAll(3, "data")
		require.NoError(c, clicks.On(silos[2]).Add(ctx, 1))
		for _, name := range []string{"first", "second"} {
			n := c.device(name, silos[2])
			require.NoError(c, errors.Join(n.Hold(ctx, clicks.On(n)), n.CatchUp(ctx), n.Close()))
		}
		kill := func(i int) {
			c.config.Network.Kill(silos[i].Addr())
			ended, end := context.WithCancel(ctx)
			end()
			_ = silos[i].Stop(ended) // it was killed
			time.Sleep(time.Second)
		}
		start := func(i int) {
			silos[i] = c.start(silos[i].Addr(), "a:1,b:1,c:1", filepath.Join("data", silos[i].Addr()[:1]))
		}

		silos = c.restartAll(silos, "data")
		kill(2)
		first := c.device("first", silos[0])
		require.ErrorContains(c, first.CatchUp(ctx), "does not report its progress")
		require.NoError(c, first.Close())
		time.Sleep(epochs.StragglerTime)
		require.False(c, c.isAhead("first", silos[0]))

		start(2)
		time.Sleep(5 * time.Second)
		kill(0)
		start(0)
		kill(2)
		require.False(c, c.isAhead("second", silos[0]))
	})
}

func TestADeviceAtALaggingSiloNoticesThatItsLastHandInIsLost(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		clicks := variable.GCounter("clicks")
		c.config.Grains = []grains.Kind{variable.GCounterKind(clicks)}
		ctx := c.Context()
		silos := c.startAll(3, "data")
		follower := silos[0]
		network := c.config.Network

		if follower.serving.Load().ledgers.LedgerLog.IsLeader() {
			follower = silos[1]
		}

		n := c.device("phone", follower)
		require.NoError(c, n.CatchUp(ctx))
		c.copyAll()
		before := follower.serving.Load().ledgers.Eras.Mark()

		for _, s := range silos {
			network.withLogAddrs(follower.Addr(), s.Addr(), network.log.Cut)
		}

		require.NoError(c, errors.Join(clicks.On(n).Add(ctx, 1), n.Flush(ctx), n.Close()))
		require.Equal(c, before, follower.serving.Load().ledgers.Eras.Mark())

		for _, s := range silos {
			network.withLogAddrs(follower.Addr(), s.Addr(), network.log.Mend)
		}

		require.True(c, c.isAhead("phone", c.restartAll(silos, "copy")[0]))
	})
}
