//go:build amd64 || arm64

package replay

import (
	"errors"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// heapFile is an in-memory file that backs the heap of one process at a time.
type heapFile struct {
	*os.File
	hugePageBytes int64 // how many bytes at its start were merged into huge pages
}

// newHeapFile returns a sparse file in memory. Unlike one in /dev/shm, it is not limited by a container's small file system.
func newHeapFile() (*heapFile, error) {
	descriptor, err := unix.MemfdCreate("heap", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}

	file := os.NewFile(uintptr(descriptor), "heap")
	err = file.Truncate(heapFileSize)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}

	return &heapFile{File: file}, nil
}

// mergePages turns the used part of the file into huge pages, which a process maps and unmaps much faster. Most systems give such
// a file only small pages by default. Errors are ignored: before Linux 6.1, or if memory is fragmented, the pages stay small.
func (f *heapFile) mergePages() {
	const hugePage, blockSize = 2 << 20, 512

	var stat unix.Stat_t
	err := unix.Fstat(int(f.Fd()), &stat)
	used := stat.Blocks * blockSize / hugePage * hugePage
	if err != nil || used <= f.hugePageBytes {
		return
	}

	// The mapping must be aligned like the offset in the file, so it goes into a larger reservation.
	size := uintptr(used - f.hugePageBytes)
	reserved, err := unix.MmapPtr(-1, 0, nil, size+hugePage, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return
	}
	defer unix.MunmapPtr(reserved, size+hugePage)

	aligned := unsafe.Add(reserved, -uintptr(reserved)%hugePage)
	_, err = unix.MmapPtr(int(f.Fd()), f.hugePageBytes, aligned, size, unix.PROT_READ, unix.MAP_SHARED|unix.MAP_FIXED)
	if err != nil {
		return
	}

	_ = unix.Madvise(unsafe.Slice((*byte)(aligned), size), unix.MADV_COLLAPSE)
	f.hugePageBytes = used
}
