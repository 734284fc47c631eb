package ledgerdb

import (
	"errors"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// retryingFS retries an open, for retryTime, while the process has too many open files. A flood of connections causes that,
// and a failed read would end the silo.
type retryingFS struct{ disk.FS }

const (
	pause     = 20 * time.Millisecond
	retryTime = 30 * time.Second
)

func retryOpen(open func() (disk.File, error)) (disk.File, error) {
	for began := time.Now(); ; time.Sleep(pause) {
		f, err := open()
		if tooMany := errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE); !tooMany || time.Since(began) > retryTime {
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
