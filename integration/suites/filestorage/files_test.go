package filestorage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAllSilosOfATestShareFiles(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := graintest.Start(t, 3, Grains())
		ctx := t.Context()
		scan := noise(9 << 20)
		page := Page{"a,b", 7}
		stored, err := Scans.At(c.Silo(0), page).Put(ctx, bytes.NewReader(scan), files.Options{Type: "Image/PNG", Owner: "ada"})
		require.NoError(t, err)
		require.Equal(t, files.Info{Size: 9 << 20, Type: "image/png", Owner: "ada", Time: stored.Time, Tag: stored.Tag}, stored)

		c.Kill(0)
		c.Settle()
		r, err := Scans.At(c.Silo(1), page).Open(ctx)
		require.NoError(t, err)
		defer r.Close()
		require.Equal(t, stored.Tag, r.Tag)
		whole, err := io.ReadAll(r)
		require.NoError(t, err)
		require.True(t, bytes.Equal(scan, whole))

		put(t, c.Silo(1), "first", "a portrait")
		require.NoError(t, GetDarkroom(c, "first").Copy(ctx, "second"))
		copied, err := Photos.At(c.Silo(2), "second").Open(ctx)
		require.NoError(t, err)
		require.NoError(t, iotest.TestReader(copied, []byte("a portrait")))
		require.NoError(t, copied.Close())
		put(t, c.Silo(1), "empty", "")
		requirePhoto(t, c.Silo(2), "empty", "")

		require.NoError(t, Photos.At(c.Silo(2), "first").Delete(ctx))
		require.NoError(t, Photos.At(c.Silo(2), "first").Delete(ctx))
		_, err = Photos.At(c.Silo(1), "first").Stat(ctx)
		require.ErrorIs(t, err, files.ErrNotFound)

		require.ErrorContains(t, GetDarkroom(c, "first").InBlock(ctx), "cannot be used in a transaction")
		_, err = Photos.At(c, "second").Stat(ctx)
		require.ErrorContains(t, err, "Silo(0)")
		_, err = files.Of("other", files.Limits{}).At(c.Silo(1), "k").Stat(ctx)
		require.ErrorIs(t, err, grains.ErrNoSuchKind)
	})
}

func TestARefusedOrBrokenUploadLeavesNothing(t *testing.T) {
	simulated(t, func(t *testing.T) {
		s := start(t, 1, silo.Config{})
		c := s.silos[0]
		dir := s.configs[0].DataDir
		errBroken := errors.New("broken")
		first := put(t, c, "k", "kept")

		text := func(bytes int) io.Reader { return strings.NewReader(strings.Repeat("leftover", bytes/8+1)[:bytes]) }
		for name, try := range map[string]struct {
			key     string
			content io.Reader
			files.Options
			want error // nil: a *wire.Invalid
		}{
			"broken":            {"k", io.MultiReader(text(5000), iotest.ErrReader(errBroken)), files.Options{}, errBroken},
			"cut off":           {"k", io.MultiReader(text(5000), iotest.ErrReader(io.ErrUnexpectedEOF)), files.Options{}, io.ErrUnexpectedEOF},
			"too large":         {"k", text(1<<20 + 1), files.Options{}, files.ErrTooLarge},
			"said to be so":     {"k", iotest.ErrReader(errBroken), files.Options{Size: 1<<20 + 1}, files.ErrTooLarge},
			"shorter than said": {"k", text(99), files.Options{Size: 100}, nil},
			"longer than said":  {"k", text(101), files.Options{Size: 100}, nil},
			"not absent":        {"k", text(100), files.Options{If: files.Absent}, files.ErrChanged},
			"another tag":       {"k", text(100), files.Options{If: "other"}, files.ErrChanged},
			"a wrong type":      {"k", text(100), files.Options{Type: "image/png\r\nSet-Cookie: a=b"}, nil},
			"an empty key":      {"", text(100), files.Options{}, nil},
			"a long key":        {strings.Repeat("k", 1025), text(100), files.Options{}, nil},
		} {
			try.Owner = "ada"
			if _, err := Photos.At(c, try.key).Put(t.Context(), try.content, try.Options); try.want == nil {
				assert.ErrorAs(t, err, new(*wire.Invalid), name)
			} else {
				assert.ErrorIs(t, err, try.want, name)
			}

			assert.Empty(t, holding(t, dir, "leftover"), name)
			assert.EqualValues(t, 4096, used(t, c, "ada"), name)
			requirePhoto(t, c, "k", "kept")
		}

		end := begin(t, Photos.At(c, "k"), "leftover", files.Options{If: first.Tag})
		put(t, c, "k", "quicker")
		require.ErrorIs(t, end(""), files.ErrChanged)
		require.Empty(t, holding(t, dir, "leftover"))

		_, err := Photos.At(c, strings.Repeat("../", 341)+"k").Put(t.Context(), text(1<<20), files.Options{})
		require.NoError(t, err, "at both limits")
		paths := holding(t, dir, "leftover")
		require.Len(t, paths, 1, "the ledger has no bytes")
		require.Regexp(t, `^/files/[^/]+/[0-9a-f]{32}$`, strings.TrimPrefix(paths[0], dir))
	})
}

func TestConcurrentUploadsDoNotPassTheQuota(t *testing.T) {
	for _, ledgers := range []int{0, 2} {
		t.Run(fmt.Sprint(ledgers, " ledgers"), func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: Grains(), Ledgers: ledgers})
				ctx := t.Context()
				content := noise(1 << 20)
				upload := func(at int, key string, o files.Options) error {
					_, err := Photos.At(c.Silo(at%3), key).Put(ctx, bytes.NewReader(content), o)
					return err
				}

				var all sync.WaitGroup
				var stored atomic.Int64
				var one atomic.Value
				for i := range 20 {
					all.Go(func() {
						if err := upload(i, fmt.Sprint(i), files.Options{Owner: "ada", Size: int64(i % 2 << 20)}); err != nil {
							assert.ErrorIs(t, err, files.ErrQuota)
							return
						}

						stored.Add(1)
						one.Store(fmt.Sprint(i))
					})
				}

				all.Wait()
				require.EqualValues(t, 3, stored.Load())
				require.EqualValues(t, 3<<20, used(t, c.Silo(0), "ada"))

				key := one.Load().(string)
				require.NoError(t, upload(0, key, files.Options{Owner: "ada"}), "what is replaced does not count")
				require.NoError(t, upload(0, "of bob", files.Options{Owner: "bob"}))
				require.ErrorIs(t, upload(0, "of bob", files.Options{Owner: "ada"}), files.ErrQuota, "bob's file makes no room for ada")
				require.NoError(t, upload(0, key, files.Options{}), "the silo's own files have no quota")
				put(t, c.Silo(1), "small", "")
				require.EqualValues(t, 2<<20+4096, used(t, c.Silo(0), "ada"))
				require.ErrorIs(t, upload(0, "of unknown size", files.Options{Owner: "ada"}), files.ErrQuota)
				require.NoError(t, Photos.At(c.Silo(2), "small").Delete(ctx))
				require.NoError(t, upload(0, "of unknown size", files.Options{Owner: "ada"}))
			})
		})
	}
}

func TestBytesCountUntilTheyAreRemoved(t *testing.T) {
	simulated(t, func(t *testing.T) {
		b := newBucket(t)
		ctx := t.Context()
		mebibyte := string(noise(1 << 20))
		s := start(t, 1, silo.Config{Files: b})
		c := s.silos[0]
		upload := func(key string) error {
			_, err := Photos.At(c, key).Put(ctx, strings.NewReader(mebibyte), files.Options{Owner: "ada"})
			return err
		}
		require.NoError(t, errors.Join(upload("1"), upload("2"), upload("3")))
		b.delay.Store(int64(time.Second))
		require.NoError(t, errors.Join(Photos.At(c, "1").Delete(ctx), upload("4"), upload("4"), upload("4")), "the room is there at once")
		b.delay.Store(0)

		r, err := Photos.At(c, "2").Open(ctx)
		require.NoError(t, err)
		require.NoError(t, Photos.At(c, "2").Delete(ctx))
		require.ErrorIs(t, upload("5"), files.ErrQuota)
		require.NoError(t, r.Close())
		time.Sleep(swept)
		require.EqualValues(t, 2<<20, used(t, c, "ada"))

		end := begin(t, Photos.At(c, "5"), "leftover", files.Options{Owner: "ada"})
		b.down.Store(true)
		require.ErrorIs(t, end(mebibyte), files.ErrTooLarge)
		require.EqualValues(t, 3<<20, used(t, c, "ada"), "the bytes of the refused upload are still there")
		b.down.Store(false)
		time.Sleep(swept)
		require.NoError(t, upload("5"))
	})
}

func TestBytesGoWhenNobodyUsesThem(t *testing.T) {
	for _, ledgers := range []int{0, 2} {
		t.Run(fmt.Sprint(ledgers, " ledgers"), func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				b := newBucket(t)
				c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: Grains(), Ledgers: ledgers, Files: b})
				put(t, c.Silo(0), "k", "first bytes")
				put(t, c.Silo(0), "k", "second bytes")
				time.Sleep(time.Second)
				require.Empty(t, holding(t, b.dir, "first bytes"))

				r, err := Photos.At(c.Silo(1), "k").Open(t.Context())
				require.NoError(t, err)
				require.NoError(t, Photos.At(c.Silo(2), "k").Delete(t.Context()))
				endSlow := begin(t, Photos.At(c.Silo(1), "slow"), "slow bytes", files.Options{Owner: "ada"})
				endLost := begin(t, Photos.At(c.Silo(2), "lost"), "lost bytes", files.Options{Owner: "ada"})
				c.Advance(2 * time.Hour)
				content, err := io.ReadAll(r)
				require.NoError(t, err)
				require.Equal(t, "second bytes", string(content))
				require.NoError(t, errors.Join(r.Close(), endSlow(" at last")))
				requirePhoto(t, c.Silo(0), "slow", "slow bytes at last")

				require.Len(t, holding(t, b.dir, "lost bytes"), 1)
				c.Kill(2)
				c.Settle()
				c.Advance(2 * swept)
				require.Empty(t, holding(t, b.dir, "second bytes"))
				require.Empty(t, holding(t, b.dir, "lost bytes"))
				require.EqualValues(t, 4096, used(t, c.Silo(0), "ada"))
				require.ErrorIs(t, endLost(""), grains.ErrNotExecuted)
			})
		})
	}
}

// A provider may finish a request whose sender has given up.
func TestBytesThatComeLateGoToo(t *testing.T) {
	simulated(t, func(t *testing.T) {
		b := newBucket(t)
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: Grains(), Files: b})
		put(t, c.Silo(0), "first", "with the marker")
		var name string
		written, finish := make(chan struct{}), make(chan struct{})
		b.stored.Store(new(func(stored string) {
			name = stored
			close(written)
			<-finish
		}))

		result := make(chan error)
		cutOff := c.Silo(2)
		go func() {
			_, err := Photos.At(cutOff, "k").Put(t.Context(), strings.NewReader("late bytes"), files.Options{})
			result <- err
		}()

		<-written
		c.Partition(2)
		time.Sleep(swept)
		require.Empty(t, holding(t, b.dir, "late bytes"))

		c.Heal()
		c.Settle()
		close(finish)
		require.Error(t, <-result)

		_, err := Photos.At(c.Silo(0), "k").Stat(t.Context())
		require.ErrorIs(t, err, files.ErrNotFound)

		require.NoError(t, b.Provider.Put(t.Context(), name, strings.NewReader("late bytes"), -1))
		c.Advance(2 * swept)
		require.Empty(t, holding(t, b.dir, "late bytes"))
	})
}

func TestAFailingStorageIsATrouble(t *testing.T) {
	simulated(t, func(t *testing.T) {
		b := newBucket(t)
		s := start(t, 1, silo.Config{Files: b})
		put(t, s.silos[0], "k", "a portrait")
		put(t, s.silos[0], "deleted", "deleted bytes")
		r, err := s.operator.Inspect(t.Context(), cluster.Inspection{})
		require.NoError(t, err)
		require.Empty(t, r.Warnings)

		b.down.Store(true)
		s.kill(0)
		require.NoError(t, s.start(), "the rest of the application goes on")
		c := s.silos[0]
		_, err = Photos.At(c, "k").Put(t.Context(), strings.NewReader("another"), files.Options{})
		require.ErrorIs(t, err, files.ErrStorage)
		_, err = read(t, Photos.At(c, "k"))
		require.ErrorIs(t, err, files.ErrStorage)
		require.NoError(t, Photos.At(c, "deleted").Delete(t.Context()))
		time.Sleep(2 * swept)
		for _, what := range []string{"does not answer", "uploads or downloads have failed", "cannot be removed", errDown.Error()} {
			require.Contains(t, s.warnings(), what)
		}
		b.down.Store(false)
		s.pass(10 * time.Minute)
		require.Empty(t, s.warnings())
		require.Empty(t, holding(t, b.dir, "deleted bytes"))

		b.hangsUp.Store(true)
		requirePhoto(t, c, "k", "a portrait")
		b.hangsUp.Store(false)

		path := holding(t, b.dir, "a portrait")[0]
		for _, damage := range []func() error{
			func() error { return os.WriteFile(path, []byte("a portraiT"), 0o600) },
			func() error { return os.WriteFile(path, []byte("a port"), 0o600) },
			func() error { return os.Remove(path) },
		} {
			require.NoError(t, damage())
			content, err := read(t, Photos.At(c, "k"))
			require.ErrorIs(t, err, files.ErrDamaged)
			require.Less(t, len(content), len("a portrait"))
		}
		time.Sleep(15 * time.Second)
		require.Contains(t, s.warnings(), `missing or damaged: file "k" of photos`)
	})
}

func TestAMountThatHasGoneTakesAndErasesNothing(t *testing.T) {
	simulated(t, func(t *testing.T) {
		b := newBucket(t)
		away := filepath.Join(t.TempDir(), "away")
		ctx := t.Context()
		s := start(t, 1, silo.Config{Files: b})
		c := s.silos[0]
		upload := func() error {
			_, err := Photos.At(c, "new").Put(ctx, strings.NewReader("new bytes"), files.Options{})
			return err
		}

		erase := func() error {
			_, err := s.data().Erase(ctx, []cluster.EraseKey{{Kind: "photos", Key: "k"}}, cluster.EraseOptions{})
			return err
		}

		for name, use := range map[string]func() error{"upload": upload, "erasure": erase} {
			put(t, c, "k", "a portrait")
			require.NoError(t, errors.Join(os.Rename(b.dir, away), os.Mkdir(b.dir, 0o700)))
			require.ErrorContains(t, use(), "files are elsewhere", name)
			require.NoError(t, errors.Join(os.Remove(b.dir), os.Rename(away, b.dir)), "the mount point is still empty")
		}

		require.NoError(t, errors.Join(upload(), erase()))
		require.Empty(t, holding(t, b.dir, "a portrait"))

		require.NoError(t, os.Remove(holding(t, b.dir, "by this marker")[0]))
		time.Sleep(swept)
		require.ErrorContains(t, upload(), "files are elsewhere", "a folder without the marker")
	})
}

func TestAStoredFileSurvivesAPowerCut(t *testing.T) {
	simulated(t, func(t *testing.T) {
		s := prepare(t, 1, silo.Config{Disk: silo.NewDisk()})
		require.NoError(t, s.start())
		put(t, s.silos[0], "k", "a portrait")
		synctest.Wait()
		s.configs[0].Disk = s.configs[0].Disk.CutPower(0, 1)
		s.kill(0)
		require.NoError(t, s.start())

		requirePhoto(t, s.silos[0], "k", "a portrait")
	})
}

func TestAStartVisitsNoStoredFile(t *testing.T) {
	simulated(t, func(t *testing.T) {
		s := start(t, 1, silo.Config{})
		put(t, s.silos[0], "k", "a portrait")
		s.kill(0)
		folder := filepath.Join(s.configs[0].DataDir, "files")
		file := holding(t, folder, "a portrait")[0]
		require.NoError(t, errors.Join(os.Chmod(folder, 0o755), os.Chmod(file, 0o644), s.start()))

		for path, want := range map[string]os.FileMode{folder: 0o700, file: 0o644} {
			info, err := os.Stat(path)
			require.NoError(t, err)
			require.Equal(t, want, info.Mode().Perm(), path)
		}
	})
}

func TestSilosThatWouldNotFindTheFilesAreRefused(t *testing.T) {
	simulated(t, func(t *testing.T) {
		refused := func(err error, why string) {
			t.Helper()
			wrong, is := errors.AsType[*silo.ConfigError](err)
			require.True(t, is, "%v", err)
			require.Contains(t, wrong.Reason, why)
		}
		refused(prepare(t, 2, silo.Config{}).start(), "Join names others")

		s := start(t, 1, silo.Config{})
		b := newBucket(t)
		second := s.configs[0]
		second.Advertise = "b:7000"
		second.DataDir = t.TempDir()
		second.Files = b
		_, err := silo.Start(t.Context(), second)
		refused(err, "keeps its files to itself")

		s.kill(0)
		s.configs[0].Files = b
		require.NoError(t, s.start(), "no file was stored yet")
		put(t, s.silos[0], "k", "a portrait")
		s.kill(0)
		s.configs[0].Files = nil
		refused(s.start(), "files are elsewhere")

		s.configs[0].Files = b
		require.NoError(t, s.start())
		second.Files = newBucket(t)
		s.configs, s.silos = append(s.configs, second), append(s.silos, nil)
		refused(s.start(), "files are elsewhere")
		s.configs[1].Files = b
		require.NoError(t, s.start())
		requirePhoto(t, s.silos[1], "k", "a portrait")

		s.kill(0)
		s.configs[0].Files = nil
		s.configs[0].Join = ""
		refused(s.start(), "the cluster has 2 silos")

		_, err = silo.Start(t.Context(), silo.Config{Grains: []grains.Kind{files.Of("huge", files.Limits{Size: 65 << 30}).Kind()}})
		refused(err, "Limits.Size")
	})
}
