package ledgerdb

import (
	"errors"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// retryingFS retries opening a file, for up to retryTimeout, while the process has too many open files. A flood of connections
// can cause that, and a failed read would stop the silo.
type retryingFS struct{ disk.FS }

const (
	pollDelay    = 20 * time.Millisecond
	retryTimeout = 30 * time.Second
)

func retryOpen(open func() (disk.File, error)) (disk.File, error) {
	for start := time.Now(); ; time.Sleep(pollDelay) {
		f, err := open()
		if tooMany := errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE); !tooMany || time.Since(start) > retryTimeout {
			return f, err
		}
	}
}

func (p retryingFS) Open(name string, o ...vfs.OpenOption) (disk.File, error) {
	return retryOpen(func() (disk.File, error) { return p.FS.Open(name, o...) })
}

func (p retryingFS) OpenDir(name string) (disk.File, error) {
	return retryOpen(func() (disk.File, error) { return p.FS.OpenDir(name) })
}

func (p retryingFS) Create(name string, c vfs.DiskWriteCategory) (disk.File, error) {
	return retryOpen(func() (disk.File, error) { return p.FS.Create(name, c) })
}
