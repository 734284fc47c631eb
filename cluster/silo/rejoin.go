package silo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/disk"
)

// This file implements Config.Rejoin. An orchestrator keeps the volumes of silos that it has removed, and gives their addresses
// to other silos. So a silo may start with a directory that the cluster has removed. startServer then sets that directory aside
// by renaming it, and joins with an empty one.

// removedSuffix separates the name of a directory that was set aside and the id of its store.
const removedSuffix = ".removed-"

// beginOrRejoin begins the first incarnation. It uses a new directory if the cluster has removed the old one, and Config.Rejoin
// allows that.
func (s *server) beginOrRejoin(ctx context.Context) (*run, error) {
	r, err := s.createDirAndBegin(ctx)

	// If the store is removed while the silo joins, the silo may learn only that its incarnation was removed. The next incarnation
	// learns of the store's removal, or serves. Over a slow network, several incarnations in a row may be removed.
	for errors.Is(err, errRemoved) && backoff.Sleep(ctx, rejoinDelay) {
		r, err = s.createDirAndBegin(ctx)
	}

	removed, ok := errors.AsType[*consensus.StoreRemoved](err)
	if !ok || !s.config.Rejoin || s.config.DataDir == "" {
		return r, err
	}

	fileSystem := s.config.fileSystem()
	dir := s.config.realDir()
	newName := dir + removedSuffix + removed.StoreID
	if renameErr := fileSystem.Rename(dir, newName); renameErr != nil {
		return nil, fmt.Errorf("%w. Config.Rejoin could not rename it (%w): DataDir must be a folder inside of its volume, in one that the silo may write",
			err, renameErr)
	}

	s.log.Warn("the cluster has removed this silo, which joins as a new one. Its old directory is kept: "+
		"unless the silo had shut down gracefully, it may have writes to variables that no other silo has",
		"store", removed.StoreID, "directory", newName)

	return s.createDirAndBegin(ctx)
}

// createDirAndBegin begins an incarnation. If a directory was set aside, it creates the new directory first: DataDir may be a
// link to it.
func (s *server) createDirAndBegin(ctx context.Context) (*run, error) {
	if s.config.wasRemoved() {
		dir := s.config.realDir()
		if err := disk.MakeDir(s.config.fileSystem(), dir); err != nil { // this syncs both directory entries
			return nil, fmt.Errorf("silo: Config.DataDir: %w", consensus.DiskError(dir, err))
		}
	}

	return s.begin(ctx)
}

// realDir returns the path that DataDir resolves to, even if nothing exists there: the new directory belongs on the same volume.
func (c Config) realDir() string {
	dir, err := filepath.Abs(c.DataDir)
	if c.Disk != nil || err != nil {
		return filepath.Clean(c.DataDir)
	}

	const maxLinks = 40 // symbolic links may form a cycle
	for range maxLinks {
		if parent, err := filepath.EvalSymlinks(filepath.Dir(dir)); err == nil {
			dir = filepath.Join(parent, filepath.Base(dir))
		}

		target, err := os.Readlink(dir)
		if err != nil { // it is not a link
			break
		}

		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(dir), target)
		}

		dir = filepath.Clean(target)
	}

	return dir
}

// wasRemoved reports whether Rejoin has set a directory aside. If so, a cluster exists, and a new cluster that this silo
// bootstrapped would serve none of the existing cluster's data.
func (c Config) wasRemoved() bool { return c.Rejoin && len(c.setAsideDirs()) > 0 }

// setAsideDirs lists the directories that Rejoin has set aside, even if Rejoin is off now.
func (c Config) setAsideDirs() (all []string) {
	if c.DataDir == "" {
		return nil
	}

	dir := c.realDir()
	names, _ := c.fileSystem().List(filepath.Dir(dir)) // a directory that cannot be read was not written to either
	for _, name := range names {
		if strings.HasPrefix(name, filepath.Base(dir)+removedSuffix) {
			all = append(all, filepath.Join(filepath.Dir(dir), name))
		}
	}

	return all
}
