package actor

import "github.com/martinelli-go/martinelli/cluster/machine/tuning"

// DeepStack grows the calling goroutine's stack in advance. Call it at the start of a goroutine that does one short task with
// deeply nested calls. Go grows a stack by copying it. That is cheap while the stack is almost empty. Later it costs up to a
// tenth of such a task, because each of several copies has to find and adjust all pointers in the active frames.
//
//go:noinline
func DeepStack() {
	if tuning.Get().DeepStacks {
		growStack(false)
	}
}

// WithDeepStack runs a loop that does many short tasks, and waits between them. The garbage collector halves a stack of which
// less than a quarter is in use, so this function's frame keeps that much in use.
func WithDeepStack(loop func()) {
	DeepStack()

	var frame [4200]byte
	keepOnStack(frame[:])

	loop()
}

//go:noinline
func keepOnStack([]byte) {}

// growStack has a frame of 12 KiB, so calling it grows the stack. The frame is not written to.
//
//go:noinline
func growStack(use bool) byte {
	if !use {
		return 0
	}

	var frame [12 << 10]byte
	fill(&frame)
	return frame[len(frame)/2]
}

//go:noinline
func fill(frame *[12 << 10]byte) { frame[len(frame)/2] = 1 }
