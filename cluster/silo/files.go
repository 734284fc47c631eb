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
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file chooses where the contents of files are stored, and connects package internal/files to an incarnation. Without
// Config.Files they are in the silo's own directory or memory, where no other silo can reach them, so the silo must remain the
// only one in its cluster. In this file, a store is a declared file store.

// FilesIn returns a files.Provider for [Config.Files] that stores the contents of files below a directory. All silos must see the
// same directory, as on a network file system. A single silo can use it to keep files on a disk of their own.
//
//go:noinline
func FilesIn(dir string) seam.Provider { return &files.Directory{FS: disk.OS, Path: dir} }

// filesDir is the folder of a DataDir that holds the contents of files, unless Config.Files is set.
const filesDir = "files"

// inMemoryFiles keeps the files of silos without a DataDir.
type inMemoryFiles struct {
	once      sync.Once
	directory seam.Provider
}

func (m *inMemoryFiles) provider() seam.Provider {
	m.once.Do(func() { m.directory = &files.Directory{FS: vfs.NewMem(), Path: "/files"} })
	return m.directory
}

// filesAreUnshared reports whether the silo has file stores whose contents no other silo can reach. It is false for silos without
// a DataDir on one Network, because they share their files.
func (c Config) filesAreUnshared(kinds map[string]wire.Kind) bool {
	return c.Files == nil && (c.DataDir != "" || c.Network == nil) && files.StoreIn(kinds) != nil
}

// hasUnsharedFiles reports whether this silo has files that no other silo could reach: either filesAreUnshared is true, or an
// earlier build has stored files in the DataDir.
func (s *run) hasUnsharedFiles() bool {
	c := s.config
	if c.Files == nil && c.DataDir != "" {
		if _, err := c.fileSystem().Stat(filepath.Join(c.DataDir, filesDir, s.self.Store.Cluster())); err == nil {
			return true
		}
	}

	return c.filesAreUnshared(s.silo.kinds)
}

func unsharedFilesError(reason string) error {
	return &ConfigError{"Files", fmt.Sprintf("is empty, so only this silo would reach its files, and %s. "+
		"Set it on all silos to a storage that they share, such as a bucket of S3: see docs/files.md", reason)}
}

// checkFiles refuses invalid file stores, and files that other silos could not reach.
func (c Config) checkFiles(kinds map[string]wire.Kind, join discovery.Source) error {
	for name, k := range kinds {
		if store := seam.StoreOf(k); store != nil && store.Problem != nil {
			return &ConfigError{"Grains", fmt.Sprintf("%s: %v", name, store.Problem)}
		}
	}

	list, _ := join.(discovery.Static)
	if alone := c.Join == "" || c.Expect == 1 || len(list) == 1 && list[0] == c.Advertise; !alone && c.filesAreUnshared(kinds) {
		return unsharedFilesError("Join names others")
	}

	return nil
}

// fileProvider returns the provider that stores the contents of files.
func (s *run) fileProvider() seam.Provider {
	switch c := s.config; {
	case c.Files != nil:
		return c.Files
	case c.DataDir != "":
		return &files.Directory{FS: c.fileSystem(), Path: c.dataDir().Below(filesDir)}
	case c.Network != nil:
		return c.Network.files.provider()
	default:
		return c.Memory.extra.files.provider()
	}
}

// hostFiles gives the engines their file host. Call it right after hosts.Open.
func (s *run) hostFiles() {
	s.hosts.Files = files.New(files.Config{
		Self: s.self, Life: s.life, Health: s.health, Kinds: s.silo.kinds, Provider: s.fileProvider(),
		Ledger: txnhost.Directory{Blocks: s.hosts.Blocks, Ledger: s.ledgers.Ledger, Applied: s.ledgers.LedgerLog.WaitApplied},
	})
	s.hosts.Engine.Files = s.hosts.Files.Host
}

// openFiles restores the files of a backup, and refuses a silo that would not find the cluster's files. Call it once the logs
// have been replayed.
func (s *run) openFiles(ctx context.Context) error {
	if stores, _ := s.ledgers.Members(); len(stores.List) > 1 && s.config.filesAreUnshared(s.silo.kinds) {
		return unsharedFilesError(fmt.Sprintf("the cluster has %d silos", len(stores.List)))
	}

	if s.restore.Active() {
		if err := s.hosts.Files.Storage.Restore(ctx, backup.Pending(s.config.DataDir)); err != nil {
			return err
		}
	}

	// Do not refuse a silo that rejoins after a removal.
	if s.silo.hasServed { // A health warning reports missing files, and the rest of the application keeps running.
		return nil
	}
	if err := s.hosts.Files.Check(ctx); err != nil {
		return &ConfigError{"Files", err.Error()}
	}

	return nil
}
