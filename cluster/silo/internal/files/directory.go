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
	// Bytes are written in chunks of writeBytes, and flushed to the disk after each flushBytes. One sync of a whole large file
	// would count as a stalled disk.
	writeBytes, flushBytes = 256 << 10, 8 << 20
	// Files leave a twentieth of a disk free, or maxReserve bytes if that is less. A silo stops when there is no space left for
	// its logs.
	reserveDivisor, maxReserve = 20, 1 << 30
)

// Directory is a seam.Provider. Each object name is the path of a file below Path. Put and Delete fail if the folder of that file
// is missing, because its mount may have gone.
type Directory struct {
	FS   disk.FS
	Path string

	mkdirMu  sync.Mutex   // held while a directory is created, so that it is not used before it is durable
	reserved atomic.Int64 // the bytes that running uploads may write before they check the disk again
}

func (d *Directory) pathOf(name string) string { return d.FS.PathJoin(d.Path, name) }

type createFolderKey struct{}

// withCreateFolder returns a context that lets a Directory create the cluster's folder. The permission is in a context, so that
// it also reaches a Directory that another provider wraps.
func withCreateFolder(ctx context.Context) context.Context {
	return context.WithValue(ctx, createFolderKey{}, true)
}

// create calls write to create a file, and returns when the file's name is durable.
func (d *Directory) create(ctx context.Context, name string, write func(path string) error) (err error) {
	path := d.pathOf(name)
	if ctx.Value(createFolderKey{}) != nil {
		d.mkdirMu.Lock()
		err = disk.MakeDir(d.FS, d.FS.PathDir(path))
		d.mkdirMu.Unlock()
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
		n, err := d.writeChunk(f, content, buffer)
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

var errDiskFull = errors.New("the disk is nearly full")

// writeChunk copies up to writeBytes, if the disk has space for them and for the chunks of all other uploads. A chunk is reserved
// from before the disk usage is read until the chunk is written. So either the reservations or the disk usage always include it.
func (d *Directory) writeChunk(f disk.File, content io.Reader, buffer []byte) (int64, error) {
	reserved := uint64(d.reserved.Add(writeBytes))
	defer d.reserved.Add(-writeBytes)

	if u, err := d.FS.GetDiskUsage(d.Path); err == nil && u.AvailBytes < min(u.TotalBytes/reserveDivisor, maxReserve)+reserved {
		return 0, fmt.Errorf("%w: %s has only %d bytes left, which files may not use. Free up space", errDiskFull, d.Path, u.AvailBytes)
	}

	return io.CopyBuffer(struct{ io.Writer }{f}, io.LimitReader(content, writeBytes), buffer)
}

// link stores the durable file at sourcePath under an object name, by a hard link. That requires both to be on one disk.
func (d *Directory) link(ctx context.Context, sourcePath, name string) error {
	if !disk.IsOS(d.FS) {
		return errors.ErrUnsupported
	}

	return d.create(ctx, name, func(path string) error {
		_ = d.FS.Remove(path) // An earlier attempt may have created it. If it cannot be removed, Link fails.
		return d.FS.Link(sourcePath, path)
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
	if err == nil || errors.Is(err, fs.ErrNotExist) { // An earlier attempt may have ended before its sync.
		err = disk.SyncDir(d.FS, d.FS.PathDir(path))
	}

	return err
}

// KeepsDeleted implements seam.Provider.
func (*Directory) KeepsDeleted(context.Context) (bool, error) { return false, nil }
