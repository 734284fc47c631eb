package ledgerdb

import (
	"errors"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// patient waits while the process has too many open files. A flood of connections causes that, and a failed read ends the silo.
type patient struct{ disk.FS }

const (
	pause    = 20 * time.Millisecond
	patience = 30 * time.Second
)

func patiently(open func() (disk.File, error)) (disk.File, error) {
	for began := time.Now(); ; time.Sleep(pause) {
		f, err := open()
		if tooMany := errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE); !tooMany || time.Since(began) > patience {
			return f, err
		}
	}
}

func (p patient) Open(name string, o ...vfs.OpenOption) (disk.File, error) {
	return patiently(func() (disk.File, error) { return p.FS.Open(name, o...) })
}

func (p patient) OpenDir(name string) (disk.File, error) {
	return patiently(func() (disk.File, error) { return p.FS.OpenDir(name) })
}

func (p patient) Create(name string, c vfs.DiskWriteCategory) (disk.File, error) {
	return patiently(func() (disk.File, error) { return p.FS.Create(name, c) })
}
