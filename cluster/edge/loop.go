package edge

import (
	"runtime"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
)

// A page has one thread, so a hand-in and its answer delay the writes that meet them. Hand-ins therefore give way while each
// write follows the last without a pause. No timer is involved, since browsers slow those of hidden tabs: the last write of
// a loop, or a single one, is handed in at once.

// loopTime is for how long a loop of writes holds back hand-ins.
const loopTime = 500 * time.Millisecond

// writeLoop is what the writer knows of such a loop. Only the writer's goroutine uses it.
type writeLoop struct {
	enabled bool
	since   time.Time // when the first change that is held back was stored; zero outside of a loop
}

// stored is called in the step that tells the machine of stored changes, before their callers know.
func (l *writeLoop) stored(m *device.Machine) {
	switch {
	case !l.enabled:
	case l.since.IsZero():
		l.since = time.Now()
		m.GiveWay(true)
	case time.Since(l.since) >= loopTime:
		l.since = time.Now()
		m.Hurry()
	}
}

// endLoop lets the callers of the last writes run. Unless one of them writes again, hand-ins go on.
func (w *writer) endLoop() {
	if w.loop.since.IsZero() {
		return
	}
	for range 4 { // now and then, the scheduler resumes a goroutine that has yielded before it runs the others
		if runtime.Gosched(); w.hasChanges() {
			return
		}
	}
	w.loop.since = time.Time{}
	w.node.step(func(m *device.Machine) { m.GiveWay(false) })
}

func (w *writer) hasChanges() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.changes) > 0
}
