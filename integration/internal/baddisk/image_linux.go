package baddisk

import (
	"fmt"
	"os"
	"syscall"
	"unsafe"
)

// The request that ends an ext4 file system, and the way that flushes nothing before (fs/ext4/ext4.h).
const (
	ext4Shutdown = 0x8004587d
	ext4NoFlush  = 2
)

// Cut takes the power away: from now on nothing is written, and what was not synced is lost.
func (d *Image) Cut() error {
	f, err := os.Open(d.Dir)
	if err != nil {
		return err
	}
	defer f.Close()

	how := uint32(ext4NoFlush)
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, f.Fd(), ext4Shutdown, uintptr(unsafe.Pointer(&how))); errno != 0 {
		return fmt.Errorf("shut %s down: %w", d.Dir, errno)
	}

	return nil
}
