package edge

import (
	"runtime"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
)

// This file spaces the hand-ins of a page. It runs on the writer's goroutine, and only in a browser. A page has one thread,
// so a hand-in and its answer delay the writes that they coincide with.
//
// A loop is writes that follow each other without a pause. The writer holds hand-ins back during a loop (Machine.GiveWay),
// for loopTime at most. It needs no timer for that, which is good because browsers slow the timers of hidden tabs: the last
// write of a loop, or a single write, is handed in at once.
//
// A stream, here, is writes with short pauses, as in a drag. Hand-ins are held back during a stream too. They leave right
// after a write, so that the answer is taken and stored in the pause. Only a timer can tell that a stream has ended.

const (
	// loopTime is for how long a loop or a stream holds back hand-ins. The answer to a larger hand-in delays a write for longer.
	loopTime = device.TickTime
	// streamGap is the time from one write to the next that ends a stream.
	streamGap = 50 * time.Millisecond
	// streamPauses is how many pauses in a row, each shorter than streamGap, make a stream.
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

// stored is called in the step that tells the machine of stored changes, before their callers know. Each write may begin a
// loop, so the first case holds hand-ins back until endLoop knows. The second case lets the changes so far go, once every
// loopTime.
func (l *writeLoop) stored(m *device.Machine) {
	if !l.enabled {
		return
	}

	now := time.Now()
	switch {
	case l.since.IsZero():
		l.pauses++
		if now.Sub(l.last) >= streamGap {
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

// failed is called in place of stored if the changes were not stored. It lets hand-ins go on, because their answers may be
// what frees room.
func (l *writeLoop) failed(m *device.Machine) {
	if !l.since.IsZero() {
		l.since = time.Time{}
		l.pauses = 0
		m.GiveWay(false)
	}
}

// endLoop is called after each write of the store. It yields, so that the callers of the last writes can run. If none of
// them writes again and no stream lasts, the loop has ended, and hand-ins go on.
func (w *writer) endLoop() {
	l := &w.loop
	if l.since.IsZero() {
		return
	}

	for range 4 { // now and then, the scheduler resumes a goroutine that has yielded before it runs the others
		runtime.Gosched()
		if w.hasChanges() {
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
		m.GiveWay(false)
		if stream {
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

// answered is called after the answer to a hand-in. A page stores the records of the answer now, or its next write would
// have to wait for them.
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
