package actor

import (
	"bytes"
	"os"
	"runtime"
	"strings"
	"sync"
	"syscall"
)

// hugeBytes is how much of the heap gets huge pages. It covers the garbage of a silo that holds little, and bounds the
// memory that half-used huge pages can waste.
const hugeBytes = 128 << 20

const hugeModeFile = "/sys/kernel/mm/transparent_hugepage/enabled"

// askForHugePages gives a part of the heap transparent huge pages, where Linux gives them only on request. Go never asks.
// The advice belongs to the addresses, so it stays when the collector has freed them for other objects.
var askForHugePages = sync.OnceFunc(func() {
	mode, _ := os.ReadFile(hugeModeFile) // missing where there are none
	if raceDetector || !mayAskForHugePages(mode, os.Getenv("GODEBUG")) {
		return
	}
	_ = syscall.Madvise(make([]byte, hugeBytes), syscall.MADV_HUGEPAGE) // small pages do as well
	runtime.GC()
})

// mayAskForHugePages respects the kernel's mode and Go's own switch.
func mayAskForHugePages(mode []byte, godebug string) bool {
	return bytes.Contains(mode, []byte("[madvise]")) && !strings.Contains(godebug, "disablethp=1")
}
