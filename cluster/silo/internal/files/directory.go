package files

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

const (
	// Bytes are written in pieces of writeBytes, and sent to the disk after each flushBytes. One sync of a whole large file would
	// count as a stalled disk.
	writeBytes, flushBytes = 256 << 10, 8 << 20
	// Files leave a twentieth of a disk free, or mostSpare bytes if that is less. A silo ends when its logs find no room.
	spareShare, mostSpare = 20, 1 << 30
)

// Directory is a seam.Provider. Each name is the path of a file below Path. Put and Delete fail without the folder of that
// file: its mount may have gone.
type Directory struct {
	FS   disk.FS
	Path string

	making sync.Mutex // of directories, so that nobody uses one before it is durable
}

func (d *Directory) pathOf(name string) string { return d.FS.PathJoin(d.Path, name) }

type makesFolder struct{}

// makingFolder lets a Directory make the cluster's folder. The permission is in a context, so that it also reaches a
// Directory that another provider wraps.
func makingFolder(ctx context.Context) context.Context {
	return context.WithValue(ctx, makesFolder{}, true)
}

// create has a file made, and returns when its name is durable.
func (d *Directory) create(ctx context.Context, name string, write func(path string) error) (err error) {
	path := d.pathOf(name)
	if ctx.Value(makesFolder{}) != nil {
		d.making.Lock()
		err = disk.MakeDir(d.FS, d.FS.PathDir(path))
		d.making.Unlock()
	}
	if err == nil {
		err = write(path)
	}
	if err != nil {
		return err
	}
	return disk.SyncDir(d.FS, d.FS.PathDir(path))
}

// Put implements seam.Provider.
func (d *Directory) Put(ctx context.Context, name string, content io.Reader, _ int64) error {
	return d.create(ctx, name, func(path string) error {
		f, err := d.FS.Create(path, disk.Category)
		if err != nil {
			return err
		}
		return errors.Join(d.fill(f, content), f.Close())
	})
}

// fill writes content to f, and syncs it. It fails when the disk is nearly full.
func (d *Directory) fill(f disk.File, content io.Reader) error {
	buffer := make([]byte, writeBytes)
	for size := int64(0); ; {
		if u, err := d.FS.GetDiskUsage(d.Path); err == nil && u.AvailBytes < min(u.TotalBytes/spareShare, mostSpare) {
			return fmt.Errorf("the disk of %s has only %d bytes left, which files do not take. Make room", d.Path, u.AvailBytes)
		}
		n, err := io.CopyBuffer(struct{ io.Writer }{f}, io.LimitReader(content, flushBytes), buffer)
		if err != nil {
			return err
		}
		if size += n; n < flushBytes {
			return f.Sync()
		}
		if _, err := f.SyncTo(size); err != nil {
			return err
		}
	}
}

// link stores the durable file at the path from under a name, by a hard link. That requires both to be on one disk.
func (d *Directory) link(ctx context.Context, from, name string) error {
	if !disk.IsOS(d.FS) {
		return errors.ErrUnsupported
	}
	return d.create(ctx, name, func(path string) error {
		_ = d.FS.Remove(path) // An earlier try may have made it. If it stays, Link fails.
		return d.FS.Link(from, path)
	})
}

// Get implements seam.Provider.
func (d *Directory) Get(_ context.Context, name string, offset int64) (io.ReadCloser, error) {
	f, err := d.FS.Open(d.pathOf(name))
	if err != nil {
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(f, offset, math.MaxInt64-offset), f}, nil
}

// Delete implements seam.Provider.
func (d *Directory) Delete(_ context.Context, name string) error {
	path := d.pathOf(name)
	err := d.FS.Remove(path)
	if err == nil || errors.Is(err, fs.ErrNotExist) { // An earlier try may have ended before its sync.
		err = disk.SyncDir(d.FS, d.FS.PathDir(path))
	}
	return err
}

// KeepsDeleted implements seam.Provider.
func (*Directory) KeepsDeleted(context.Context) (bool, error) { return false, nil }
