package actor

import (
	"math"
	"os"
	"runtime/debug"
	"sync"
)

// floor is a heap ballast. Go collects garbage whenever the heap has doubled. A process that has a small heap and serves many
// requests does so tens of times per second, which costs a fifth of its CPU time. So a TCP node allocates memory that is never
// written to: it counts as part of the heap, but takes only address space. All nodes of a process share one ballast.
var floor struct {
	sync.Mutex
	holders map[*Node]int // how many bytes each node requests
	held    []byte
}

// acquireBallast makes the ballast at least as large as n requests, until releaseBallast is called. It does nothing if the garbage
// collector was configured with GOGC or a memory limit.
func acquireBallast(n *Node) {
	if n.cfg.HeapFloor < 0 || os.Getenv("GOGC") != "" || debug.SetMemoryLimit(-1) != math.MaxInt64 {
		return
	}

	floor.Lock()
	if floor.holders == nil {
		floor.holders = map[*Node]int{}
	}
	floor.holders[n] = n.cfg.HeapFloor
	resizeBallast()
	floor.Unlock()
}

func releaseBallast(n *Node) {
	floor.Lock()
	defer floor.Unlock()

	if _, ok := floor.holders[n]; ok {
		delete(floor.holders, n)
		resizeBallast()
	}
}

// resizeBallast resizes the ballast to the largest size that any node requests. The caller holds floor's lock.
func resizeBallast() {
	largest := 0
	for _, bytes := range floor.holders {
		largest = max(largest, bytes)
	}

	if largest != len(floor.held) {
		floor.held = make([]byte, largest)
	}
}
