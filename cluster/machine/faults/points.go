package faults

import "sync/atomic"

// Calls of Probe and Pause are instrumentation points. They mark rare branches of the engines, like BUGGIFY and CODE_PROBE in
// FoundationDB. The simulator finds them in the source, so a name must be a string literal that no other point has, such as
// "variables/handover-refused".

// Probe records that a rare branch was reached. A build without the tag faults compiles the call away.
func Probe(name string) {
	if Compiled {
		notifyPoint(name, false)
	}
}

// Pause is a [Probe] at which the simulator may also delay the goroutine, for up to two seconds. It ignores the caller's context.
// Call it in a host, between two steps that other events could separate. Do not call it in a state machine.
func Pause(name string) {
	if Compiled {
		notifyPoint(name, true)
	}
}

var pointWatcher atomic.Pointer[func(name string, mayDelay bool)]

// WatchPoints registers watcher to be called at each [Probe] and [Pause] of this process, on the goroutine that has reached it.
// Nil removes the watcher. It requires the tag faults.
func WatchPoints(watcher func(name string, mayDelay bool)) {
	if watcher == nil {
		pointWatcher.Store(nil)
		return
	}

	pointWatcher.Store(&watcher)
}

func notifyPoint(name string, mayDelay bool) {
	if watcher := pointWatcher.Load(); watcher != nil {
		(*watcher)(name, mayDelay)
	}
}
