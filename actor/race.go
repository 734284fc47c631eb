//go:build race && linux

package actor

// raceDetector reports whether the race detector is on. It must see system calls, to know that a read comes after a write.
const raceDetector = true
