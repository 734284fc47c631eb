package replay

import (
	"os"
	"os/exec"
	"sync"
)

// heapVariable is the environment variable that tells the patched runtime that file descriptor 3 is an in-memory file of
// heapFileSize bytes for its heap.
const heapVariable = "MARTINELLI_REPLAY_HEAP"

// heapFileSize is the most memory that a [HeapPool] keeps for each process. internal/patch/replay.go.txt has the same number.
const heapFileSize = 1536 << 20

// HeapPool passes the memory of one [Command] on to the next. It does not change what a seed does. The zero value is ready for use.
//
// The process that runs a seed collects no garbage, so it touches up to several gigabytes once. A virtual machine may return
// freed memory to its host within seconds, and getting it back then costs up to a quarter of the seed's time.
//
// The pool does nothing except on Linux. The process must not call debug.FreeOSMemory.
type HeapPool struct {
	mu   sync.Mutex
	free []*heapFile
}

// Lend gives memory to a command that has not started. Call release after the process has ended. A nil pool lends nothing.
func (p *HeapPool) Lend(cmd *exec.Cmd) (release func()) {
	if p == nil || len(cmd.ExtraFiles) > 0 {
		return func() {}
	}

	file, err := p.take()
	if err != nil { // The process then takes all its memory from the system.
		return func() {}
	}

	cmd.ExtraFiles = []*os.File{file.File}
	cmd.Env = append(cmd.Env, heapVariable+"=1")

	return func() {
		file.mergePages()

		p.mu.Lock()
		defer p.mu.Unlock()

		p.free = append(p.free, file)
	}
}

func (p *HeapPool) take() (*heapFile, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if len(p.free) == 0 {
		return newHeapFile()
	}

	last := len(p.free) - 1
	file := p.free[last]
	p.free = p.free[:last]

	return file, nil
}
