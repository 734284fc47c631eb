package postgres_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/state/postgres"
	"github.com/martinelli-go/martinelli/grains/statetest"
)

// nobody is who the server runs as where the tests run as root, which it refuses.
const nobody = 65534

// server is a server of the test's own, which is reached over a socket in its directory.
type server struct {
	t       testing.TB
	dir     string
	syncs   bool
	process *exec.Cmd
}

// start returns a server that does not wait for its disk.
func start(t testing.TB) *server { return startServer(t, false) }

func startServer(t testing.TB, syncs bool) *server {
	t.Helper()

	if _, err := exec.LookPath("initdb"); err != nil {
		t.Skip("there is no PostgreSQL: make test-postgres installs it where that can be done")
	}

	dir, err := os.MkdirTemp("", "pg") // a socket's path must be short
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })

	if os.Getuid() == 0 {
		require.NoError(t, os.Chown(dir, nobody, nobody))
	}

	s := &server{t: t, dir: dir, syncs: syncs}
	out, err := s.command("initdb", "-D", s.data(), "-A", "trust", "-U", "postgres", "-E", "UTF8", "--locale=C", "-N").CombinedOutput()
	require.NoError(t, err, "%s", out)
	s.start()
	t.Cleanup(s.stop)

	return s
}

func (s *server) data() string { return filepath.Join(s.dir, "data") }

func (s *server) command(name string, args ...string) *exec.Cmd {
	c := exec.Command(name, args...)
	c.Dir = s.dir
	if os.Getuid() == 0 {
		c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}

	return c
}

func (s *server) start() {
	s.process = s.command("postgres", "-D", s.data(), "-k", s.dir, "-c", "listen_addresses=", "-c", fmt.Sprint("fsync=", s.syncs))
	require.NoError(s.t, s.process.Start())
}

func (s *server) stop() {
	_ = s.process.Process.Signal(syscall.SIGINT)
	_ = s.process.Wait()
}

// kill ends all processes of the server: those that serve connections would go on without the first.
func (s *server) kill() {
	first := s.process.Process
	require.NoError(s.t, first.Signal(syscall.SIGSTOP)) // it would start others
	require.NoError(s.t, exec.Command("pkill", "-KILL", "-P", strconv.Itoa(first.Pid)).Run())
	require.NoError(s.t, first.Kill())
	_ = s.process.Wait()
}

func (s *server) pool(database string) *pgxpool.Pool {
	config, err := pgxpool.ParseConfig(fmt.Sprintf("host=%s user=postgres dbname=%s", s.dir, database))
	require.NoError(s.t, err)
	pool, err := pgxpool.NewWithConfig(context.Background(), config)
	require.NoError(s.t, err)
	s.t.Cleanup(pool.Close)
	require.Eventually(s.t, func() bool { return pool.Ping(context.Background()) == nil }, 30*time.Second, 20*time.Millisecond)

	return pool
}

func TestProvider(t *testing.T) {
	t.Parallel()

	s := start(t)
	all := s.pool("postgres")
	var schemas atomic.Int64
	open := func(t *testing.T) state.Provider {
		name := fmt.Sprint("test", schemas.Add(1))
		_, err := all.Exec(t.Context(), "CREATE SCHEMA "+name)
		require.NoError(t, err)
		pool, other := s.pool("postgres search_path="+name), s.pool("postgres search_path="+name)
		t.Cleanup(pool.Close) // the server takes 100 connections
		defer other.Close()

		p, err := postgres.New(t.Context(), pool)
		require.NoError(t, err)
		_, err = postgres.New(t.Context(), other) // as each silo does
		require.NoError(t, err)
		return p
	}

	t.Run("behind a pooler", func(t *testing.T) { testPoolers(t, all) })
	t.Run("keeping", func(t *testing.T) {
		t.Parallel()
		statetest.Run(t, open)
	})

	t.Run("forgetting", func(t *testing.T) {
		t.Parallel()
		statetest.RunForgetting(t, func(t *testing.T) state.Fencer { return open(t).(state.Fencer) })
	})
}

// What was saved is there when the server comes back from SIGKILL.
func TestTheServerDies(t *testing.T) {
	t.Parallel()

	s := startServer(t, true)
	p, err := postgres.New(t.Context(), s.pool("postgres"))
	require.NoError(t, err)
	by := state.Owner{Grain: statetest.ID("a"), Token: 1}
	f := state.Field{Number: 1, Name: "n"}
	_, err = p.Load(t.Context(), by, []state.Field{f})
	require.NoError(t, err)

	version := ""
	last := 0
	for range 3 {
		for range 50 {
			last++
			version, err = p.Save(t.Context(), by, f, state.Record{Version: version, Value: fmt.Append(nil, last)})
			require.NoError(t, err)
		}

		require.Eventually(t, func() bool { return p.(state.Pinger).Ping(t.Context()) == nil }, 30*time.Second, 50*time.Millisecond)
		s.kill()
		require.Error(t, p.(state.Pinger).Ping(t.Context()))

		_, err = p.Save(t.Context(), by, f, state.Record{Version: version, Value: []byte("nobody is there")})
		require.Error(t, err)
		s.start()
		require.Eventually(t, func() bool {
			found, err := p.Load(context.Background(), by, []state.Field{f})
			return err == nil && string(found[0].Value) == fmt.Sprint(last) && found[0].Version == version
		}, 30*time.Second, 50*time.Millisecond)
	}
}
