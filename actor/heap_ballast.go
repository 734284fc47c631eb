package actor

import (
	"math"
	"os"
	"runtime/debug"
	"sync"
)

// ballast is the process's heap ballast. Go collects garbage whenever the heap has doubled. A process that has a small heap and
// serves many requests does so tens of times per second, which costs a fifth of its CPU time. So a TCP node allocates memory that
// is never written to: it counts as part of the heap, but takes only address space. All nodes of a process share one ballast.
var ballast struct {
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

	ballast.Lock()
	if ballast.holders == nil {
		ballast.holders = map[*Node]int{}
	}
	ballast.holders[n] = n.cfg.HeapFloor
	resizeBallast()
	ballast.Unlock()
}

func releaseBallast(n *Node) {
	ballast.Lock()
	defer ballast.Unlock()

	if _, ok := ballast.holders[n]; ok {
		delete(ballast.holders, n)
		resizeBallast()
	}
}

// resizeBallast resizes the ballast to the largest size that any node requests. The caller holds ballast's lock.
func resizeBallast() {
	largest := 0
	for _, bytes := range ballast.holders {
		largest = max(largest, bytes)
	}

	if largest != len(ballast.held) {
		ballast.held = make([]byte, largest)
	}
}
