package filestorage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/files"
)

// fault is what a relay does to one request.
type fault struct {
	// fail blocks or returns an error. The request is not touched if it is nil.
	fail func(context.Context) error
	// at is after how many bytes. A negative one is before the request arrives. Beyond the end, an upload loses its answer.
	at int64
}

var errUnavailable = errors.New("503 Service Unavailable")

func drop(context.Context) error        { return io.ErrUnexpectedEOF }
func unavailable(context.Context) error { return errUnavailable }
func stall(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// relay stands between the silos and a provider, and injects faults.
type relay struct {
	files.Provider
	mu   sync.Mutex
	plan func(method, name string) fault
}

func (r *relay) set(plan func(method, name string) fault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.plan = plan
}

func (r *relay) next(method, name string) fault {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.plan == nil {
		return fault{}
	}

	return r.plan(method, name)
}

type failingReader func() error

func (f failingReader) Read([]byte) (int, error) { return 0, f() }

func (f fault) cut(ctx context.Context, content io.Reader) io.Reader {
	return io.MultiReader(io.LimitReader(content, f.at), failingReader(func() error { return f.fail(ctx) }))
}

func (r *relay) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	switch f := r.next("PUT", name); {
	case f.fail == nil:
		return r.Provider.Put(ctx, name, content, size)
	case f.at < 0:
		return f.fail(ctx)
	case size >= 0 && f.at >= size:
		return errors.Join(r.Provider.Put(ctx, name, content, size), f.fail(ctx))
	default:
		return r.Provider.Put(ctx, name, f.cut(ctx, content), size)
	}
}

func (r *relay) Get(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	f := r.next("GET", name)
	if f.fail != nil && f.at < 0 {
		return nil, f.fail(ctx)
	}

	content, err := r.Provider.Get(ctx, name, offset)
	if err != nil || f.fail == nil {
		return content, err
	}

	return struct {
		io.Reader
		io.Closer
	}{f.cut(ctx, content), content}, nil
}

func (r *relay) Delete(ctx context.Context, name string) error {
	if f := r.next("DELETE", name); f.fail != nil {
		return f.fail(ctx)
	}
	return r.Provider.Delete(ctx, name)
}

func behindRelay(t *testing.T) (*site, *relay) {
	r := &relay{Provider: newBucket(t)}
	return start(t, 1, silo.Config{Files: r}), r
}

// The times that docs/files.md states for small files. An upload that fails takes up to ten more seconds to remove its bytes.
const uploadTime, downloadTime, backupTime = 80 * time.Second, 61 * time.Second, 2*time.Minute + 10*time.Second

// longestPause measures the longest time between two signs of progress.
type longestPause struct {
	last    time.Time
	longest time.Duration
}

func (p *longestPause) Write(b []byte) (int, error) {
	p.longest = max(p.longest, time.Since(p.last))
	p.last = time.Now()
	return len(b), nil
}

func (p *longestPause) end() time.Duration { return max(p.longest, time.Since(p.last)) }

// RAPID_SEED chooses other faults.
func TestTransfersAndBackupsBehindAFaultyRelay(t *testing.T) {
	seed, _ := strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 64)
	t.Log("seed", seed)

	simulated(t, func(t *testing.T) {
		const keys, largest = 10, 300 << 10
		s, r := behindRelay(t)
		all := noise(2 * largest)
		random := rand.New(rand.NewPCG(seed, 0))
		stored := map[string][]byte{}
		marker := ""
		r.set(func(_, name string) fault {
			marker = cmp.Or(marker, name)
			return fault{}
		})

		for key := range keys {
			put(t, s.silos[0], fmt.Sprint(key), "first")
			stored[fmt.Sprint(key)] = []byte("first")
		}

		faults := rand.New(rand.NewPCG(seed, 1))
		injected := 0
		r.set(func(method, name string) (f fault) {
			if name == marker || method == "DELETE" { // Their timing would change the sequence of the seed.
				return f
			}

			at := faults.Int64N(largest+largest/8) - largest/8
			switch n := faults.IntN(20); {
			case n < 4:
				f = fault{drop, at}
			case n < 8:
				f = fault{unavailable, -1}
			case n < 9:
				f = fault{stall, at}
			default:
				return f
			}

			injected++
			return f
		})

		failures := map[string]int{}
		dir := ""
		for i := range 200 {
			key := fmt.Sprint(random.IntN(keys))
			pause := &longestPause{last: time.Now()}
			file := Photos.At(s.silos[0], key)
			kind := "upload"
			limit := uploadTime
			var err error
			if i%2 == 0 {
				content := all[random.IntN(largest):][:random.IntN(largest)]
				_, err = file.Put(t.Context(), io.TeeReader(bytes.NewReader(content), pause), files.Options{Size: int64(len(content))})
				if err == nil {
					stored[key] = content
				}
			} else {
				kind = "download"
				limit = downloadTime
				from, unopened := file.Open(t.Context())
				require.NoError(t, unopened)
				var got []byte
				got, err = io.ReadAll(io.TeeReader(from, pause))
				require.NoError(t, from.Close())
				require.True(t, bytes.HasPrefix(stored[key], got) && (err != nil || len(got) == len(stored[key])), "download %d has other bytes", i)
			}

			require.LessOrEqual(t, pause.end(), limit, "%s %d", kind, i)
			if err != nil {
				require.ErrorIs(t, err, files.ErrStorage)
				failures[kind]++
			}

			if i%20 == 19 {
				dir = t.TempDir()
				pause = &longestPause{last: time.Now()}
				require.EqualValues(t, keys, s.backUp(dir, cluster.BackupOptions{}).Count)
				require.LessOrEqual(t, pause.end(), backupTime)

				_, err = cluster.VerifyBackup(dir)
				require.NoError(t, err)
			}
		}

		r.set(nil)
		t.Log(injected, "faults; failures:", failures)
		require.Greater(t, injected, 100)
		require.Less(t, failures["download"], 10, "downloads resume")

		restored := restore(t, dir, silo.Config{}).silos[0]
		for key, want := range stored {
			got, err := read(t, Photos.At(restored, key))
			require.NoError(t, err)
			require.True(t, got == string(want), "the restored file %s has other bytes", key)
		}
	})
}

func TestASilentStorageEndsTransfersAndShowsInTheStatus(t *testing.T) {
	for name, c := range map[string]struct {
		method  string
		at      int64
		warning string
	}{
		"no answers":            {"GET", -1, "does not answer"},
		"only headers":          {"GET", 0, "does not answer"},
		"uploads are not read":  {"PUT", -1, "transfers stall"},
		"uploads get no answer": {"PUT", 100, "transfers stall"},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				s, r := behindRelay(t)
				put(t, s.silos[0], "k", "a portrait")

				r.set(func(method, _ string) fault {
					if method != c.method {
						return fault{}
					}
					return fault{stall, c.at}
				})

				began := time.Now()
				file := Photos.At(s.silos[0], "k")
				var err error
				if c.method == "GET" {
					_, err = read(t, file)
				} else {
					_, err = file.Put(t.Context(), strings.NewReader("other"), files.Options{Size: 5})
				}

				require.ErrorIs(t, err, files.ErrStorage)
				require.NotErrorIs(t, err, context.Canceled)
				require.Equal(t, time.Minute, time.Since(began).Round(time.Second))
				require.Contains(t, s.warnings(), c.warning)

				r.set(nil)
				s.pass(2 * swept)
				require.Empty(t, s.warnings())

				requirePhoto(t, s.silos[0], "k", "a portrait")
			})
		})
	}
}

func TestADownloadThatStallsMidwayEndsAfterAMinute(t *testing.T) {
	simulated(t, func(t *testing.T) {
		s, r := behindRelay(t)
		info := put(t, s.silos[0], "k", "a portrait")
		at := int64(4)
		r.set(func(_, name string) (f fault) {
			if strings.HasSuffix(name, info.Tag) {
				f = fault{stall, at}
				at = 0
			}
			return f
		})

		began := time.Now()
		_, err := read(t, Photos.At(s.silos[0], "k"))
		require.ErrorIs(t, err, files.ErrStorage)
		require.Equal(t, time.Minute, time.Since(began).Round(time.Second))
	})
}

func TestABackupWaitsOutAnOutageAndLeavesOutAnUnreadableFile(t *testing.T) {
	simulated(t, func(t *testing.T) {
		s, r := behindRelay(t)
		put(t, s.silos[0], "kept", "kept bytes")
		bad := put(t, s.silos[0], "bad", "bad bytes")
		failWhile := func(err error, fails func(name string) bool) {
			r.set(func(_, name string) fault {
				if !fails(name) {
					return fault{}
				}
				return fault{func(context.Context) error { return err }, -1}
			})
		}
		end := time.Now().Add(90 * time.Second)
		failWhile(errUnavailable, func(string) bool { return time.Now().Before(end) })
		require.EqualValues(t, 2, s.backUp(t.TempDir(), cluster.BackupOptions{}).Count)

		failWhile(errUnavailable, func(name string) bool { return strings.HasSuffix(name, bad.Tag) })
		b, err := s.operator.Backup(t.Context(), t.TempDir(), cluster.BackupOptions{})
		require.ErrorIs(t, err, cluster.ErrLostFile)
		require.Equal(t, []string{bad.Tag}, b.Stored.Lost)

		// An outage loses no file, even if its error looks like the end of one.
		failWhile(fmt.Errorf("no response: %w", io.EOF), func(string) bool { return true })
		began := time.Now()
		b, err = s.operator.Backup(t.Context(), t.TempDir(), cluster.BackupOptions{Partial: true})
		require.ErrorIs(t, err, files.ErrStorage)
		require.Nil(t, b)
		require.Less(t, time.Since(began), backupTime)
	})
}

func TestARestoreRepeatsAnUploadThatFails(t *testing.T) {
	simulated(t, func(t *testing.T) {
		s := start(t, 1, silo.Config{})
		dir := t.TempDir()
		put(t, s.silos[0], "k", "a portrait")
		s.backUp(dir, cluster.BackupOptions{})

		faults := []fault{{drop, 4}, {stall, 4}, {unavailable, -1}, {drop, 100}}
		r := &relay{Provider: newBucket(t), plan: func(string, string) (f fault) {
			if len(faults) > 0 {
				f = faults[0]
				faults = faults[1:]
			}
			return f
		}}

		requirePhoto(t, restore(t, dir, silo.Config{Files: r}).silos[0], "k", "a portrait")
	})
}
