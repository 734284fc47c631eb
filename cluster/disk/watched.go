package disk

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// Watched is a file system that tracks which of its operations have not returned yet. It has no clock: the silo reports through
// [Watched.Pass] how much time has passed, excluding any time during which the process was suspended. Its methods may be called
// from any goroutine.
type Watched struct {
	observed

	mu      sync.Mutex
	now     time.Duration // the total time reported to Pass
	running []operation   // the zero value marks an unused element
}

type operation struct {
	op, name string
	start    time.Duration // a value of Watched.now; notSeen until the next call to Pass
}

const notSeen = -1

// Watch returns a Watched that wraps fsys.
func Watch(fsys FS) *Watched {
	w := &Watched{}
	w.observed = observed{fsys, w}
	return w
}

// IsOS reports whether a file system is the operating system's, whether watched or not.
func IsOS(fsys FS) bool {
	if w, ok := fsys.(*Watched); ok {
		fsys = w.FS
	}
	return fsys == OS
}

// begin and end implement observer (observed.go). begin returns the operation's index in running, which end frees.
func (w *Watched) begin(op opKind, name string) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	index := slices.IndexFunc(w.running, func(o operation) bool { return o.op == "" })
	if index < 0 {
		index, w.running = len(w.running), append(w.running, operation{})
	}

	w.running[index] = operation{op.name, name, notSeen}
	return index, nil
}

func (w *Watched) end(index int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running[index] = operation{}
}

// Pass advances the time by d, and returns the operation that has waited longest. An operation's wait is measured from the first
// call to Pass after it began. The result is zero if no operation has waited.
func (w *Watched) Pass(d time.Duration) (longest Stalled) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.now += d
	for i, o := range w.running {
		switch {
		case o.op == "": // an unused element
		case o.start == notSeen:
			w.running[i].start = w.now
		case w.now-o.start > longest.For:
			longest = Stalled{Op: o.op, Path: o.name, For: w.now - o.start}
		}
	}

	return longest
}

// Stalled is the error for a disk operation that has not returned.
type Stalled struct {
	Op   string // sync, write, read, open, close, rename or list
	Path string
	For  time.Duration
}

func (e *Stalled) Error() string {
	return fmt.Sprintf("it has stalled: %s %s has not returned for %v", e.Op, e.Path, e.For.Round(100*time.Millisecond))
}
