// Package backups takes the backups of package app, on a schedule or on request. All are full backups, and are in one directory:
//
//	scheduled-20260102T030000Z  taken by the schedule, which eventually deletes it
//	partial-20260103T030000Z    taken by the schedule while a silo or the file storage is down; the next scheduled backup replaces it
//	manual-20260102T141500Z     taken by a person, who must delete it
//	.unfinished                 a backup that is being written or deleted; after a crash, the next backup removes it
//	.lock                       held by the process that uses .unfinished
//
// A backup gets its final name after it has been read back and verified, and is renamed before its files are deleted. So each
// final name refers to a complete backup, and the directory is the schedule's only state.
package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/internal/osfile"
)

// Operator is the part of a *cluster.Operator that backups need.
type Operator interface {
	Inspect(context.Context, cluster.Inspection) (*cluster.Report, error)
	Backup(ctx context.Context, dir string, options cluster.BackupOptions) (*cluster.Backup, error)
	Close() error
}

// Directory holds backups.
type Directory struct {
	Path string
	// Space returns the free and total bytes of the disk at a path. It is DiskSpace, except in tests.
	Space func(path string) (free, total uint64, err error)
}

// DiskSpace returns the free and total bytes of the disk at path, according to the operating system.
func DiskSpace(path string) (free, total uint64, err error) {
	usage, err := disk.OS.GetDiskUsage(path)
	return usage.AvailBytes, usage.TotalBytes, err
}

const (
	scheduled, manual = "scheduled", "manual"
	partial           = "partial"
	unfinished        = ".unfinished"
)

var (
	errBusy = errors.New("another backup is being taken")
	errFull = errors.New("the disk is nearly full")
)

func nameOf(kind string, taken time.Time) string {
	return kind + taken.UTC().Format("-20060102T150405Z")
}

// TakeManual takes a backup that the schedule neither counts nor deletes, and returns its path. If the error is a
// cluster.ErrLostFile, it still returns the path.
func (d Directory) TakeManual(ctx context.Context, admin Operator) (path string, err error) {
	err = d.withLock(func() error {
		b, err := d.take(ctx, admin, manual, cluster.BackupOptions{})
		path = b.path
		return err
	})

	return path, err
}

// withLock runs work under the directory's lock file, so that only work uses .unfinished. It removes .unfinished before and
// afterwards. It returns errBusy if another backup has the lock.
func (d Directory) withLock(work func() error) error {
	if err := os.MkdirAll(d.Path, 0o700); err != nil {
		return err
	}

	lock, err := osfile.Lock(filepath.Join(d.Path, ".lock"))
	if errors.Is(err, osfile.ErrLocked) {
		return fmt.Errorf("%w into %s: wait until it has ended", errBusy, d.Path)
	}
	if err != nil {
		return err
	}

	err = os.RemoveAll(d.unfinished())
	if err == nil {
		err = work()
	}

	return errors.Join(err, os.RemoveAll(d.unfinished()), lock.Close())
}

func (d Directory) unfinished() string { return filepath.Join(d.Path, unfinished) }

// finishedBackup is a backup that was verified, and has its final name.
type finishedBackup struct {
	path  string
	taken time.Time
	files backup.Stored
}

func newFinishedBackup(path string, m *backup.Manifest) finishedBackup {
	b := finishedBackup{path: path, taken: m.Taken}
	if m.Stored != nil {
		b.files = *m.Stored
	}
	return b
}

// take writes a backup, verifies it, and gives it its final name. If the error is a cluster.ErrLostFile, it still returns the
// backup. The caller holds the directory's lock.
func (d Directory) take(ctx context.Context, admin Operator, kind string, options cluster.BackupOptions) (finishedBackup, error) {
	if err := d.checkSpace(); err != nil {
		return finishedBackup{}, err
	}

	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)

	options.Progress = func(int64) {
		if err := d.checkSpace(); err != nil {
			abort(err)
		}
	}

	_, backupErr := admin.Backup(ctx, d.unfinished(), options)
	if ctx.Err() != nil {
		return finishedBackup{}, context.Cause(ctx)
	}
	if backupErr != nil && !errors.Is(backupErr, cluster.ErrLostFile) {
		return finishedBackup{}, backupErr
	}

	m, err := cluster.VerifyBackup(d.unfinished())
	if err != nil {
		return finishedBackup{}, err
	}

	b := newFinishedBackup(filepath.Join(d.Path, nameOf(kind, m.Taken)), m)
	if err := os.Rename(d.unfinished(), b.path); err != nil {
		return finishedBackup{}, err
	}

	return b, cmp.Or(osfile.SyncDir(d.Path), backupErr)
}

// checkSpace keeps a backup from filling a disk that the silo may share. It fails if less than a tenth of the disk and less than
// 8 GiB are free. With so little free space, a silo stops accepting the changes of devices.
func (d Directory) checkSpace() error {
	free, total, err := d.Space(d.Path)
	if err != nil {
		return nil // Some network file systems do not report free space. Writes fail there when they are full.
	}
	if reserve := min(total/10, 8<<30); free < reserve {
		return fmt.Errorf("%w: %s has %d MB free, and a backup leaves %d MB", errFull, d.Path, free/1e6, reserve/1e6)
	}

	return nil
}

// list returns the backups of one kind (scheduled, partial or manual) and one cluster up to a time, the newest first. Backups of
// other clusters are left out: a silo that has started on an empty disk must not delete the backups of the lost cluster.
func (d Directory) list(kind, clusterID string, until time.Time) ([]finishedBackup, error) {
	entries, err := os.ReadDir(d.Path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}

	var all []finishedBackup
	for _, entry := range slices.Backward(entries) {
		path := filepath.Join(d.Path, entry.Name())
		m, err := backup.Read(path)
		if err != nil || !entry.IsDir() || entry.Name() != nameOf(kind, m.Taken) {
			continue
		}

		if m.Cluster == clusterID && !m.Taken.After(until) {
			all = append(all, newFinishedBackup(path, m))
		}
	}

	return all, nil
}

// prune deletes the backups of a kind up to newest, except the last keep of them, the bases of incremental backups, and the
// backups with the last copies of stored files (package grains/files) that newest lacks. The caller holds the directory's lock.
func (d Directory) prune(kind, clusterID string, newest finishedBackup, keep int) error {
	all, err := d.list(kind, clusterID, newest.taken)
	if err != nil || len(all) <= keep {
		return err
	}

	bases, err := d.bases()
	if err != nil {
		return err
	}

	var errs error
	needed := lastCopies(all, newest.files)
	for _, old := range all[keep:] {
		if needed[old.path] {
			continue
		}

		info, err := os.Stat(old.path)
		if err == nil && !slices.ContainsFunc(bases, func(base os.FileInfo) bool { return os.SameFile(base, info) }) {
			err = d.remove(old.path)
		}

		errs = errors.Join(errs, err)
	}

	return errs
}

// lastCopies returns the paths of the newest backups that contain the stored files that are missing from latest. all is sorted
// newest first.
func lastCopies(all []finishedBackup, latest backup.Stored) map[string]bool {
	paths := map[string]bool{}
	keepFirst := func(matches func(finishedBackup) bool) (first finishedBackup) {
		if i := slices.IndexFunc(all, matches); i >= 0 {
			first = all[i]
			paths[all[i].path] = true
		}
		return first
	}

	if latest.LeftOut { // Use the newest backup that has files instead. It may lack some files itself.
		latest = keepFirst(func(b finishedBackup) bool { return !b.files.LeftOut }).files
	}

	for _, name := range latest.Lost {
		keepFirst(func(b finishedBackup) bool { return backup.HoldsFile(b.path, name) })
	}

	return paths
}

// remove renames a backup before it deletes the files, so that a crash leaves no half-deleted backup under a final name.
func (d Directory) remove(path string) error {
	if err := os.Rename(path, d.unfinished()); err != nil {
		return err
	}
	if err := osfile.SyncDir(d.Path); err != nil {
		return err
	}

	return os.RemoveAll(d.unfinished())
}

// bases returns the backups that incremental backups in this directory depend on. The schedule takes no incremental backups,
// but people may, with siloctl.
func (d Directory) bases() ([]os.FileInfo, error) {
	entries, err := os.ReadDir(d.Path)
	var all []os.FileInfo
	for _, entry := range entries {
		m, err := backup.Read(filepath.Join(d.Path, entry.Name()))
		if err != nil || !m.Incremental() {
			continue
		}

		if base, err := os.Stat(filepath.Join(d.Path, entry.Name(), filepath.FromSlash(m.Base.Dir))); err == nil {
			all = append(all, base)
		}
	}

	return all, err
}
