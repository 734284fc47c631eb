package silo

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/internal/history"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/backups"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/bootstrap"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/restore"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/suites/sessions"
	"github.com/martinelli-go/martinelli/txn"
)

// testNetwork is a network in simulated time, on which clusters come and go.
type testNetwork struct {
	*testing.T
	config Config
	root   string
}

func onTestNetwork(t *testing.T, test func(c *testNetwork)) {
	t.Parallel()
	root := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		test(&testNetwork{t, Config{
			Grains: sessions.Grains(func(context.Context, string) {}), Network: NewNetwork(), Logger: slog.New(slog.DiscardHandler),
		}, root})
	})
}

// try starts a silo. Dir is the name of its directory; without one it is in memory.
func (c *testNetwork) try(addr, join, dir string) (*server, error) {
	config := c.config
	config.Advertise = addr
	config.Join = join

	if dir != "" {
		config.DataDir = filepath.Join(c.root, dir)
	}

	ctx, cancel := context.WithTimeout(c.Context(), time.Minute)
	defer cancel()

	s, err := startServer(ctx, config)
	if err == nil {
		c.Cleanup(func() { c.stop(s) })
	}

	return s, err
}

func (c *testNetwork) start(addr, join, dir string) *server {
	s, err := c.try(addr, join, dir)
	require.NoError(c, err)
	return s
}

func (c *testNetwork) stop(s *server) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_ = s.Stop(ctx) // it may have been killed
}

func (c *testNetwork) client(listen, silos string) cluster.Config {
	return cluster.Config{Silos: silos, Listen: listen, Network: c.config.Network.Messages, Grains: sessions.Shared(), Logger: c.config.Logger}
}

// operate connects to the cluster of a:1 as an administrator.
func (c *testNetwork) operate(do func(*cluster.Operator) error) error {
	o, err := cluster.Operate(c.Context(), c.client("operator:1", "a:1"), "")
	require.NoError(c, err)
	defer o.Close()
	return do(o)
}

func (c *testNetwork) warningNames() (names []string) {
	time.Sleep(3 * health.ExamineEvery)
	require.NoError(c, c.operate(func(o *cluster.Operator) error {
		r, err := o.Inspect(c.Context(), cluster.Inspection{})
		for i := 0; err == nil && i < len(r.Troubles); i++ {
			names = append(names, r.Troubles[i].Name)
		}
		return err
	}))

	return names
}

// backUp takes a backup, and restores it into some directories.
func (c *testNetwork) backUp(dirs ...string) (b *cluster.Backup) {
	dir := filepath.Join(c.root, "backup for "+dirs[0])
	require.NoError(c, c.operate(func(o *cluster.Operator) (err error) {
		b, err = o.Backup(c.Context(), dir, cluster.BackupOptions{})
		return err
	}))

	for _, name := range dirs {
		_, err := cluster.RestoreBackup(dir, filepath.Join(c.root, name))
		require.NoError(c, err)
	}

	return b
}

func (c *testNetwork) transactionAt(s *server) (id wire.BlockID) {
	require.NoError(c, txn.Atomic(c.Context(), s, func(ctx context.Context) error {
		id = wire.BlockID(link.BranchOf(wire.BlockOf(ctx)).Holder.Attempt.ID)
		_, err := sessions.GetDesk(s, 1).Add(ctx, 1)
		return err
	}))

	return id
}

func TestARestoredClusterGivesOutNewIDs(t *testing.T) {
	for name, ledgers := range map[string]int{"one ledger": 1, "several": 3} {
		t.Run(name, func(t *testing.T) {
			onTestNetwork(t, func(c *testNetwork) {
				c.config.Ledgers = ledgers
				s := c.start("a:1", "a:1", "")
				before := c.transactionAt(s)
				c.backUp("one", "two")
				late := c.start("b:1", "a:1", "")
				given := []uint64{before.Client, c.transactionAt(late).Client}
				for _, dir := range []string{"one", "two"} {
					restored := c.start(dir+":1", dir+":1", dir)
					id := c.transactionAt(restored)
					require.Greater(c, id.Client, uint64(restore.SkippedClients))
					require.NotContains(c, given, id.Client)

					given = append(given, id.Client)
					outcome, err := txn.Outcome(c.Context(), restored, before)
					require.NoError(c, err)
					require.Equal(c, txn.Committed, outcome)
				}
			})
		})
	}
}

func TestOnlyACrossingThatWasUnderWayKeepsItsID(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		shown := variable.By[string](variable.GCounter("shown"))
		var down atomic.Bool
		var ids sync.Map
		rule := dataflow.Invariant("stop", shown, variable.AtLeast(1), func(ctx context.Context, _ grains.Caller, key string) error {
			ids.Store(key, dataflow.CrossingOf(ctx).ID)
			if down.Load() {
				return errors.New("the other system is down")
			}
			return nil
		})

		cross := func(s *server, key string) string {
			ids.Delete(key)
			require.NoError(c, shown.At(s, key).Add(c.Context(), 1))
			time.Sleep(20 * time.Second)
			id, acted := ids.Load(key)
			require.True(c, acted)

			return id.(string)
		}

		c.config.Grains = []grains.Kind{variable.GCounterKindBy(shown), rule.Kind()}
		s := c.start("a:1", "a:1", "")
		down.Store(true)
		pending := cross(s, "pending")
		c.backUp("new")
		lost := cross(s, "later")
		c.stop(s)
		s = c.start("a:1", "a:1", "new")
		require.Equal(c, pending, cross(s, "pending"))

		again := cross(s, "later")
		require.NotEqual(c, lost, again)
		c.backUp("newer")
		c.stop(s)
		require.Equal(c, again, cross(c.start("a:1", "a:1", "newer"), "later"))
	})
}

// pipeListener accepts connections in memory.
type pipeListener struct {
	conns chan net.Conn
	over  <-chan struct{}
}

func (l pipeListener) Close() error   { return nil }
func (l pipeListener) Addr() net.Addr { return &net.UnixAddr{} }

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.over:
		return nil, net.ErrClosed
	}
}

// webClient reaches the edges of whichever silo is there.
func (c *testNetwork) webClient(there *atomic.Pointer[server]) cluster.Config {
	l := pipeListener{make(chan net.Conn), c.Context().Done()}
	go func() {
		_ = http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { // until the test ends
			there.Load().Edges(func(*http.Request) (string, error) { return "ann", nil }).ServeHTTP(w, r)
		}))
	}()

	dial := func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		select {
		case l.conns <- far:
			return near, nil
		case <-l.over:
			return nil, net.ErrClosed
		}
	}

	return cluster.Config{
		Silos: "ws://127.0.0.1/edge", Grains: sessions.Shared(), Logger: c.config.Logger,
		HTTPClient: &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}},
	}
}

func TestClientsAndSessionsOfTheOldClusterAreTold(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		ctx := c.Context()
		old := c.start("a:1", "a:1", "old")
		var there atomic.Pointer[server]
		there.Store(old)

		connect := func(listen string) (all []*cluster.Client) {
			for _, config := range []cluster.Config{c.client(listen, "a:1"), c.webClient(&there)} {
				client, err := cluster.Connect(ctx, config)
				require.NoError(c, err)
				require.NoError(c, client.Err())
				all = append(all, client)
			}

			return all
		}

		clients := connect("client:1")
		session := new(variable.Session)
		for _, client := range clients {
			defer client.Close()
			require.NoError(c, sessions.Numbers.On(client).Add(variable.WithSession(ctx, session), 2))
			_, err := dataflow.On(client, sessions.Even).Len(ctx)
			require.NoError(c, err)
		}

		c.backUp("new")
		c.stop(old)
		time.Sleep(5 * time.Second)

		waiting := make(chan error, 2*len(clients))
		for _, client := range clients {
			require.NoError(c, client.Err(), "its silos are only down")
			go func() {
				_, err := sessions.GetDesk(client, 1).Add(ctx, 1)
				waiting <- err
			}()

			go func() {
				for _, err := range dataflow.On(client, sessions.Even).Watch(ctx) {
					if err != nil {
						waiting <- err
					}
				}
			}()
		}

		there.Store(c.start("a:1", "a:1", "new"))
		time.Sleep(2 * time.Second)
		require.Len(c, waiting, cap(waiting))

		for _, client := range clients {
			_, call := sessions.GetDesk(client, 1).Add(ctx, 1)
			_, read := dataflow.On(client, sessions.Even).Len(ctx)
			for i, err := range []error{
				client.Err(), <-waiting, <-waiting, call, read, sessions.Numbers.On(client).Add(ctx, 4),
				txn.Atomic(ctx, client, func(ctx context.Context) error { return sessions.Numbers.On(client).Add(ctx, 4) }),
			} {
				require.ErrorIs(c, err, cluster.ErrOtherCluster, i)
				require.ErrorContains(c, err, "connect again")
			}
		}

		places := []variable.Place{there.Load()}
		for _, client := range connect("client:2") {
			defer client.Close()
			places = append(places, client)
		}

		for _, at := range places {
			resumed, err := variable.ResumeSession(session.Token())
			require.NoError(c, err)
			_, err = sessions.Numbers.On(at).All(variable.WithSession(ctx, resumed))
			require.ErrorIs(c, err, variable.ErrSessionLost)
			require.ErrorIs(c, err, variable.ErrBehind)
			require.ErrorIs(c, sessions.Numbers.On(at).Add(variable.WithSession(ctx, resumed), 6), variable.ErrSessionLost)

			fresh := variable.WithSession(ctx, new(variable.Session))
			require.NoError(c, errors.Join(sessions.Numbers.On(at).Add(fresh, 6), sessions.Numbers.On(at).Add(fresh, 8)))
		}

		c.stop(there.Load())
		there.Store(c.start("a:1", "a:1", "old"))
		time.Sleep(30 * time.Second)

		for _, client := range clients {
			require.NoError(c, client.Err(), "its own cluster is back")
			require.NoError(c, sessions.Numbers.On(client).Add(ctx, 4))
		}
	})
}

func TestOneBackupFoundsOneCluster(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		const all = "a:1,b:1,c:1"
		old := c.start("a:1", "a:1", "")
		c.backUp("a", "b", "c", "d")
		c.stop(old)
		var starts sync.WaitGroup
		c.config.Network.Cut("a:1", "c:1")
		c.config.Network.Cut("b:1", "c:1")
		var refused atomic.Int32
		for _, name := range []string{"a", "b"} {
			starts.Go(func() {
				s, err := c.try(name+":1", all, name)
				if err == nil {
					c.stop(s)
				} else if assert.ErrorAs(c, err, new(*SecondRestore)) {
					refused.Add(1)
				}
			})
		}
		starts.Wait()
		require.NotZero(c, refused.Load(), "both at once")

		c.start("a:1", all, "d")
		require.Empty(c, c.warningNames())
		c.start("c:1", all, "c") // it is cut off
		c.config.Network.Heal("a:1", "c:1")
		time.Sleep(bootstrap.RivalsEvery)
		require.Equal(c, []string{"restore"}, c.warningNames())

		c.backUp("late")
		c.config.Network.Heal("b:1", "c:1")
		_, err := c.try("b:1", "b:1,c:1", "late")
		second, _ := errors.AsType[*SecondRestore](err)
		require.NotNil(c, second, err)
		require.Equal(c, "c:1", second.Addr)
		require.NotEmpty(c, second.Cluster)
		c.start("b:1", "a:1,b:1", "late") // the cluster that was backed up may go on
	})
}

func TestALedgerKnowsThatItWentBack(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		write := func(s *server, transactions int) history.Mark {
			for range transactions {
				c.transactionAt(s)
			}
			return s.serving.Load().ledgers.Eras.Mark()
		}

		relationOf := func(s *server, cluster string, m history.Mark) history.Relation {
			r := s.serving.Load()
			v, err := r.history.JudgeMark(c.Context(), cmp.Or(cluster, r.self.Store.Cluster()), m)
			require.NoError(c, err)
			return v.Relation
		}

		s := c.start("a:1", "a:1", "data")
		id := s.serving.Load().self.Store.Cluster()
		kept := write(s, 1)
		synctest.Wait()
		require.NoError(c, os.CopyFS(filepath.Join(c.root, "copy"), os.DirFS(filepath.Join(c.root, "data")))) // while it runs
		next := write(s, 1)
		c.stop(s)
		s = c.start("a:1", "a:1", "data")
		later := write(s, 1)
		for _, m := range []history.Mark{kept, next, later} {
			require.Equal(c, history.Same, relationOf(s, "", m))
		}

		c.stop(s)

		s = c.start("a:1", "a:1", "copy")
		require.Greater(c, write(s, 20).Position, later.Position)
		require.Equal(c, history.Same, relationOf(s, "", kept))
		require.Equal(c, history.WentBack, relationOf(s, "", next))
		require.Equal(c, history.WentBack, relationOf(s, "", later))

		ended, end := context.WithCancel(c.Context())
		end()
		_, err := s.serving.Load().history.JudgeMark(ended, id, next)
		require.NoError(c, err, "a mark of an epoch that is over needs no entry in the ledger")
		c.backUp("new")
		c.stop(s)
		c.start("a:1", "a:1", "new")
		s = c.start("b:1", "a:1", "")
		require.Equal(c, history.Restored, relationOf(s, id, kept))
		require.Equal(c, history.Stranger, relationOf(s, "other", kept))
	})
}

// slowLog is a log of events that takes its time over a backup.
type slowLog struct {
	wire.EventLog
	holds    []byte
	prepared context.Context
}

func (l *slowLog) Open(wire.EventSite) (wire.EventLog, error) { return l, nil }
func (l *slowLog) Close(context.Context) error                { return nil }
func (l *slowLog) Restored(context.Context) error             { return errors.New("not yet") }

func (l *slowLog) Prepare(ctx context.Context) (func(context.Context) (func(io.Writer) error, error), error) {
	l.prepared = ctx
	time.Sleep(3 * backups.BackupIdle)

	return func(context.Context) (func(io.Writer) error, error) {
		return func(w io.Writer) error {
			for half := range slices.Chunk(l.holds, len(l.holds)/2) {
				time.Sleep(10 * time.Second)
				if _, err := w.Write(half); err != nil {
					return err
				}
			}

			return ctx.Err()
		}, nil
	}, ctx.Err()
}

func TestTheEventsOfABackupAreKeptUntilTheyAreRestored(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		log := &slowLog{holds: []byte(strings.Repeat("event ", backups.BackupChunk/2))}
		c.config.Streams = log
		s := c.start("a:1", "a:1", "")
		require.True(c, c.backUp("new").HasStreams())
		require.Error(c, log.prepared.Err(), "the backup is over")
		c.stop(s)

		_, err := c.try("a:1", "a:1", "new")
		require.ErrorContains(c, err, "its events: not yet")
		kept, err := os.ReadFile(filepath.Join(c.root, "new", "restore", "streams"))
		require.NoError(c, err)
		require.True(c, bytes.Equal(log.holds, kept))
		c.config.Streams = nil
		_, err = c.try("a:1", "a:1", "new")
		require.ErrorAs(c, err, new(*ConfigError))

		require.NoError(c, os.WriteFile(filepath.Join(c.root, "backup for new", "streams"), kept[1:], 0o600))
		_, err = cluster.VerifyBackup(filepath.Join(c.root, "backup for new"))
		require.ErrorContains(c, err, "is not a complete backup: streams")
	})
}
