package app

import (
	"context"
	"io"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/app/internal/backups"
	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The tests of package backups are here, because each package that links a cluster slows the gate. Simulated time begins at
// midnight of 2000-01-01.

// mock is a cluster of one silo that writes small backups, and the disk that they go to.
type mock struct {
	*testing.T
	dir  string
	stop func()
	// connectAsAdmin connects to the cluster, which by default is the mock itself.
	connectAsAdmin func(context.Context) (backups.Operator, error)

	mu       sync.Mutex
	id       string
	free     uint64
	others   []cluster.SiloReport
	during   func(ctx context.Context, dir string, o cluster.BackupOptions) error // when a backup is written
	schedule *backups.Schedule
}

func onMock(t *testing.T, test func(*mock)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := &mock{T: t, dir: filepath.Join(t.TempDir(), "backups"), id: "first", free: 50e9, stop: func() {}}
		m.connectAsAdmin = func(context.Context) (backups.Operator, error) { return m, nil }
		defer func() { m.stop() }()
		test(m)
	})
}

func (m *mock) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *mock) Close() error { return nil }

func (m *mock) Inspect(context.Context, cluster.Inspection) (*cluster.Report, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &cluster.Report{Cluster: m.id, Silos: m.others}, nil
}

func (m *mock) Backup(ctx context.Context, dir string, o cluster.BackupOptions) (*cluster.Backup, error) {
	m.write(dir, time.Now(), nil)
	m.mu.Lock()
	during := m.during
	m.mu.Unlock()

	if during != nil {
		return nil, during(ctx, dir, o)
	}

	return backup.Read(dir)
}

func (m *mock) write(dir string, taken time.Time, base *backup.Chain) {
	w, err := backup.CreateOn(dir, base)
	assert.NoError(m, err)

	for _, name := range []string{backup.Ledger, backup.Variables} {
		assert.NoError(m, w.Write(name, func(io.Writer) error { return nil }))
	}

	assert.NoError(m, w.Finish(backup.Manifest{Cluster: m.id, Taken: taken.UTC().Truncate(time.Second)}))
}

func (m *mock) directory() backups.Directory {
	return backups.Directory{Path: m.dir, Space: func(string) (free, total uint64, _ error) {
		m.change(func() { free = m.free })
		return free, 100e9, nil
	}}
}

// start starts the server again, with a backup each hour, of which it keeps two.
func (m *mock) start() {
	m.stop()
	m.schedule = &backups.Schedule{
		Directory: m.directory(), Every: time.Hour, Keep: 2, Log: slog.New(slog.DiscardHandler),
		Operate: m.connectAsAdmin,
	}

	ctx, cancel := context.WithCancel(m.Context())
	var running sync.WaitGroup
	running.Go(func() { m.schedule.Run(ctx, "silo:1") })
	m.stop = func() {
		cancel()
		running.Wait()
	}

	synctest.Wait()
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// namesIn lists a directory without its lock. The scheduled backups of the first day appear as their hour and minute.
func namesIn(t *testing.T, dir string) string {
	entries, err := os.ReadDir(dir)
	if !os.IsNotExist(err) {
		require.NoError(t, err)
	}

	var names []string
	for _, e := range entries {
		if clock, is := strings.CutPrefix(e.Name(), "scheduled-20000101T"); is {
			names = append(names, clock[:4])
		} else if e.Name() != ".lock" {
			names = append(names, e.Name())
		}
	}

	return strings.Join(names, " ")
}

func (m *mock) findings() (f wire.Findings) {
	m.schedule.Examine(&f)
	return f
}

func (m *mock) has(names string, warnings ...string) {
	m.Helper()
	require.Equal(m, names, namesIn(m.T, m.dir))
	var found []string
	for _, t := range m.findings().Troubles {
		found = append(found, t.What)
	}

	require.Equal(m, warnings, found)
}

const failed, full, overdue = "the last backup has failed", "the disk has no space for a backup", "a backup is overdue"

func TestScheduleSurvivesRestarts(t *testing.T) {
	onMock(t, func(m *mock) {
		m.start()
		m.has("0000")
		pass(40 * time.Minute)
		m.start()
		m.has("0000")
		pass(20 * time.Minute)
		m.has("0000 0100")
		pass(time.Hour)
		m.has("0100 0200")

		m.stop()
		pass(5*time.Hour + 10*time.Minute)
		m.start()
		m.has("0200 0710")
		require.NoError(m, filepath.Walk(m.dir, func(path string, info os.FileInfo, err error) error {
			require.Zero(m, info.Mode().Perm()&0o077, "others may use %s", path)
			return err
		}))
	})
}

func TestFailedBackupLeavesNothingAndDeletesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		warning string
		during  func(m *mock, ctx context.Context, dir string, o cluster.BackupOptions) error
	}{
		"a silo is down": {failed, func(*mock, context.Context, string, cluster.BackupOptions) error { return cluster.ErrIncomplete }},
		"the disk returns other bytes": {failed, func(_ *mock, _ context.Context, dir string, _ cluster.BackupOptions) error {
			return os.WriteFile(filepath.Join(dir, backup.Ledger), []byte("other"), 0o600)
		}},
		"a write finds the disk full": {full, func(*mock, context.Context, string, cluster.BackupOptions) error {
			return &os.PathError{Op: "write", Err: syscall.ENOSPC}
		}},
		"it would fill the disk": {full, func(m *mock, ctx context.Context, _ string, o cluster.BackupOptions) error {
			m.change(func() { m.free = 1e9 })
			o.Progress(49e9)
			m.change(func() { m.free = 50e9 })
			return ctx.Err()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			onMock(t, func(m *mock) {
				m.start()
				pass(time.Hour)
				m.change(func() {
					m.during = func(ctx context.Context, dir string, o cluster.BackupOptions) error { return c.during(m, ctx, dir, o) }
				})
				pass(time.Hour)
				m.has("0000 0100", c.warning)
				pass(31 * time.Minute)
				m.has("0000 0100", c.warning, overdue)
				require.Equal(t, (91 * time.Minute).Seconds(), m.findings().Figures[0].Value)

				m.change(func() { m.during = nil })
				pass(10 * time.Minute)
				m.has("0100 0237")
			})
		})
	}
}

const partial = "the last backup is partial"

func onlyPartial(_ context.Context, _ string, o cluster.BackupOptions) error {
	if o.Partial {
		return nil
	}
	return cluster.ErrIncomplete
}

func TestTheNextSiloBacksUpWhileTheFirstIsDown(t *testing.T) {
	onMock(t, func(m *mock) {
		first := func(state string) []cluster.SiloReport {
			return []cluster.SiloReport{{Addr: "first:1", State: state, Log: cluster.LogVoter, Labels: map[string]string{backups.Label: ""}}}
		}
		m.others = first("dead")
		m.during = onlyPartial
		m.start()
		pass(4 * time.Minute)
		m.has("")
		pass(time.Minute)
		m.has("partial-20000101T000500Z", partial)
		m.change(func() {
			m.others = first("active")
			m.during = nil
		})

		pass(2 * time.Hour)
		m.has("partial-20000101T000500Z")
	})
}

func TestScheduleTakesPartialBackupsWhileASiloIsDown(t *testing.T) {
	onMock(t, func(m *mock) {
		m.start()
		pass(time.Hour)
		m.change(func() { m.during = onlyPartial })
		pass(80 * time.Minute)
		m.has("partial-20000101T020000Z 0000 0100", partial)
		pass(50 * time.Minute)
		m.has("partial-20000101T030702Z 0000 0100", partial, overdue)
		m.change(func() { m.during = nil })
		pass(10 * time.Minute)
		m.has("0100 0317")
	})
}

func TestNoBackupBeginsOnAFullDisk(t *testing.T) {
	onMock(t, func(m *mock) {
		m.free = 1e9
		m.start()
		m.has("", full)
	})
}

func TestALowerKeepMakesRoomOnAFullDisk(t *testing.T) {
	onMock(t, func(m *mock) {
		for range 4 {
			m.write(filepath.Join(m.dir, time.Now().UTC().Format("scheduled-20060102T150405Z")), time.Now(), nil)
			pass(time.Hour)
		}

		m.free = 1e9
		m.start()
		m.has("0200 0300", full)
		pass(20 * time.Minute)
		m.has("0200 0300", full)
	})
}

func TestScheduleSavesTheRestWhileTheStorageOfFilesIsDown(t *testing.T) {
	for name, silosDown := range map[string]bool{"alone": false, "and a silo": true} {
		t.Run(name, func(t *testing.T) {
			onMock(t, func(m *mock) {
				m.during = func(_ context.Context, _ string, o cluster.BackupOptions) error {
					if silosDown && !o.Partial {
						return cluster.ErrIncomplete
					} else if !o.WithoutFiles {
						return files.ErrStorage
					}

					return nil
				}

				m.start()
				m.has("partial-20000101T000000Z", partial+", and has no files")
				m.change(func() { m.during = nil })
				pass(time.Minute)
				m.has("0000")
			})
		})
	}
}

// album is a real silo with one file, which the mock's schedule backs up.
type album struct {
	*mock
	network *silo.Network
	path    string // of the file's bytes
	delete  func(context.Context) error
}

func onAlbum(t *testing.T, test func(*album)) {
	onMock(t, func(m *mock) {
		photos := files.Of("photos", files.Limits{})
		bucket := t.TempDir()
		network := silo.NewNetwork()
		quiet := slog.New(slog.DiscardHandler)
		s, err := silo.Start(m.Context(), silo.Config{
			Grains: []grains.Kind{photos.Kind()}, Files: silo.FilesIn(bucket), Network: network, Advertise: "silo:1", Logger: quiet,
		})
		require.NoError(m, err)
		defer s.Stop(m.Context())
		defer func() { m.stop() }()

		m.connectAsAdmin = func(ctx context.Context) (backups.Operator, error) {
			return cluster.Operate(ctx, cluster.Config{Silos: "silo:1", Listen: "operator:1", Network: network.Messages, Logger: quiet}, "")
		}
		info, err := photos.At(s, "ada").Put(m.Context(), strings.NewReader("a portrait"), files.Options{})
		require.NoError(m, err)
		paths, err := filepath.Glob(filepath.Join(bucket, "*", info.Tag))
		require.NoError(m, err)

		test(&album{m, network, paths[0], func(ctx context.Context) error { return photos.At(s, "ada").Delete(ctx) }})
	})
}

// backUp restarts the schedule when a backup is due.
func (a *album) backUp() {
	a.stop()
	a.network.Advance(time.Hour + time.Minute)
	a.start()
	pass(5 * time.Second)
}

func TestScheduleGoesOnAfterAFileIsLostAndKeepsItsLastCopy(t *testing.T) {
	onAlbum(t, func(a *album) {
		a.backUp()
		require.NoError(a, os.Remove(a.path))
		for range 3 {
			a.backUp()
		}
		a.start()
		pass(time.Second)
		a.has("0101 0303 0404", "the last backup lacks files whose bytes are lost")

		require.NoError(a, a.delete(a.Context()))
		a.backUp()
		a.has("0404 0505")
	})
}

// degraded is a cluster of which a silo is down, and perhaps the storage of files too.
type degraded struct {
	backups.Operator
	storageDown bool
}

func (d degraded) Backup(ctx context.Context, dir string, o cluster.BackupOptions) (*cluster.Backup, error) {
	switch {
	case !o.Partial:
		return nil, cluster.ErrIncomplete
	case d.storageDown && !o.WithoutFiles:
		return nil, files.ErrStorage
	}

	return d.Operator.Backup(ctx, dir, o)
}

func TestTheLastCopyOfALostFileIsKeptWhileTheStorageIsDown(t *testing.T) {
	onAlbum(t, func(a *album) {
		healthy := a.connectAsAdmin
		backUp := func(storageDown bool) string {
			a.stop()
			a.connectAsAdmin = func(ctx context.Context) (backups.Operator, error) {
				o, err := healthy(ctx)
				return degraded{o, storageDown}, err
			}

			a.backUp()
			names := strings.Fields(namesIn(a.T, a.dir))
			return names[len(names)-1]
		}

		withFile := backUp(false)
		require.NoError(a, os.Remove(a.path))
		withOtherFiles := backUp(false)
		backUp(true)
		newest := backUp(true)
		require.Equal(a, []string{withFile, withOtherFiles, newest}, strings.Fields(namesIn(a.T, a.dir)))
	})
}

func TestBackupThatHangsIsOverdue(t *testing.T) {
	onMock(t, func(m *mock) {
		m.during = func(ctx context.Context, _ string, _ cluster.BackupOptions) error {
			<-ctx.Done()
			return ctx.Err()
		}
		m.start()
		pass(29 * time.Minute)
		m.has(".unfinished")
		pass(2 * time.Minute)
		m.has(".unfinished", overdue)

		_, err := m.directory().TakeManual(m.Context(), m)
		require.ErrorContains(m, err, "another backup is being taken")
		m.has(".unfinished", overdue)
		m.stop()
		require.Empty(m, namesIn(m.T, m.dir))
	})
}

func TestPruningDeletesOnlyItsOwn(t *testing.T) {
	onMock(t, func(m *mock) {
		in := func(name string) string { return filepath.Join(m.dir, name) }
		long := time.Now().Add(-24 * time.Hour)
		m.write(in(".unfinished"), long, nil) // of a crash
		m.write(in("scheduled-19991230T000000Z"), long, nil)
		m.write(in("scheduled-20010101T000000Z"), time.Now().AddDate(1, 0, 0), nil) // by a clock that was ahead
		m.write(in("../elsewhere"), long, nil)
		require.NoError(m, os.Symlink("../elsewhere", in("scheduled-19991231T000000Z")))
		require.NoError(m, os.WriteFile(in("notes"), nil, 0o600))
		_, err := m.directory().TakeManual(m.Context(), m)
		require.NoError(m, err)
		const before, after = "manual-20000101T000000Z notes scheduled-19991230T000000Z scheduled-19991231T000000Z ", " scheduled-20010101T000000Z"

		m.start()
		base, err := backup.Open(in("scheduled-20000101T000000Z"))
		require.NoError(m, err)
		m.write(in("incremental"), time.Now(), base)
		pass(3 * time.Hour)
		m.has("incremental " + before + "0000 0200 0300" + after)
		require.NoError(m, os.RemoveAll(in("incremental")))
		pass(time.Hour)
		m.has(before + "0300 0400" + after)

		m.Log("the server starts on an empty disk, and is another cluster")
		m.stop()
		pass(10 * time.Minute)
		m.id = "second"
		m.start()
		pass(3 * time.Hour)
		m.has(before + "0300 0400 0610 0710" + after)
	})
}

// Of three silos, b and c have a schedule. The job stays with b during a short outage, and passes to c when b is removed.
func TestOneSiloOfAClusterBacksUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		network := silo.NewNetwork()
		quiet := slog.New(slog.DiscardHandler)
		connectAsAdmin := func(ctx context.Context, from string) (*cluster.Operator, error) {
			return cluster.Operate(ctx, cluster.Config{Silos: "a:1,c:1", Listen: from + ":9", Network: network.Messages, Logger: quiet}, "")
		}
		silos := make([]*silo.Silo, 3)
		var starts sync.WaitGroup
		for i, name := range []string{"a", "b", "c"} {
			c := silo.Config{Network: network, Advertise: name + ":1", Join: "a:1,b:1,c:1", Forget: 90 * time.Second, Logger: quiet}
			if name != "a" {
				c = withSchedule(c, &backups.Schedule{
					Directory: backups.Directory{Path: filepath.Join(root, name), Space: backups.DiskSpace}, Every: time.Hour, Keep: 1, Log: quiet,
					Operate: func(ctx context.Context) (backups.Operator, error) { return connectAsAdmin(ctx, name) },
				})
			}
			starts.Go(func() {
				var err error
				silos[i], err = silo.Start(t.Context(), c)
				assert.NoError(t, err)
			})
		}
		starts.Wait()
		defer func() {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			for _, s := range silos {
				starts.Go(func() { _ = s.Stop(ctx) }) // The one that was killed has an error.
			}
			starts.Wait()
		}()
		operator, err := connectAsAdmin(t.Context(), "test")
		require.NoError(t, err)
		defer operator.Close()
		warnings := func() string {
			r, err := operator.Inspect(t.Context(), cluster.Inspection{})
			require.NoError(t, err)
			return strings.Join(r.Warnings, "\n")
		}
		metrics := func(s *silo.Silo) string {
			w := httptest.NewRecorder()
			s.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
			return w.Body.String()
		}

		pass(20 * time.Second)
		require.Equal(t, "0000", namesIn(t, filepath.Join(root, "b")))
		require.Contains(t, metrics(silos[1]), "\nmartinelli_backup_age_seconds ")
		require.Empty(t, warnings())

		network.Kill("b:1")
		require.NoError(t, os.WriteFile(filepath.Join(root, "c"), nil, 0o600)) // so c cannot back up
		pass(70 * time.Second)
		require.NotContains(t, warnings(), "backups")

		pass(60 * time.Second)
		require.Contains(t, warnings(), "service backups: "+failed)
		require.Contains(t, metrics(silos[2]), `martinelli_trouble_seconds{area="service",name="backups"}`)

		require.NoError(t, os.Remove(filepath.Join(root, "c")))
		pass(40 * time.Second)
		require.NotContains(t, warnings(), "backups")
		require.Regexp(t, `^\d{4}$`, namesIn(t, filepath.Join(root, "c")))
	})
}
