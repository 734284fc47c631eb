package edge

import (
	"runtime"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
)

// A page has one thread, so a hand-in and its answer delay the writes that meet them. Hand-ins therefore give way while each
// write follows the last without a pause. No timer is involved, since browsers slow those of hidden tabs: the last write of
// a loop, or a single one, is handed in at once.
//
// A loop with short pauses is a stream. Hand-ins give way to it too, and leave right after a write, so that the answer is
// taken and stored in the pause. Only a timer can tell that a stream has ended.

const (
	// loopTime is for how long a loop or a stream holds back hand-ins. The answer to a larger hand-in delays a write for longer.
	loopTime = device.TickTime
	// streamGap is the time from one write to the next that ends a stream.
	streamGap = 50 * time.Millisecond
	// streamPauses is how many shorter pauses in a row make one.
	streamPauses = 4
)

// writeLoop is what the writer knows of such a loop. Only the writer's goroutine uses it.
type writeLoop struct {
	enabled bool        // never changes, so others may read it
	since   time.Time   // when the first change that is held back was stored; zero outside of a loop
	last    time.Time   // when the last change was stored
	pauses  int         // short ones in a row
	timer   *time.Timer // wakes the writer when a stream may have ended
}

// stored is called in the step that tells the machine of stored changes, before their callers know.
func (l *writeLoop) stored(m *device.Machine) {
	if !l.enabled {
		return
	}
	now := time.Now()
	switch {
	case l.since.IsZero():
		if l.pauses++; now.Sub(l.last) >= streamGap {
			l.pauses = 0
		}
		l.since = now
		m.GiveWay(true)
	case now.Sub(l.since) >= loopTime:
		l.since = now
		m.Hurry()
	}
	l.last = now
}

// failed is called in its place if the changes were not stored. The answers to hand-ins may be what makes room.
func (l *writeLoop) failed(m *device.Machine) {
	if !l.since.IsZero() {
		l.since, l.pauses = time.Time{}, 0
		m.GiveWay(false)
	}
}

// endLoop lets the callers of the last writes run. Unless one of them writes again, or a stream lasts, hand-ins go on.
func (w *writer) endLoop() {
	l := &w.loop
	if l.since.IsZero() {
		return
	}
	for range 4 { // now and then, the scheduler resumes a goroutine that has yielded before it runs the others
		if runtime.Gosched(); w.hasChanges() {
			return
		}
	}
	stream := l.pauses >= streamPauses
	if left := streamGap - time.Since(l.last); stream && left > 0 {
		w.pauseStream(left)
		return
	}
	l.since = time.Time{}
	w.node.step(func(m *device.Machine) {
		if m.GiveWay(false); stream {
			m.Hurry()
		}
	})
}

// pauseStream ends the stream, unless a write comes in the time left.
func (w *writer) pauseStream(left time.Duration) {
	l := &w.loop
	if l.timer == nil {
		l.timer = time.AfterFunc(left, w.kick)
	} else {
		l.timer.Reset(left)
	}
}

// answered follows the answer to a hand-in. A page stores its records now, or the next write would have to wait for them.
func (w *writer) answered() {
	if w.loop.enabled {
		w.kick()
	}
}

func (w *writer) hasChanges() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.changes) > 0
}
