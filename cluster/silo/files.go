package silo

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/discovery"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/files"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// This file chooses where the bytes of files are kept, and connects package internal/files with an incarnation. Without
// Config.Files they are in the silo's own directory or memory, where no other silo reaches them. Such a silo must stay
// alone. A store here is a declared store of files.

// FilesIn returns a files.Provider for [Config.Files] that keeps the bytes below a directory. All silos must see the same
// directory, as on a network file system. A single silo can use it to keep files on a disk of their own.
//
//go:noinline
func FilesIn(dir string) seam.Provider { return &files.Directory{FS: disk.OS, Path: dir} }

// filesDir is the folder of a DataDir that has the bytes of files, unless Config.Files is set.
const filesDir = "files"

// memoryOfFiles keeps the files of silos without a DataDir.
type memoryOfFiles struct {
	once sync.Once
	kept seam.Provider
}

func (m *memoryOfFiles) provider() seam.Provider {
	m.once.Do(func() { m.kept = &files.Directory{FS: vfs.NewMem(), Path: "/files"} })
	return m.kept
}

// filesAreOwn says whether the silo has stores whose bytes no other silo can reach. Silos without a DataDir on one Network
// share their files, so those are not meant.
func (c Config) filesAreOwn(kinds map[string]wire.Kind) bool {
	return c.Files == nil && (c.DataDir != "" || c.Network == nil) && files.StoreIn(kinds) != nil
}

// keepsFiles says whether this silo has files that no other could reach: by filesAreOwn, or because an earlier build has
// stored some in the DataDir.
func (s *run) keepsFiles() bool {
	c := s.config
	if c.Files == nil && c.DataDir != "" {
		if _, err := c.on().Stat(filepath.Join(c.DataDir, filesDir, s.self.Store.Cluster())); err == nil {
			return true
		}
	}

	return c.filesAreOwn(s.silo.kinds)
}

func unsharedFiles(others string) error {
	return &ConfigError{"Files", fmt.Sprintf("is empty, so only this silo would reach its files, and %s. "+
		"Set it on all silos to a storage that they share, such as a bucket of S3: see docs/files.md", others)}
}

// checkFiles refuses wrong stores, and files that other silos could not reach.
func (c Config) checkFiles(kinds map[string]wire.Kind, join discovery.Source) error {
	for name, k := range kinds {
		if store := seam.StoreOf(k); store != nil && store.Problem != nil {
			return &ConfigError{"Grains", fmt.Sprintf("%s: %v", name, store.Problem)}
		}
	}

	list, _ := join.(discovery.Static)
	if alone := c.Join == "" || c.Expect == 1 || len(list) == 1 && list[0] == c.Advertise; !alone && c.filesAreOwn(kinds) {
		return unsharedFiles("Join names others")
	}

	return nil
}

// fileProvider returns where the bytes of files are.
func (s *run) fileProvider() seam.Provider {
	switch c := s.config; {
	case c.Files != nil:
		return c.Files
	case c.DataDir != "":
		return &files.Directory{FS: c.on(), Path: c.dataDir().Below(filesDir)}
	case c.Network != nil:
		return c.Network.files.provider()
	default:
		return c.Memory.more.files.provider()
	}
}

// hostFiles gives the engines their host of files. Call it right after hosts.Open.
func (s *run) hostFiles() {
	s.hosts.Files = files.New(files.Config{
		Self: s.self, Life: s.life, Health: s.health, Kinds: s.silo.kinds, Provider: s.fileProvider(),
		Ledger: blocks.Directory{Blocks: s.hosts.Blocks, Ledger: s.ledgers.Ledger, Applied: s.ledgers.LedgerLog.WaitApplied},
	})
	s.hosts.Engine.Files = s.hosts.Files.Host
}

// openFiles restores the files of a backup, and refuses a silo that would not find the cluster's files. Call it
// when the logs are replayed.
func (s *run) openFiles(ctx context.Context) error {
	if stores, _ := s.ledgers.Members(); len(stores.List) > 1 && s.config.filesAreOwn(s.silo.kinds) {
		return unsharedFiles(fmt.Sprintf("the cluster has %d silos", len(stores.List)))
	}

	if s.restore.Active() {
		if err := s.hosts.Files.Storage.Restore(ctx, backup.Pending(s.config.DataDir)); err != nil {
			return err
		}
	}

	// A silo that joins again after a removal is not refused.
	if s.silo.hasServed { // A trouble reports missing files, and the rest of the application goes on.
		return nil
	}
	if err := s.hosts.Files.Check(ctx); err != nil {
		return &ConfigError{"Files", err.Error()}
	}

	return nil
}
