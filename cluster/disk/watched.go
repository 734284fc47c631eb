package disk

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// Watched is a file system that knows which of its operations have not returned. It has no clock: its owner says how much
// time has passed, and leaves out the time for which the process stood still. Its methods may be called from any goroutine.
type Watched struct {
	observed

	mu      sync.Mutex
	now     time.Duration // the sum of what has passed
	running []operation   // the zero value is a free element
}

type operation struct {
	op, name string
	began    time.Duration // by now; notSeen until time passes next
}

const notSeen = -1

// Watch returns a file system that does what another does.
func Watch(on FS) *Watched {
	w := &Watched{}
	w.observed = observed{on, w}
	return w
}

// IsOS says whether a file system is the machine's own, watched or not.
func IsOS(on FS) bool {
	if w, ok := on.(*Watched); ok {
		on = w.FS
	}
	return on == OS
}

// begin and end implement observer (observed.go). begin returns the operation's index in running, which end frees.
func (w *Watched) begin(op action, name string) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	at := slices.IndexFunc(w.running, func(o operation) bool { return o.op == "" })
	if at < 0 {
		at, w.running = len(w.running), append(w.running, operation{})
	}

	w.running[at] = operation{op.name, name, notSeen}
	return at, nil
}

func (w *Watched) end(at int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running[at] = operation{}
}

// Pass says that some time has passed, and returns the operation that has waited the longest. An operation waits from the first
// Pass after its beginning. The result is zero if none has waited.
func (w *Watched) Pass(d time.Duration) (longest Stalled) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.now += d
	for i, o := range w.running {
		switch {
		case o.op == "": // a free element
		case o.began == notSeen:
			w.running[i].began = w.now
		case w.now-o.began > longest.For:
			longest = Stalled{Op: o.op, Path: o.name, For: w.now - o.began}
		}
	}

	return longest
}

// Stalled says that a disk has not answered.
type Stalled struct {
	Op   string // sync, write, read, open, close, rename or list
	Path string
	For  time.Duration
}

func (e *Stalled) Error() string {
	return fmt.Sprintf("it has stalled: %s %s has not returned for %v", e.Op, e.Path, e.For.Round(100*time.Millisecond))
}
