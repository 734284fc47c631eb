//go:build amd64 || arm64

package replay

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// newHeapFile returns a sparse file in memory. Unlike one in /dev/shm, it is not limited by a container's small file system.
func newHeapFile() (*os.File, error) {
	descriptor, err := unix.MemfdCreate("heap", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}

	file := os.NewFile(uintptr(descriptor), "heap")
	err = file.Truncate(heapFileSize)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}

	return file, nil
}
