package faults

import "sync/atomic"

// Points mark rare branches of the engines, like BUGGIFY and CODE_PROBE in FoundationDB. The simulator finds them in the source, so
// a name must be a string literal that no other point has, such as "variables/handover-refused".

// Probe counts that a rare branch was reached. A build without the tag faults contains nothing of the call.
func Probe(name string) {
	if Compiled {
		reach(name, false)
	}
}

// Pause is a [Probe] at which the simulator may also delay the goroutine, for up to two seconds. It ignores the caller's context.
// Call it in a host, between two steps that other events could separate. Do not call it in a state machine.
func Pause(name string) {
	if Compiled {
		reach(name, true)
	}
}

var pointWatcher atomic.Pointer[func(name string, mayDelay bool)]

// WatchPoints has watcher called at each [Probe] and [Pause] of this process, on the goroutine that has reached it. Nil ends that.
// It requires the tag faults.
func WatchPoints(watcher func(name string, mayDelay bool)) {
	if watcher == nil {
		pointWatcher.Store(nil)
		return
	}

	pointWatcher.Store(&watcher)
}

func reach(name string, mayDelay bool) {
	if watcher := pointWatcher.Load(); watcher != nil {
		(*watcher)(name, mayDelay)
	}
}
