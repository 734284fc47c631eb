package natsserver_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/certtest"
	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/grains/stream/natsserver"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// cluster is what silos know together.
type cluster struct {
	site    wire.EventSite // what all have
	mu      sync.Mutex
	notes   map[wire.ID][]byte
	changes map[wire.ID]int
	members map[string]string
	zones   map[string]string
	leaders string // their zone
}

func newCluster() *cluster {
	return &cluster{site: wire.EventSite{Cluster: rand.Text()}, notes: map[wire.ID][]byte{}, changes: map[wire.ID]int{}, members: map[string]string{}}
}

// Open implements wire.EventNotes.
func (c *cluster) Open(_ context.Context, id wire.ID) ([]byte, func(context.Context, []byte) error, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	seen := c.changes[id]
	return c.notes[id], func(_ context.Context, b []byte) error {
		c.mu.Lock()
		defer c.mu.Unlock()

		if c.changes[id] != seen {
			return errors.New("somebody else was faster")
		}

		c.changes[id]++
		seen = c.changes[id]
		c.notes[id] = b

		return nil
	}, nil
}

func (c *cluster) all() map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.members)
}

func (c *cluster) remove(s *silo) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.members, s.name)
}

type silo struct {
	name, addr, dir string
	config          natsserver.Config
	server          *natsserver.Server
	log             wire.EventLog
}

func (c *cluster) join(t *testing.T, name string) *silo {
	port, release, err := porttest.Reserve(4)
	require.NoError(t, err)
	t.Cleanup(release)
	s := &silo{name: name, addr: fmt.Sprintf("127.0.0.1:%d", port), dir: t.TempDir(), config: natsserver.Config{Listen: fmt.Sprintf("127.0.0.1:%d", port+3)}}

	c.mu.Lock()
	c.members[name] = s.addr
	c.mu.Unlock()
	t.Cleanup(func() { s.stop(t) })

	return s
}

func (c *cluster) start(t *testing.T, silos ...*silo) {
	for _, s := range silos {
		at := c.site
		at.Store = s.name
		at.Addr = s.addr
		at.Listen = s.addr
		at.Dir = s.dir
		at.Members = c.all
		at.Notes = c
		at.Zones = c.allZones
		at.Logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug})).With("silo", s.name)
		s.server = natsserver.New(s.config)
		log, err := s.server.Open(at)
		require.NoError(t, err)

		s.log = log
	}
}

func (s *silo) stop(t *testing.T) {
	if s.log != nil {
		require.NoError(t, s.log.Close(context.Background()))
		s.log = nil
	}
}

func (s *silo) publish(t *testing.T, text string) (position uint64) {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	position, err := s.log.Append(ctx, "s", wire.Event{Key: "k", ID: text, Data: []byte(text)})
	require.NoError(t, err)
	return position
}

// failsWith publishes in vain, for so long each time, until the error says why.
func (s *silo) failsWith(t *testing.T, each time.Duration, why string) {
	t.Helper()

	var err error
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); {
		ctx, cancel := context.WithTimeout(t.Context(), each)
		_, err = s.log.Append(ctx, "s", wire.Event{Key: "k"})
		cancel()
		require.Error(t, err)

		if strings.Contains(err.Error(), why) {
			return
		}
	}

	require.ErrorContains(t, err, why)
}

// reads waits until the silo can read these events, and no others, and returns the position of the first.
func (s *silo) reads(t *testing.T, want ...string) (first uint64) {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var got []string
	var last error
	for len(got) < len(want) && ctx.Err() == nil {
		got = nil
		first = 0
		for e, err := range s.log.Read(ctx, wire.EventQuery{Stream: "s", Key: "k"}) {
			if err != nil {
				last = err
				break
			}

			if first == 0 {
				first = e.Position
			}

			got = append(got, string(e.Data))
			if len(got) == len(want) {
				break
			}
		}
	}

	require.Equal(t, want, got, "%v", last)
	return first
}

// isOn waits until the events are on so many silos, this one included.
func (s *silo) isOn(t *testing.T, silos int) {
	t.Helper()

	c, err := nats.Connect(s.config.Listen, nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond))
	require.NoError(t, err)
	defer c.Close()

	js, err := jetstream.New(c)
	require.NoError(t, err)
	var info *jetstream.StreamInfo
	require.Eventually(t, func() bool {
		stream, err := js.Stream(t.Context(), "streams_s")
		if err != nil {
			return false
		}

		info = stream.CachedInfo()
		current := 1
		if info.Cluster != nil {
			for _, r := range info.Cluster.Replicas {
				if r.Current && !r.Offline {
					current++
				}
			}
		}

		return info.Config.Replicas == silos && current == silos
	}, 90*time.Second, 50*time.Millisecond, "events are not on %d silos", silos)
}

// One silo serves alone. When others join, what it has moves to all of them. Three serve while one is away, and one that is
// removed permanently is replaced.
func TestSilosComeAndGo(t *testing.T) {
	t.Parallel()
	c := newCluster()
	a := c.join(t, "a")
	c.start(t, a)
	first := a.publish(t, "one")
	a.stop(t)
	c.start(t, a)
	a.reads(t, "one")

	b, d := c.join(t, "b"), c.join(t, "d")
	c.start(t, b, d)
	require.Greater(t, b.publish(t, "two"), first)
	require.Equal(t, first, d.reads(t, "one", "two"))
	a.isOn(t, 3)
	a.stop(t)
	b.publish(t, "three")
	d.reads(t, "one", "two", "three")

	c.remove(a)
	e := c.join(t, "e")
	c.start(t, e)
	e.isOn(t, 3)
	e.publish(t, "four")
	require.Equal(t, first, e.reads(t, "one", "two", "three", "four"))
}

// Two silos become one, which goes on with what both had.
func TestOneSiloIsLeft(t *testing.T) {
	t.Parallel()

	c := newCluster()
	a, b := c.join(t, "a"), c.join(t, "b")
	c.start(t, a, b)

	var want []string
	for i := range 20 {
		want = append(want, fmt.Sprint(i))
		b.publish(t, want[i])
	}

	first := b.reads(t, want...)
	a.isOn(t, 2)
	b.stop(t)
	c.remove(b)
	a.publish(t, "last")
	require.Equal(t, first, a.reads(t, append(want, "last")...))

	a.stop(t)
	c.start(t, a)
	a.reads(t, append(want, "last")...)
}

// Silos that begin a cluster together do so without moving anything.
func TestSilosStartTogether(t *testing.T) {
	t.Parallel()

	c := newCluster()
	silos := []*silo{c.join(t, "a"), c.join(t, "b"), c.join(t, "c")}
	c.start(t, silos...)
	silos[2].publish(t, "one")
	silos[0].isOn(t, 3)

	for _, s := range silos {
		s.stop(t)
	}

	c.start(t, silos...)
	silos[1].reads(t, "one")
}

// The servers use the silos' certificates and secret, and a server that has others takes no part. Each stranger has a cluster
// of its own, because servers join one after another.
func TestServersProveWhoTheyAre(t *testing.T) {
	t.Parallel()

	ca, err := certtest.New(t.TempDir())
	require.NoError(t, err)
	site := wire.EventSite{CA: ca.File, SiloName: "silo.example", Secret: "secret"}
	site.Cert, site.Key, err = ca.Issue("silo", "silo.example")
	require.NoError(t, err)
	client, stranger := site, site
	client.Cert, client.Key, err = ca.Issue("client", "client.example")
	require.NoError(t, err)

	stranger.Secret = "another"
	for name, other := range map[string]wire.EventSite{"certificate": client, "secret": stranger} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			c := newCluster()
			c.site = site
			a, b := c.join(t, "a"), c.join(t, "b")
			c.start(t, a, b)
			a.publish(t, "one")
			b.isOn(t, 2)

			x := c.join(t, "x")
			c.site = other
			c.start(t, x)
			x.failsWith(t, 12*time.Second, "have no leader yet") // longer than an election
			b.publish(t, "two")
			a.reads(t, "one", "two")
		})
	}
}

func TestWithoutDirectory(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	c := newCluster()
	s := c.join(t, "a")
	s.dir = ""
	c.start(t, s)
	s.publish(t, "x")
	s.stop(t)
	left, err := filepath.Glob(filepath.Join(os.TempDir(), "martinelli*"))
	require.NoError(t, err)
	require.Empty(t, left)
}

// Other programs reach the server at Listen alone, with the password if there is one.
func TestOtherPrograms(t *testing.T) {
	t.Parallel()
	for _, who := range []natsserver.Config{{}, {User: "ann", Password: "secret"}} {
		c := newCluster()
		s := c.join(t, "a")
		s.config.User = who.User
		s.config.Password = who.Password
		c.start(t, s)
		s.publish(t, "x")
		conn, err := nats.Connect(s.config.Listen, nats.UserInfo(who.User, who.Password))
		require.NoError(t, err)

		answer, err := conn.Request("streams.s.k", []byte("y"), 10*time.Second)
		require.NoError(t, err)
		require.Contains(t, string(answer.Data), `"seq"`)

		conn.Close()
		s.reads(t, "x", "y")
		_, err = nats.Connect(s.config.Listen, nats.UserInfo("ann", "wrong"))
		require.ErrorIs(t, err, nats.ErrAuthorization)

		if who.User != "" {
			_, err = nats.Connect(s.config.Listen)
			require.ErrorIs(t, err, nats.ErrAuthorization)
		}
	}
}

func TestRefusals(t *testing.T) {
	t.Parallel()

	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = taken.Close() })

	for listen, says := range map[string]string{
		"0.0.0.0:4222": "not a loopback address", ":4222": "not a loopback address",
		"127.0.0.1": "missing port", "127.0.0.1:nats": "not a number", taken.Addr().String(): "in use",
	} {
		_, err := natsserver.New(natsserver.Config{Listen: listen}).Open(wire.EventSite{Dir: t.TempDir()})
		require.ErrorContains(t, err, says, listen)
	}
}

func TestBoundsOfStreams(t *testing.T) {
	t.Parallel()

	_, err := natsserver.New(natsserver.Config{MaxAge: time.Millisecond}).Open(wire.EventSite{Dir: t.TempDir()})
	require.ErrorContains(t, err, "MaxAge")
	c := newCluster()
	s := c.join(t, "a")
	s.config.MaxAge = time.Minute
	s.config.MaxBytes = 64 << 10
	c.start(t, s)
	large := wire.Event{Key: "k", Data: make([]byte, 40<<10)}
	require.ErrorIs(t, s.log.(wire.EventChecker).Check("s", large), wire.ErrTooLarge, "whether or not the server is up yet")

	s.publish(t, "old")
	require.NoError(t, s.log.(wire.Pinger).Ping(t.Context()))

	for range 3 {
		_, err := s.log.Append(t.Context(), "s", wire.Event{Key: "other", Data: make([]byte, 30<<10)})
		require.NoError(t, err)
	}

	s.publish(t, "new")
	s.reads(t, "new")
}

// Who publishes in vain learns what to do.
func TestErrorsSayWhatToDo(t *testing.T) {
	t.Parallel()

	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = taken.Close() })
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))

	for says, change := range map[string]func(*cluster, *silo){
		"does not know the cluster yet": func(c *cluster, s *silo) { c.remove(s) },
		"not a directory":               func(_ *cluster, s *silo) { s.dir = file },
		"leave three ports free": func(c *cluster, s *silo) {
			c.join(t, "b")
			s.addr = fmt.Sprintf("127.0.0.1:%d", taken.Addr().(*net.TCPAddr).Port-2)
		},
		"from 1 to 65533": func(c *cluster, s *silo) {
			c.join(t, "b")
			s.addr = "127.0.0.1:65534"
		},
		"3 silos have no leader yet": func(c *cluster, _ *silo) {
			c.join(t, "b")
			c.join(t, "c")
		},
	} {
		c := newCluster()
		s := c.join(t, "a")
		change(c, s)
		c.start(t, s)
		s.failsWith(t, time.Second, says)
	}
}

// A stream that its only server cannot open is neither served as empty nor left behind by a move.
func TestADamagedStreamIsRefused(t *testing.T) {
	t.Parallel()

	c := newCluster()
	a := c.join(t, "a")
	c.start(t, a)
	a.publish(t, "one")
	a.stop(t)
	sum := filepath.Join(a.dir, "1", "jetstream", "$G", "streams", "streams_s", "meta.sum")
	right, err := os.ReadFile(sum)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(sum, []byte("wrong"), 0o600))

	c.start(t, a)
	a.failsWith(t, 100*time.Millisecond, "streams_s is damaged")
	a.stop(t)
	require.NoError(t, os.WriteFile(sum, right, 0o600))
	c.start(t, a)
	a.reads(t, "one")
}

// The silo that is left has to elect itself.
func TestOneSiloIsLeftAndStartsAgain(t *testing.T) {
	t.Parallel()

	c := newCluster()
	a, b := c.join(t, "a"), c.join(t, "b")
	c.start(t, a, b)
	a.publish(t, "one")
	a.isOn(t, 2)
	a.stop(t)
	b.stop(t)
	c.remove(b)
	c.start(t, a)
	a.publish(t, "two")
	a.reads(t, "one", "two")
}

// A fourth server has been let in, and has none of the servers' log yet when another one dies. Three of four votes are
// needed then, and NATS does not count that of an empty log.
func TestAServerDiesWhileAFourthJoins(t *testing.T) {
	t.Parallel()
	for _, removed := range []bool{false, true} {
		t.Run(fmt.Sprint("removed=", removed), func(t *testing.T) {
			t.Parallel()

			c := newCluster()
			all := c.joinAll(t, "a", "b", "d")
			c.start(t, all...)
			all[0].publish(t, "one")
			all[0].isOn(t, 3)
			fourth := c.join(t, "e")
			c.start(t, fourth)
			fourth.reads(t, "one")
			stopAll(t, append(all, fourth)...)

			logs, err := filepath.Glob(filepath.Join(fourth.dir, "*/jetstream/$SYS/_js_/_meta_/[ms]*s"))
			require.NoError(t, err)
			require.Len(t, logs, 2, "msgs and snapshots")

			for _, dir := range logs {
				require.NoError(t, os.RemoveAll(dir))
			}

			if removed {
				c.remove(all[1])
				c.setJoining(t, "")
			} else {
				c.setJoining(t, fourth.name)
			}

			c.start(t, all[0], all[2], fourth)
			fourth.publish(t, "two")
			fourth.reads(t, "one", "two")

			if removed {
				fourth.isOn(t, 3)
			}
		})
	}
}

// setJoining says in the list of servers which one has not finished joining. No server runs.
func (c *cluster) setJoining(t *testing.T, name string) {
	id := wire.NewID("martinelli.streams", "servers")
	var group map[string]any
	require.NoError(t, json.Unmarshal(c.notes[id], &group))
	group["joining"] = name
	changed, err := json.Marshal(group)
	require.NoError(t, err)

	c.notes[id] = changed
}
