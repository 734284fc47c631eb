package graintest

import (
	"os"
	"sync"
)

// heapFloor is never touched, and takes address space alone. It does for tests what silo.Config.HeapFloor does for a silo
// over TCP: without it, Go collects garbage several times while one cluster starts. It stays for all tests of the process,
// because a new one for each cluster would have to be cleared.
var heapFloor = sync.OnceValue(func() []byte {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return nil
	}
	return make([]byte, 32<<20)
})
