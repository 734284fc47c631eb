package edge

import (
	"runtime"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
)

// This file batches the pushes of a node in a browser. It runs on the goroutine of the writer, which writes the store (writer.go).
// A page has one thread, so a push and its answer delay the writes that they coincide with.
//
// A write loop is a sequence of writes without pauses. The writer delays pushes during a loop (Machine.GiveWay), for at most
// maxPushDelay. Machine.Hurry then pushes all changes made so far. The writer needs no timer for that, which matters because
// browsers throttle the timers of hidden tabs. The last write of a loop, or a single write, is pushed immediately.
//
// A burst of writes has short pauses between them, as when the user drags something. Pushes are delayed during a burst too. They
// are sent right after a write, so that the answer is processed and stored in the following pause. Only a timer can detect the
// end of a burst.

const (
	// maxPushDelay is how long a loop or a burst may delay pushes. The answer to a larger push would delay a write for longer.
	maxPushDelay = device.TickTime
	// burstGap is the shortest pause between two writes that ends a burst.
	burstGap = 50 * time.Millisecond
	// burstPauses is the number of consecutive pauses, each shorter than burstGap, after which writes count as a burst.
	burstPauses = 4
)

// writeLoop is the writer's state for detecting loops and bursts of writes. Only the writer's goroutine uses it.
type writeLoop struct {
	enabled      bool        // never changes, so other goroutines may read it
	delayedSince time.Time   // when the first delayed change was stored; zero outside a loop
	lastStored   time.Time   // when the last change was stored
	shortPauses  int         // number of consecutive short pauses
	timer        *time.Timer // wakes the writer when a burst may have ended
}

// onStored is called in the step that reports stored changes to the state machine, before the callers of the writes are notified.
// Any write may begin a loop, so the first case delays pushes until endLoop finds out whether another write follows. The second
// case pushes the accumulated changes once every maxPushDelay.
func (l *writeLoop) onStored(m *device.Machine) {
	if !l.enabled {
		return
	}

	now := time.Now()
	switch {
	case l.delayedSince.IsZero():
		l.shortPauses++
		if now.Sub(l.lastStored) >= burstGap {
			l.shortPauses = 0
		}

		l.delayedSince = now
		m.GiveWay(true)
	case now.Sub(l.delayedSince) >= maxPushDelay:
		l.delayedSince = now
		m.Hurry()
	}

	l.lastStored = now
}

// onFailed is called instead of onStored if the changes were not stored. It resumes pushes, because their answers may free space
// in the store.
func (l *writeLoop) onFailed(m *device.Machine) {
	if !l.delayedSince.IsZero() {
		l.delayedSince = time.Time{}
		l.shortPauses = 0
		m.GiveWay(false)
	}
}

// endLoop is called after each write of the store. It yields, so that the callers of the last writes can run. If none of them
// writes again and no burst is in progress, the loop has ended, and pushes resume.
func (w *writer) endLoop() {
	l := &w.loop
	if l.delayedSince.IsZero() {
		return
	}

	for range 4 { // yield several times: the scheduler sometimes resumes the yielding goroutine before it runs the others
		runtime.Gosched()
		if w.hasChanges() {
			return
		}
	}

	isBurst := l.shortPauses >= burstPauses
	if remaining := burstGap - time.Since(l.lastStored); isBurst && remaining > 0 {
		w.scheduleBurstEnd(remaining)
		return
	}

	l.delayedSince = time.Time{}
	w.node.step(func(m *device.Machine) {
		m.GiveWay(false)
		if isBurst {
			m.Hurry()
		}
	})
}

// scheduleBurstEnd wakes the writer after delay. The burst ends then, unless another write has arrived.
func (w *writer) scheduleBurstEnd(delay time.Duration) {
	l := &w.loop
	if l.timer == nil {
		l.timer = time.AfterFunc(delay, w.wakeUp)
	} else {
		l.timer.Reset(delay)
	}
}

// onPushAnswered is called after the answer to a push has arrived. In a browser, the writer stores the records of the answer
// immediately, because the next write would otherwise have to wait for them.
func (w *writer) onPushAnswered() {
	if w.loop.enabled {
		w.wakeUp()
	}
}

func (w *writer) hasChanges() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.changes) > 0
}
