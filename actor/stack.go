package actor

import "github.com/martinelli-go/martinelli/cluster/machine/tuning"

// DeepStack makes the calling goroutine's stack large enough for what follows, so call it first thing in a goroutine
// that does one short task with many calls in it. A stack is enlarged by copying it. That costs little here, where
// hardly anything is on it, and up to a tenth of such a task later, when each of several copies has to find and adjust
// all pointers in the frames of the calls under way.
//
//go:noinline
func DeepStack() {
	if tuning.Get().DeepStacks {
		stackRoom(false)
	}
}

// WithDeepStack runs a loop that does many such tasks, and waits between them. The collector halves a stack of which less than a
// quarter is in use, so this function's frame keeps that much in use.
func WithDeepStack(loop func()) {
	DeepStack()

	var frame [4200]byte
	occupy(frame[:])

	loop()
}

//go:noinline
func occupy([]byte) {}

// stackRoom has a frame of 12 KiB, for which the stack is enlarged as it is called. The frame is not written to.
//
//go:noinline
func stackRoom(use bool) byte {
	if !use {
		return 0
	}

	var room [12 << 10]byte
	fill(&room)
	return room[len(room)/2]
}

//go:noinline
func fill(room *[12 << 10]byte) { room[len(room)/2] = 1 }
