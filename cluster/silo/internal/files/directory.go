package files

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"sync"
	"sync/atomic"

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

	making  sync.Mutex   // of directories, so that nobody uses one before it is durable
	claimed atomic.Int64 // the bytes that running uploads may write before they check the disk again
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
		n, err := d.writePiece(f, content, buffer)
		if err != nil {
			return err
		}

		size += n
		if n < writeBytes {
			return f.Sync()
		}

		if size%flushBytes == 0 {
			if _, err := f.SyncTo(size); err != nil {
				return err
			}
		}
	}
}

var errNoRoom = errors.New("the disk is nearly full")

// writePiece copies up to writeBytes, if the disk has room for them and for the pieces of all other uploads. A piece is
// claimed before the disk is asked, and until it is written. So the claims or the disk's usage always include it.
func (d *Directory) writePiece(f disk.File, content io.Reader, buffer []byte) (int64, error) {
	claimed := uint64(d.claimed.Add(writeBytes))
	defer d.claimed.Add(-writeBytes)

	if u, err := d.FS.GetDiskUsage(d.Path); err == nil && u.AvailBytes < min(u.TotalBytes/spareShare, mostSpare)+claimed {
		return 0, fmt.Errorf("%w: %s has only %d bytes left, which files do not take. Make room", errNoRoom, d.Path, u.AvailBytes)
	}

	return io.CopyBuffer(struct{ io.Writer }{f}, io.LimitReader(content, writeBytes), buffer)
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
