package filestorage

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
)

// swept is long enough for a sweep.
const swept = 70 * time.Second

// bucket is a provider in a directory that a test can make fail or wait.
type bucket struct {
	files.Provider
	dir            string
	down, versions atomic.Bool
	hangsUp        atomic.Bool  // after each four bytes
	delay          atomic.Int64 // of each Delete, in nanoseconds
	// getting is called before each Get, and stored after each Put.
	getting, stored atomic.Pointer[func(name string)]
}

var errDown = errors.New("the bucket at secret.example is down")

func newBucket(t *testing.T) *bucket {
	dir := t.TempDir()
	return &bucket{Provider: silo.FilesIn(dir), dir: dir}
}

func (b *bucket) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	if b.down.Load() {
		return errDown
	}

	err := b.Provider.Put(ctx, name, content, size)
	if f := b.stored.Load(); f != nil {
		(*f)(name)
	}

	return err
}

func (b *bucket) Get(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	if f := b.getting.Load(); f != nil {
		(*f)(name)
	}

	if b.down.Load() {
		return nil, errDown
	}

	content, err := b.Provider.Get(ctx, name, offset)
	if err != nil || !b.hangsUp.Load() {
		return content, err
	}

	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(io.LimitReader(content, 4), iotest.ErrReader(errDown)), content}, nil
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	time.Sleep(time.Duration(b.delay.Load()))
	if b.down.Load() {
		return errDown
	}
	return b.Provider.Delete(ctx, name)
}

func (b *bucket) KeepsDeleted(context.Context) (bool, error) { return b.versions.Load(), nil }

// site is a cluster under simulated time, with its data on disk.
type site struct {
	*testing.T
	configs  []silo.Config
	silos    []*silo.Silo
	operator *cluster.Operator
}

// prepare returns a site whose silos are not started yet.
func prepare(t *testing.T, silos int, config silo.Config) *site {
	s := &site{T: t, silos: make([]*silo.Silo, silos)}
	addrs := []string{"a:7000", "b:7000", "c:7000"}[:silos]
	config.Grains = Grains()
	config.Network = silo.NewNetwork()
	config.Join = strings.Join(addrs, ",")
	config.Logger = slog.New(slog.DiscardHandler)

	for _, addr := range addrs {
		config.Advertise = addr
		config.DataDir = filepath.Join(t.TempDir(), "data")
		s.configs = append(s.configs, config)
	}

	var err error
	s.operator, err = cluster.Operate(t.Context(), cluster.Config{
		Silos:   config.Join,
		Listen:  "operator:1",
		Network: config.Network.Messages,
		Logger:  config.Logger,
	}, "")
	require.NoError(t, err)

	t.Cleanup(func() {
		for i := range s.silos {
			s.kill(i)
		}
		require.NoError(t, s.operator.Close())
	})

	return s
}

func start(t *testing.T, silos int, config silo.Config) *site {
	s := prepare(t, silos, config)
	require.NoError(t, s.start())
	return s
}

// start starts the silos that are down.
func (s *site) start() error {
	var starting errgroup.Group
	for i := range s.silos {
		if s.silos[i] == nil {
			starting.Go(func() (err error) {
				s.silos[i], err = silo.Start(s.Context(), s.configs[i])
				return err
			})
		}
	}

	err := starting.Wait()
	time.Sleep(3 * time.Second) // the silos note the cluster's format
	return err
}

func (s *site) kill(i int) {
	dead, cancel := context.WithCancel(context.Background())
	cancel()
	s.configs[i].Network.Kill(s.configs[i].Advertise)

	if s.silos[i] != nil {
		_ = s.silos[i].Stop(dead)
	}

	s.silos[i] = nil
}

// pass lets time pass without the heartbeats of idle silos.
func (s *site) pass(d time.Duration) { s.configs[0].Network.Advance(d) }

// warnings returns the health warnings as siloctl status shows them.
func (s *site) warnings() (all string) {
	r, err := s.operator.Inspect(s.Context(), cluster.Inspection{})
	require.NoError(s, err)

	for _, t := range r.Troubles {
		all += t.What + ": " + t.Cause + "\n"
	}

	return all
}

func (s *site) data() *cluster.Data {
	d, err := s.operator.Data(s.Context())
	require.NoError(s, err)
	return d
}

// holding returns the files below a directory that contain a text.
func holding(t *testing.T, dir, text string) (paths []string) {
	synctest.Wait()
	require.NoError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}

		content, err := os.ReadFile(path)
		if bytes.Contains(content, []byte(text)) {
			paths = append(paths, path)
		}

		return err
	}))

	return paths
}

func put(t *testing.T, c grains.Caller, key, content string) files.Info {
	t.Helper()
	info, err := Photos.At(c, key).Put(t.Context(), strings.NewReader(content), files.Options{Owner: "ada"})
	require.NoError(t, err)
	return info
}

func read(t *testing.T, f files.File) (string, error) {
	r, err := f.Open(t.Context())
	if err != nil {
		return "", err
	}
	defer r.Close()

	content, err := io.ReadAll(r)
	return string(content), err
}

func requirePhoto(t *testing.T, c grains.Caller, key, want string) {
	t.Helper()
	got, err := read(t, Photos.At(c, key))
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func used(t *testing.T, c grains.Caller, owner string) int64 {
	n, err := Photos.Used(t.Context(), c, owner)
	require.NoError(t, err)
	return n
}

func noise(size int) []byte {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	return content
}

// begin starts an upload, and returns when its first bytes are written. End sends the rest, and returns the upload's error.
func begin(t *testing.T, f files.File, first string, o files.Options) (end func(rest string) error) {
	from, to := io.Pipe()
	result := make(chan error, 1)
	go func() {
		_, err := f.Put(t.Context(), from, o)
		from.Close()
		result <- err
	}()

	_, _ = io.WriteString(to, first)
	wait := sync.OnceValue(func() error {
		to.Close()
		return <-result
	})
	t.Cleanup(func() { _ = wait() })

	return func(rest string) error {
		_, _ = io.WriteString(to, rest)
		return wait()
	}
}

// simulated runs a test under simulated time.
func simulated(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	synctest.Test(t, test)
}
