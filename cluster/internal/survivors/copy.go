package survivors

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// chunkBytes is how much is copied between two reports of progress.
const chunkBytes = 16 << 20

// copier copies directories durably.
type copier struct {
	progress func(bytes int64)
	bytes    int64
	tables   map[string]copiedTable // Pebble's .sst files, by name. Snapshots share them by hard links, and so do their copies
}

type copiedTable struct {
	source os.FileInfo
	path   string
}

func (c *copier) copyDir(ctx context.Context, src, dest string) error {
	entries, err := os.ReadDir(src)
	if err != nil {
		return err
	}
	if err := disk.MakeDir(disk.OS, dest); err != nil {
		return err
	}

	for _, entry := range entries {
		if err := c.copy(ctx, filepath.Join(src, entry.Name()), filepath.Join(dest, entry.Name())); err != nil {
			return err
		}
	}

	return disk.SyncDir(disk.OS, dest)
}

func (c *copier) copy(ctx context.Context, src, dest string) error {
	info, err := os.Stat(src)
	if err != nil {
		return err
	}
	if info.IsDir() {
		return c.copyDir(ctx, src, dest)
	}

	if filepath.Ext(src) == ".sst" {
		earlier, known := c.tables[info.Name()]
		if known && os.SameFile(earlier.source, info) && os.Link(earlier.path, dest) == nil {
			return nil
		}
		c.tables[info.Name()] = copiedTable{info, dest}
	}

	source, err := os.Open(src)
	if err != nil {
		return err
	}
	defer source.Close()

	target, err := os.OpenFile(dest, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}

	return errors.Join(c.copyContents(ctx, target, source), target.Close())
}

func (c *copier) copyContents(ctx context.Context, target, source *os.File) error {
	for ctx.Err() == nil {
		n, err := io.CopyN(target, source, chunkBytes)
		c.bytes += n
		c.progress(c.bytes)

		if errors.Is(err, io.EOF) {
			return target.Sync()
		}
		if err != nil {
			return err
		}
	}

	return context.Cause(ctx)
}
