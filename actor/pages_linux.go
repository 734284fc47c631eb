package actor

import (
	"bytes"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
)

// hugeBytes is how much of the heap gets huge pages. It covers the garbage of a silo that holds little, and bounds the
// memory that half-used huge pages can waste.
const hugeBytes = 128 << 20

const hugeModeFile = "/sys/kernel/mm/transparent_hugepage/enabled"

// askForHugePages gives a part of the heap transparent huge pages, where Linux gives them only on request. Go never asks.
var askForHugePages = sync.OnceFunc(func() {
	mode, _ := os.ReadFile(hugeModeFile) // missing where there are none
	if !raceDetector && mayAskForHugePages(mode, os.Getenv("GODEBUG")) {
		adviseHeap()
	}
})

// adviseHeap marks memory and frees it. The mark belongs to the addresses, so it holds for the objects that come there.
func adviseHeap() {
	debug.FreeOSMemory() // otherwise Go may zero the allocation, which makes all of it resident
	// If the kernel refuses, the heap keeps its small pages.
	_ = syscall.Madvise(make([]byte, hugeBytes), syscall.MADV_HUGEPAGE)
	runtime.GC()
}

// mayAskForHugePages respects the kernel's mode and Go's own switch.
func mayAskForHugePages(mode []byte, godebug string) bool {
	return bytes.Contains(mode, []byte("[madvise]")) && !strings.Contains(godebug, "disablethp=1")
}
