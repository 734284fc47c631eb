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

// This file implements Config.Rejoin. An orchestrator keeps the volumes of silos that it has taken away, and gives their
// addresses to others. So a silo may start with a directory that the cluster has removed. startServer then sets that
// directory aside by renaming it, and joins with an empty one.

// removedSuffix stands between the name of a directory that was set aside and the id of its store.
const removedSuffix = ".removed-"

// beginOrRejoin begins the first incarnation. It takes a new directory if the cluster has removed the old one, and
// Config.Rejoin allows that.
func (s *server) beginOrRejoin(ctx context.Context) (*run, error) {
	r, err := s.beginMakingDir(ctx)

	// If the store is removed while the silo joins, the silo may hear only that its incarnation was removed. The next
	// incarnation learns of the store's removal, or serves. Over a slow network, several in a row may be removed.
	for errors.Is(err, errRemoved) && backoff.Sleep(ctx, againPause) {
		r, err = s.beginMakingDir(ctx)
	}

	removed, is := errors.AsType[*consensus.StoreRemoved](err)
	if !is || !s.config.Rejoin || s.config.DataDir == "" {
		return r, err
	}

	on := s.config.on()
	dir := s.config.realDir()
	aside := dir + removedSuffix + removed.StoreID
	if failed := on.Rename(dir, aside); failed != nil {
		return nil, fmt.Errorf("%w. Config.Rejoin could not rename it (%w): DataDir must be a folder inside of its volume, in one that the silo may write",
			err, failed)
	}

	s.log.Warn("the cluster has removed this silo, which joins as a new one. Its old directory is kept: "+
		"unless the silo had stopped in order, it may have writes to variables that no other silo has",
		"store", removed.StoreID, "directory", aside)

	return s.beginMakingDir(ctx)
}

// beginMakingDir begins an incarnation. If a directory was set aside, it makes the new one first: DataDir may be a link to it.
func (s *server) beginMakingDir(ctx context.Context) (*run, error) {
	if s.config.wasRemoved() {
		dir := s.config.realDir()
		if err := disk.MakeDir(s.config.on(), dir); err != nil { // which syncs both names
			return nil, fmt.Errorf("silo: Config.DataDir: %w", consensus.DiskError(dir, err))
		}
	}

	return s.begin(ctx)
}

// realDir is where DataDir leads, even if nothing is there: the new directory belongs on the same volume.
func (c Config) realDir() string {
	dir, err := filepath.Abs(c.DataDir)
	if c.Disk != nil || err != nil {
		return filepath.Clean(c.DataDir)
	}

	const maxLinks = 40 // they may form a circle
	for range maxLinks {
		if parent, err := filepath.EvalSymlinks(filepath.Dir(dir)); err == nil {
			dir = filepath.Join(parent, filepath.Base(dir))
		}

		to, err := os.Readlink(dir)
		if err != nil { // it is no link
			break
		}

		if !filepath.IsAbs(to) {
			to = filepath.Join(filepath.Dir(dir), to)
		}

		dir = filepath.Clean(to)
	}

	return dir
}

// wasRemoved says whether Rejoin has set a directory aside. Then a cluster exists, and one that this silo founded would
// serve none of its data.
func (c Config) wasRemoved() bool { return c.Rejoin && len(c.setAside()) > 0 }

// setAside lists the directories that Rejoin has set aside, even if it is off now.
func (c Config) setAside() (all []string) {
	if c.DataDir == "" {
		return nil
	}

	dir := c.realDir()
	names, _ := c.on().List(filepath.Dir(dir)) // what cannot be read was not written
	for _, name := range names {
		if strings.HasPrefix(name, filepath.Base(dir)+removedSuffix) {
			all = append(all, filepath.Join(filepath.Dir(dir), name))
		}
	}

	return all
}
