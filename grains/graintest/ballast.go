package graintest

import (
	"os"
	"sync"
)

// heapBallast allocates a heap ballast, which is never touched and takes only address space. It does for tests what
// silo.Config.HeapFloor does for a silo over TCP: without it, Go collects garbage several times while one cluster starts. All
// tests of the process share it, because a new ballast for each cluster would have to be zeroed.
var heapBallast = sync.OnceValue(func() []byte {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return nil
	}
	return make([]byte, 32<<20)
})
